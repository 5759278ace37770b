//! Parses all forms of oneM2M addresses (docs/standard/onem2m/requests.md 2).

use super::answer::{Code, OneM2mResponse};
use banyan_model::{
    Path,
    onem2m::{
        address::is_fan_out_point,
        id::{self, CseNames},
    },
};

/// Prefix of the resource-ID of a non-blocking request.
pub(super) const REQUEST: &str = "req-";

/// An address at this CSE: a starting resource and the names below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Address {
    /// CSEBase, or the resource that a resource-ID identifies.
    pub(super) start: Path,
    pub(super) names: Vec<String>,
    /// The correlationID, if this is the address of a non-blocking request.
    pub(super) request: Option<String>,
}

impl Address {
    pub(super) fn parse(names: &CseNames, provider: &str, text: &str) -> Result<Address, OneM2mResponse> {
        let unknown = |why: String| OneM2mResponse::refusal(Code::NOT_FOUND, why);
        let within = id::without_provider(provider, text);
        if within.starts_with("//") {
            return Err(unknown(format!(
                "{text} does not belong to this provider, //{provider} (setting onem2m.provider), and requests are not forwarded to other providers"
            )));
        }
        let path = Path::parse(within.trim_matches('/'))
            .ok_or_else(|| OneM2mResponse::bad_request("the address is malformed or too long"))?;
        let segments = match path.segments() {
            [cse, rest @ ..] if *cse == names.id => rest,
            [first, ..] if within.starts_with('/') && is_other_cse(names, first) => {
                return Err(unknown(format!("/{first} is another CSE; this CSE is /{}", names.id)));
            }
            all => all,
        };
        let Some((first, below)) = segments.split_first() else { return Ok(Address::default()) };
        let start = match first.strip_prefix(REQUEST) {
            _ if [&names.name, &names.id, "-"].contains(&first.as_str()) => Path::scl_base(),
            Some(id) if below.is_empty() => {
                return Ok(Address { request: Some(id.to_owned()), ..Address::default() });
            }
            _ => id::path_of(first).filter(|path| path.root_collection().is_none()).ok_or_else(|| {
                unknown(format!(
                    "{first} is neither a valid resource-ID nor the CSEBase name, {}",
                    names.name
                ))
            })?,
        };
        let skipped = path.segments().len() - below.len();
        let mut names = path.into_segments();
        names.drain(..skipped);
        Ok(Address { start, names, request: None })
    }

    pub(super) fn is_cse_base(&self) -> bool {
        self.start.segments().is_empty() && self.names.is_empty() && self.request.is_none()
    }

    /// Returns the root name, if the address starts with the name of a child of CSEBase.
    pub(super) fn root_name(&self) -> Option<&str> {
        self.names.first().filter(|_| self.start.segments().is_empty()).map(String::as_str)
    }

    /// Returns the names after a group's `fopt`; `None` if the address has none.
    pub(super) fn after_fan_out_point(&self) -> Option<&[String]> {
        if is_fan_out_point(&self.start) {
            return Some(&self.names);
        }
        self.names.iter().position(|name| name == "fopt").map(|at| &self.names[at + 1..])
    }

    /// Returns the address of the polling channel, if this address is a channel's `pcu`.
    pub(super) fn polling_channel(&self) -> Option<Address> {
        let (_, names) = self.names.split_last().filter(|(last, _)| *last == "pcu")?;
        Some(Address { start: self.start.clone(), names: names.to_vec(), request: None })
    }
}

/// Returns true if the first segment of an SP-relative address is the ID of another CSE. An AE-ID that starts with S is unique
/// within the provider, and so needs no CSE-ID.
pub(super) fn is_other_cse(names: &CseNames, first: &str) -> bool {
    first != names.id && first != names.name && !first.starts_with('S')
}

impl From<Path> for Address {
    fn from(start: Path) -> Address {
        Address { start, ..Address::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_address_forms_resolve_to_the_same_resource() {
        let names = CseNames { name: "cse-in".to_owned(), id: "id-in".to_owned() };
        let of = |text: &str| Address::parse(&names, "sp", text).map_err(|refusal| refusal.code.number);
        for base in ["cse-in", "id-in", "-", "/id-in", "/id-in/cse-in", "/id-in/id-in", "//SP/id-in/-", ""] {
            assert_eq!(of(base), Ok(Address::default()), "{base}");
        }
        let named = Address { names: vec!["meter".to_owned(), "power".to_owned()], ..Address::default() };
        for text in
            ["cse-in/meter/power", "-/meter/power", "/id-in/cse-in/meter/power", "//sp/id-in/-/meter/power"]
        {
            assert_eq!(of(text), Ok(named.clone()), "{text}");
        }
        let container = Address::from(Path::parse("applications/meter/containers/power").expect("a path"));
        for text in ["a.meter.c.power", "/id-in/a.meter.c.power", "//sp/id-in/a.meter.c.power"] {
            assert_eq!(of(text), Ok(container.clone()), "{text}");
            assert_eq!(
                of(&format!("{text}/la")),
                Ok(Address { names: vec!["la".to_owned()], ..container.clone() })
            );
        }
        for text in ["/other/cse-in", "//sp/other", "//partner/id-in/cse-in", "q.x", "c", "Mobius/app"] {
            assert_eq!(of(text), Err(4004), "{text}");
        }
    }
}
