//! Resource addresses as the user types them.

use banyan_model::Path;
use std::fmt;

/// Collections whose members are containers.
const OF_CONTAINERS: [&str; 4] =
    ["containers", "subcontainers", "locationContainers", "locationSubcontainers"];
/// Topic prefix that names the application explicitly, as in MQTT.
const APPLICATIONS: &str = "$apps/";

/// Address of a resource: `meter/power`, or a path that starts with `/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    typed: String,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// An application, followed by its nested containers.
    Topic(Vec<String>),
    /// The path relative to the edge's origin, and the query string.
    Path { path: Path, query: String },
}

impl Address {
    /// Parses a command-line argument.
    pub(crate) fn parse(typed: &str) -> Result<Address, &'static str> {
        let kind = if typed.starts_with('/') {
            let (path, query) = typed.split_once('?').unwrap_or((typed, ""));
            let path = Path::parse(path.trim_end_matches('/'))
                .ok_or("must be a valid path without empty segments")?;
            Kind::Path { path, query: query.replace(' ', "%20") }
        } else {
            let topic = typed.strip_prefix(APPLICATIONS).unwrap_or(typed);
            let names: Vec<String> = topic.trim_end_matches('/').split('/').map(str::to_owned).collect();
            if names.iter().any(String::is_empty) {
                return Err(
                    "must be an application and container, such as meter/power, or a path that starts with /",
                );
            }
            if names.iter().any(|name| matches!(name.as_str(), "+" | "#")) {
                return Err("must name a single resource; the MQTT wildcards + and # are not supported");
            }
            Kind::Topic(names)
        };
        Ok(Address { typed: typed.to_owned(), kind })
    }

    /// Returns the address of an application, or of a container in it.
    pub(crate) fn of(names: &[String]) -> Address {
        Address { typed: names.join("/"), kind: Kind::Topic(names.to_vec()) }
    }

    /// Returns the path of the resource, with its query, below an sclBase at `base`.
    pub(crate) fn path(&self, base: &str) -> String {
        match &self.kind {
            Kind::Topic(names) => {
                let collections = ["applications", "containers"].into_iter();
                let collections = collections.chain(std::iter::repeat("subcontainers"));
                let segments = collections.zip(names).flat_map(|(collection, name)| [collection, name]);
                format!("{base}{}", Path::from_segments(segments.map(str::to_owned).collect()))
            }
            Kind::Path { path, query } if query.is_empty() => path.to_string(),
            Kind::Path { path, query } => format!("{path}?{query}"),
        }
    }

    /// Returns true if the resource is a container, which has readings.
    pub(crate) fn is_container(&self) -> bool {
        match &self.kind {
            Kind::Topic(names) => names.len() > 1,
            Kind::Path { path, query } => match path.segments() {
                [.., collection, _] => query.is_empty() && OF_CONTAINERS.contains(&collection.as_str()),
                _ => false,
            },
        }
    }

    /// Returns true if the resource offers the readings of the containers below it, or of its members.
    pub(crate) fn has_containers(&self, base: &str) -> bool {
        match &self.kind {
            Kind::Topic(_) => true,
            Kind::Path { path, query } => {
                let is_parent = matches!(path.segments(), [.., collection, _] if ["applications", "scls", "groups"].contains(&collection.as_str()));
                query.is_empty() && (is_parent || path.to_string() == base)
            }
        }
    }

    /// Returns the application and its containers, outermost first; `None` for a path.
    pub(crate) fn names(&self) -> Option<&[String]> {
        match &self.kind {
            Kind::Topic(names) => Some(names),
            Kind::Path { .. } => None,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.typed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_names_an_application_and_its_containers() {
        for (typed, path, is_container) in [
            ("meter", "/m2m/applications/meter", false),
            ("meter/", "/m2m/applications/meter", false),
            ("meter/power", "/m2m/applications/meter/containers/power", true),
            ("$apps/meter/power", "/m2m/applications/meter/containers/power", true),
            (
                "my meter/tele/ü/x%",
                "/m2m/applications/my%20meter/containers/tele/subcontainers/%C3%BC/subcontainers/x%25",
                true,
            ),
            ("/m2m/containers/c", "/m2m/containers/c", true),
            ("/m2m/containers/c/", "/m2m/containers/c", true),
            ("/m2m/containers", "/m2m/containers", false),
            ("/m2m/containers/c/contentInstances/latest", "/m2m/containers/c/contentInstances/latest", false),
            ("/m2m/my%20c?a=b c", "/m2m/my%20c?a=b%20c", false),
            ("/", "", false),
        ] {
            let address = Address::parse(typed).unwrap();
            assert_eq!((&*address.path("/m2m"), address.is_container()), (path, is_container), "{typed}");
            assert_eq!(address.to_string(), typed);
        }
        for wrong in ["", "meter//power", "meter/+", "#", "/m2m//x", "/m2m/%zz"] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
    }
}
