//! Single sign-on: an authenticating proxy names the user and their groups in request headers (docs/console.md).
//!
//! Anyone can send those headers, so they count only on a connection from one of the proxy's addresses.

use crate::people::Person;
use http::{HeaderMap, HeaderName};
use serde::Deserialize;
use std::net::IpAddr;

/// Maximum length of a user's name in bytes.
const NAME_BYTES_MAX: usize = 256;

/// The table `[proxy]` in the file of the console's users.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    trusted_proxies: Vec<String>,
    user_header: String,
    groups_header: String,
    #[serde(default)]
    full_groups: Vec<String>,
    #[serde(default)]
    read_only_groups: Vec<String>,
}

pub(crate) struct Proxy {
    /// Addresses, each with the length of its prefix.
    networks: Vec<(IpAddr, u32)>,
    user_header: HeaderName,
    groups_header: HeaderName,
    full_groups: Vec<String>,
    read_only_groups: Vec<String>,
}

impl Proxy {
    /// With `read_only`, no group may change anything.
    pub(crate) fn new(settings: Settings, read_only: bool) -> Result<Proxy, String> {
        let Settings { trusted_proxies, user_header, groups_header, mut full_groups, mut read_only_groups } =
            settings;
        if trusted_proxies.is_empty() || full_groups.is_empty() && read_only_groups.is_empty() {
            return Err(
                "[proxy] needs trusted_proxies, and a group in full_groups or read_only_groups".to_owned()
            );
        }
        // An error would keep an edge from starting that an earlier release has started.
        for group in full_groups.iter().chain(&read_only_groups).filter(|group| group.contains(',')) {
            tracing::warn!(
                group,
                "a group in [proxy] never matches, because commas separate groups; let the proxy send names without commas"
            );
        }
        if read_only {
            read_only_groups.append(&mut full_groups);
        }
        let header =
            |name: String| HeaderName::try_from(&name).map_err(|_| format!("{name:?} is not a header name"));
        Ok(Proxy {
            networks: trusted_proxies.iter().map(|text| network(text)).collect::<Result<_, _>>()?,
            user_header: header(user_header)?,
            groups_header: header(groups_header)?,
            full_groups,
            read_only_groups,
        })
    }

    pub(crate) fn is_at(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|(network, length)| match (network, address.to_canonical()) {
            (IpAddr::V4(network), IpAddr::V4(address)) => {
                (network.to_bits() ^ address.to_bits()).leading_zeros() >= *length
            }
            (IpAddr::V6(network), IpAddr::V6(address)) => {
                (network.to_bits() ^ address.to_bits()).leading_zeros() >= *length
            }
            _ => false,
        })
    }

    /// Returns the user whom the proxy names, or the reason why they have no access. Returns `None` if the request is not
    /// from the proxy, or names no user.
    pub(crate) fn person(&self, address: IpAddr, headers: &HeaderMap) -> Option<Result<Person, String>> {
        let mut names = headers.get_all(&self.user_header).iter();
        let name = names.next().filter(|_| self.is_at(address))?;
        let name = str::from_utf8(name.as_bytes()).unwrap_or_default().trim();
        // With two headers, the proxy has passed on one that the client sent.
        if names.next().is_some()
            || name.is_empty()
            || name.len() > NAME_BYTES_MAX
            || name.contains(char::is_control)
        {
            return Some(Err(format!("{}: expected the name of one user", self.user_header)));
        }
        let lists = || {
            headers
                .get_all(&self.groups_header)
                .iter()
                .filter_map(|list| str::from_utf8(list.as_bytes()).ok())
        };
        let is_in = |groups: &[String]| {
            lists().flat_map(|list| list.split(',')).any(|own| groups.iter().any(|group| group == own.trim()))
        };
        Some(match (is_in(&self.full_groups), is_in(&self.read_only_groups)) {
            (false, false) => Err(format!("{name} is in no group that may use the console")),
            (is_full, _) => Ok(Person { name: name.to_owned(), read_only: !is_full }),
        })
    }
}

fn network(text: &str) -> Result<(IpAddr, u32), String> {
    let parse = || {
        let (address, length) =
            text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
        let address = address.parse::<IpAddr>().ok()?;
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let length = length.map_or(Some(bits), |length| length.parse().ok())?;
        (1..=bits).contains(&length).then_some((address, length))
    };
    parse().ok_or_else(|| {
        format!("trusted_proxies: {text:?} is not an address or a network such as 10.0.3.0/28")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_proxy_names_a_user_and_only_a_listed_group_has_access() {
        let settings = "trusted_proxies = ['10.0.3.0/28', '::1']\nuser_header = 'X-User'\ngroups_header = 'X-Groups'\n\
                        full_groups = ['ops']\nread_only_groups = ['support']";
        let proxy = Proxy::new(toml::from_str(settings).unwrap(), false).unwrap();
        for (address, headers, expected) in [
            ("10.0.3.15", "x-user: ada\nx-groups: a, ops", Some(Ok(false))),
            ("::ffff:10.0.3.1", "x-user: ada\nx-groups: support", Some(Ok(true))),
            ("::1", "x-user: ada\nx-groups: support\nx-groups: ops", Some(Ok(false))),
            ("10.0.3.16", "x-user: ada\nx-groups: ops", None),
            ("10.0.3.1", "x-groups: ops", None),
            ("10.0.3.1", "x-user: ada\nx-groups: ops2", Some(Err(()))),
            ("10.0.3.1", "x-user: eve\nx-user: ada\nx-groups: ops", Some(Err(()))),
        ] {
            let pairs = headers.lines().map(|line| line.split_once(": ").unwrap());
            let map = pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let person = proxy.person(address.parse().unwrap(), &map);
            assert_eq!(
                person.map(|found| found.map(|one| one.read_only).map_err(drop)),
                expected,
                "{address} {headers}"
            );
        }
        assert!(network("0.0.0.0/0").is_err() && network("proxy").is_err());
    }
}
