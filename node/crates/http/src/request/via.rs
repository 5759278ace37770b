//! SCLs that forwarded a request, in the syntax of HTTP's Via header (RFC 9110 7.6.3): `1.1 nscl-1, 1.1 gscl-2`.

use super::claims::Claims;
use banyan_model::{Refusal, Scl, StatusCode};

/// Returns the ids in order. Rejects a request that this SCL has already forwarded, because it is in a loop
/// (docs/standard/procedures.md 13).
pub(crate) fn without_loop(scl: &Scl, claims: &Claims<'_>) -> Result<Vec<String>, Refusal> {
    let via = read(claims);
    if via.contains(&scl.id) {
        Err(Refusal::new(
            StatusCode::BadRequest,
            "Via: loop detected; this SCL has already forwarded the request",
        ))
    } else {
        Ok(via)
    }
}

/// Returns the ids in order. Ordinary proxies are among them, which does no harm.
fn read(claims: &Claims<'_>) -> Vec<String> {
    let received_by = |hop: &str| hop.split_whitespace().nth(1).map(str::to_owned);
    claims.via.iter().flat_map(|text| text.split(',')).filter_map(received_by).collect()
}

/// Returns the field with this SCL added.
pub(crate) fn write(via: &[String], own: &str) -> String {
    let all = via.iter().map(String::as_str).chain([own]);
    all.map(|id| format!("1.1 {id}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn via_round_trips() {
        let read = |via: &[&str]| read(&Claims { via: via.iter().copied().collect(), ..Claims::default() });
        let own = write(&["nscl-1".to_owned()], "nscl-2");
        let hops = read(&["HTTP/1.1 gscl-1 (a comment), 1.0 proxy:8080", &own]);
        assert_eq!(hops, ["gscl-1", "proxy:8080", "nscl-1", "nscl-2"]);
        assert_eq!(write(&[], "nscl"), "1.1 nscl");
        assert_eq!(read(&[", ,rubbish"]), [""; 0]);
    }
}
