//! The parts of a stored request for another SCL or an application that a primitive has no field for: the parameters that
//! are not filterCriteria, and the time of acceptance (docs/standard/procedures.md 16).
//!
//! Both are stored in `reached_at`, as the relative reference `?query#milliseconds`. Nodes of every release keep that
//! field, and use it only to create channels. Unlike the target, the field may differ when a client repeats its request.

use super::{
    criteria, deletion, fleet,
    readings::{container_of, is_container, now},
    target,
    upload::Parameters,
};
use crate::names::ACCEPTED;
use banyan_model::{
    Method, Path, Refusal, RequestPrimitive, ResourceType, Timestamp, Uri, readings::READINGS,
};
use banyan_net::percent;
use http::HeaderMap;

/// Stores the parameters and the time of acceptance in a request for `uri`.
///
/// # Errors
/// The request queries readings, or changes them and has an invalid parameter.
pub(crate) fn keep(
    request: &mut RequestPrimitive,
    uri: &str,
    query: &str,
    headers: &HeaderMap,
) -> Result<(), Refusal> {
    let accepted = accepted_at(headers)?.unwrap_or_else(now);
    let path = remote_path(uri);
    let has_readings = container_of(&path).is_some();
    // Relative times such as `until=1h` count from the acceptance, so they are made absolute.
    let times = match request.method {
        // A stored response has no link to its next page, so it would look complete.
        Method::Retrieve if has_readings || fleet::is_requested(&path, query) => {
            let why = "cannot be queried in a stored request; omit X-etsi-correlationID and X-etsi-trpdt";
            return Err(Refusal::attribute("readings", why));
        }
        Method::Delete if has_readings => {
            let span = deletion::read(query, accepted)?.span;
            let since = Some(span.first).filter(|since| *since != Timestamp::FIRST);
            vec![("since", since), ("until", Some(Timestamp(span.last.0 + 1)))]
        }
        Method::Create if has_readings || is_container(&path) => {
            vec![("time", Parameters::read(query, accepted)?.options.time)]
        }
        _ => Vec::new(),
    };
    let others = criteria::without(query, |name| {
        criteria::is_criterion(name) || times.iter().any(|(time, _)| *time == name)
    });
    let absolute = times
        .iter()
        .filter_map(|&(name, time)| Some(format!("{name}={}", percent::encode(&time?.to_string()))));
    let query = criteria::join([&others, &absolute.collect::<Vec<_>>().join("&")]);
    request.reached_at = Some(format!("?{query}#{}", accepted.0));
    Ok(())
}

/// Like [`keep`], for a local asynchronous request that the tree retargets to an application's aPoC.
pub(crate) fn keep_for_application(
    request: &mut RequestPrimitive,
    query: &str,
    headers: &HeaderMap,
) -> Result<(), Refusal> {
    let accepted = accepted_at(headers)?.unwrap_or_else(now);
    let is_in_filter = |name: &str| request.method == Method::Retrieve && criteria::is_criterion(name);
    let query = criteria::without(&target::without_target_id(query), is_in_filter);
    request.reached_at = Some(format!("?{query}#{}", accepted.0));
    Ok(())
}

/// Returns what [`keep`] has stored: the query, and the value of the header for the time of acceptance.
pub(crate) fn kept(request: &RequestPrimitive) -> Option<(&str, &str)> {
    request.reached_at.as_deref()?.strip_prefix('?')?.rsplit_once('#')
}

/// Returns the time at which another SCL accepted a request that it stored. The clock of that SCL may be ahead, so the
/// result is never in the future.
pub(crate) fn accepted_at(headers: &HeaderMap) -> Result<Option<Timestamp>, Refusal> {
    let Some(value) = headers.get(ACCEPTED) else { return Ok(None) };
    match value.to_str().ok().and_then(|text| text.parse().ok()) {
        Some(milliseconds @ 0..) => Ok(Some(Timestamp(milliseconds).min(now()))),
        _ => Err(Refusal::attribute(ACCEPTED.as_str(), "expected milliseconds since 1970")),
    }
}

/// Returns the path of another SCL's resource below its sclBase, which may have any number of segments.
pub(crate) fn remote_path(uri: &str) -> Path {
    let path = Path::parse(Uri::parse(uri).map_or(uri, |uri| uri.path)).unwrap_or_default();
    let is_below = |name: &str| name == READINGS || ResourceType::SclBase.def().child(name).is_some();
    Path::from_segments(path.segments().iter().skip(1).skip_while(|name| !is_below(name)).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Entity, saf};

    #[test]
    fn a_query_of_readings_is_rejected_before_it_is_stored() {
        for (below, is_query) in [
            ("readings", true),
            ("applications/a/readings", true),
            ("scls/s/groups/g/readings", true),
            ("containers/c/readings", true),
            ("containers/readings", false),
            ("applications/readings", false),
            ("applications/a/served/readings", false),
            ("applications/a/served/containers/c/readings", false),
        ] {
            for base in ["/gw", "http://gw.example/etsi/m2m"] {
                let uri = format!("{base}/{below}");
                let mut request =
                    RequestPrimitive::new(Method::Retrieve, saf::outward(&uri), Entity("/m2m".to_owned()));
                assert_eq!(keep(&mut request, &uri, "", &HeaderMap::new()).is_err(), is_query, "{uri}");
            }
        }
    }

    #[test]
    fn parameters_are_kept_and_relative_times_become_absolute() {
        const NOON: i64 = 1_577_880_000_000;
        let at = |offset: i64| percent::encode(&Timestamp(NOON + offset).to_string());
        let hour_ago = at(-3_600_000);
        for (method, below, query, expected) in [
            (Method::Create, "/readings", "time=1h&zone=%2B01:00", format!("zone=%2B01:00&time={hour_ago}")),
            (Method::Create, "", "time=1h", format!("time={hour_ago}")),
            (Method::Create, "/readings", "", String::new()),
            (Method::Delete, "/readings", "since=1h", format!("since={hour_ago}&until={}", at(1))),
            (Method::Delete, "/readings", "name=a&until=1h", format!("name=a&until={hour_ago}")),
            (Method::Retrieve, "/contentInstances", "sizeFrom=7&time=1h", "time=1h".to_owned()),
        ] {
            let uri = format!("/gw/containers/c{below}");
            let mut request = RequestPrimitive::new(method, saf::outward(&uri), Entity("/m2m".to_owned()));
            keep(&mut request, &uri, query, &HeaderMap::from_iter([(ACCEPTED, NOON.into())])).unwrap();
            assert_eq!(kept(&request), Some((expected.as_str(), "1577880000000")), "{query}");
        }
    }
}
