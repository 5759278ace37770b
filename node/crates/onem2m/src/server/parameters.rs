//! Interprets the parameters of a request (docs/standard/onem2m/requests.md 5 and 6).

use super::{
    address::Address,
    answer::{Code, OneM2mResponse},
    head::Head,
    timing,
};
use banyan_model::{
    Method,
    onem2m::{extra, filter::Filter, generic::FILTER_PREFIX, id::CseNames},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// Parameters whose values are joined by `+`.
const LISTS: [&str; 8] = ["ty", "chty", "pty", "atrl", "lbl", "clbl", "palb", "cty"];
/// Parameters that have one value.
const SINGLE_VALUED: [&str; 12] =
    ["rcn", "rt", "rp", "drt", "da", "arp", "fu", "fo", "lim", "lvl", "ofst", "la"];
/// Unimplemented parameters of the standard that would change the outcome.
const UNSUPPORTED: [&str; 7] = ["rids", "tids", "ltids", "tqi", "asi", "auri", "sqi"];

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    Create = 1,
    Retrieve,
    Update,
    Delete,
    Notify,
}

/// The result content parameter (`rcn`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    Nothing,
    Resource,
    Address,
    AddressAndResource,
    ResourceAndDescendants,
    ResourceAndReferences,
    References,
    Descendants,
    Changes,
    /// The original of an announced resource.
    Original,
    Addresses,
}

/// The response type parameter (`rt`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ResponseType {
    /// The client reads the result from a request resource.
    Fetched,
    /// The result is sent as a notification.
    Notified,
    Blocking,
}

#[derive(Clone, Debug)]
pub(super) struct Parameters {
    pub(super) head: Head,
    /// True for a legacy client, which specifies no release or a release before 3.
    pub(super) is_old: bool,
    pub(super) content: Content,
    pub(super) response_type: ResponseType,
    /// True if a successful request gets no response (`rt=5`).
    pub(super) omits_response: bool,
    /// `rp`, as it was sent.
    pub(super) persistence: Option<String>,
    pub(super) filter: Filter,
    /// `atrl`: if not empty, the only attributes to return.
    pub(super) attributes: Vec<String>,
    /// The attributes in the body of a CREATE or UPDATE, once it has been parsed.
    pub(super) written: Vec<String>,
    /// True if addresses are returned as resource-IDs (`drt=2`).
    pub(super) wants_ids: bool,
    /// `arp`: names to append to each match.
    pub(super) suffix: Vec<String>,
    /// The attributes in the filter that only a definition can tell from a misspelled parameter.
    pub(super) named_conditions: Vec<String>,
    /// True if the target is at another CSE, which interprets the query.
    pub(super) is_forwarded: bool,
}

impl Parameters {
    pub(super) fn new(head: Head) -> Result<Parameters, OneM2mResponse> {
        let is_old = match head.release.as_deref() {
            None | Some("1" | "2" | "2a" | "3" | "4" | "5") => head.is_old(),
            Some(other) => {
                return Err(OneM2mResponse::refusal(
                    Code::RELEASE_NOT_SUPPORTED,
                    format!("X-M2M-RVI: {other} is not a supported release; send 3"),
                ));
            }
        };
        if !is_old && head.to.ends_with('/') {
            return Err(OneM2mResponse::bad_request("the address must not end with a slash"));
        }
        let (mut content, mut response_type, mut wants_ids) = (None, ResponseType::Blocking, false);
        let (mut criteria, mut attributes, mut suffix) = (Vec::new(), Vec::new(), Vec::new());
        let (mut omits_response, mut persistence) = (false, None);
        for (name, value) in pairs(&head.query) {
            match (name.as_str(), value.as_str()) {
                ("rcn", _) => content = Some(value),
                ("rt", "1") => response_type = ResponseType::Fetched,
                ("rt", "2") => response_type = ResponseType::Notified,
                // Delivery aggregation applies only to forwarded requests.
                ("rt", "3" | "4") | ("da", "true" | "false") => {}
                ("rt", "5") if head.operation == Operation::Retrieve => {
                    return Err(OneM2mResponse::bad_request(
                        "rt: a RETRIEVE needs a response, so 5 is not valid",
                    ));
                }
                ("rt", "5") => omits_response = true,
                ("rp", _) => persistence = Some(value),
                ("fu", "3") => {
                    return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, "fu: 3 is not implemented"));
                }
                ("drt", "1" | "2") => wants_ids = value == "2",
                ("rt" | "drt" | "da", _) => {
                    let expected = match name.as_str() {
                        "rt" => "a number from 1 to 5",
                        "drt" => "1 or 2",
                        _ => "true or false",
                    };
                    return Err(OneM2mResponse::bad_request(format!(
                        "{name}: invalid value {value:?}; expected {expected}"
                    )));
                }
                ("atrl", _) => attributes.push(value),
                ("arp", _) => {
                    suffix = value.split('/').filter(|name| !name.is_empty()).map(str::to_owned).collect()
                }
                (name, _) if UNSUPPORTED.contains(&name) => {
                    return Err(OneM2mResponse::refusal(
                        Code::NOT_IMPLEMENTED,
                        format!("{name}: not implemented"),
                    ));
                }
                // Applications that were written for ACME give these times as durations from now.
                ("cra" | "crb" | "ms" | "us" | "exa" | "exb", _)
                    if let Some(time) = timing::after(timing::now(), &value) =>
                {
                    criteria.push((name, timing::format(time)))
                }
                _ => criteria.push((name, value)),
            }
        }
        let named_conditions = criteria.iter_mut().filter_map(mark_named).collect();
        let filter = Filter::new(criteria)?;
        let content = result_content(head.operation, content.as_deref(), &filter)?;
        let parameters = Parameters {
            head,
            is_old,
            content,
            response_type,
            omits_response,
            persistence,
            filter,
            attributes,
            written: Vec::new(),
            wants_ids,
            suffix,
            named_conditions,
            is_forwarded: false,
        };
        parameters.check_write_conditions()?;
        Ok(parameters)
    }

    /// Returns true if the filter is a condition for changing the target.
    pub(super) fn is_conditional_write(&self) -> bool {
        let selects_descendants = self.content.has_descendants() && !self.filter.is_discovery;
        self.head.operation != Operation::Retrieve
            && !selects_descendants
            && !self.filter.parameters().is_empty()
    }

    /// Rejects the filter criteria that cannot be a condition on the target of a write.
    fn check_write_conditions(&self) -> Result<(), OneM2mResponse> {
        for (name, value) in self.filter.parameters().iter().filter(|_| self.is_conditional_write()) {
            let (code, why) = match (name.as_str(), value.as_str()) {
                _ if matches!(self.head.operation, Operation::Create | Operation::Notify) => {
                    (Code::BAD_REQUEST, "filter criteria are not allowed in a POST")
                }
                ("fu", "1") => {
                    (Code::NOT_IMPLEMENTED, "a write to the results of a discovery is not implemented")
                }
                ("lim" | "lvl" | "ofst" | "la", _) => {
                    (Code::BAD_REQUEST, "applies only to a search, not to the target of a write")
                }
                _ if is_of_relatives(name) => {
                    (Code::NOT_IMPLEMENTED, "a write cannot depend on the parent or a child of its target")
                }
                _ => continue,
            };
            return Err(OneM2mResponse::refusal(code, format!("{}: {why}", name.replace(FILTER_PREFIX, ""))));
        }
        Ok(())
    }

    /// Returns the parameters of a request for another CSE.
    pub(super) fn forwarded(mut head: Head) -> Result<Parameters, OneM2mResponse> {
        let query = std::mem::take(&mut head.query);
        // Only the response type concerns this CSE too.
        let is_response_type = |field: &&str| field.starts_with("rt=");
        head.query = query.split('&').filter(is_response_type).collect::<Vec<_>>().join("&");
        let mut parameters = Parameters::new(head)?;
        parameters.head.query = query;
        Ok(Parameters { is_forwarded: true, ..parameters })
    }

    /// Rejects a new request with a parameter that would have no effect. Legacy clients send such parameters.
    pub(super) fn check(&self, names: &CseNames) -> Result<(), OneM2mResponse> {
        self.head.check(names)?;
        // The result of a blocking request is not stored, which satisfies every valid `rp`.
        self.head.timing.result_expiry_with(self.persistence.as_deref())?;
        if self.is_old || self.head.query.is_empty() && self.head.result_targets.is_empty() {
            return Ok(());
        }
        let pairs = pairs(&self.head.query);
        // With `rt=4`, the CSE decides whether it needs the targets.
        let may_notify =
            pairs.iter().any(|(name, value)| name == "rt" && matches!(value.as_str(), "2" | "4"));
        if !may_notify && !self.head.result_targets.is_empty() {
            return Err(OneM2mResponse::bad_request(
                "X-M2M-RTU: applies only to a result that is notified; send rt=2",
            ));
        }
        for name in SINGLE_VALUED {
            let mut values = pairs.iter().filter(|pair| pair.0 == name).map(|(_, value)| value);
            if values.next().is_some_and(|first| values.any(|other| other != first)) {
                return Err(OneM2mResponse::bad_request(format!(
                    "{name}: has several values; send only one"
                )));
            }
        }
        let is_search = self.content == Content::Addresses || self.content.has_descendants();
        for (name, value) in &pairs {
            let why = match (name.as_str(), value.as_str()) {
                ("rcn", "1") if self.filter.is_discovery => {
                    "1 is not valid for a discovery; use 6 or 11, or omit rcn"
                }
                ("drt", _) if !is_search && self.head.operation != Operation::Retrieve => {
                    "applies only to a response with references"
                }
                (name, _) if !is_search && (name == "arp" || is_of_relatives(name)) => {
                    "applies only to a discovery; send fu=1"
                }
                ("atrl", _) if !matches!(self.content, Content::Resource | Content::Changes) => {
                    "applies only to rcn 1 and 9"
                }
                ("lvl" | "ofst" | "sts" | "szb", "0") => "must be 1 or more",
                _ => continue,
            };
            return Err(OneM2mResponse::bad_request(format!("{name}: {why}")));
        }
        Ok(())
    }

    /// Rejects the parameters that a request resource and `pcu` would ignore, because they are not records of the tree.
    pub(super) fn reject_search(&self, target: &str) -> Result<(), OneM2mResponse> {
        let name = match (self.filter.parameters().first(), self.content) {
            (Some((name, _)), _) => name.replace(FILTER_PREFIX, ""),
            (None, Content::Nothing | Content::Resource) => return Ok(()),
            (None, _) => "rcn".to_owned(),
        };
        let why = format!("{name}: is not implemented for {target}; omit the parameter");
        Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why))
    }

    /// Returns true if the request waits for the attributes of CSEBase.
    pub(super) fn reads_cse_base(&self, address: &Address) -> bool {
        address.is_cse_base() && self.is_plain_retrieve() && self.response_type == ResponseType::Blocking
    }

    /// Returns true if `atrl` names `acpi`.
    pub(super) fn selects_policies(&self) -> bool {
        !self.is_old && self.attributes.iter().any(|name| name == extra::POLICIES)
    }

    /// Returns true if the request retrieves a single resource.
    pub(super) fn is_plain_retrieve(&self) -> bool {
        (self.head.operation, self.content) == (Operation::Retrieve, Content::Resource)
    }

    /// Returns the attributes that the request reads or writes; none if it concerns whole resources.
    pub(super) fn touched_attributes(&self) -> &[String] {
        match self.head.operation {
            // A condition reads further attributes.
            _ if !self.filter.parameters().is_empty() => &[],
            _ if self.is_plain_retrieve() => &self.attributes,
            _ => &self.written,
        }
    }

    /// Returns a representation with only the requested attributes.
    pub(super) fn selected(&self, name: String, mut attributes: Map<String, Json>) -> Json {
        if !self.attributes.is_empty() {
            attributes.retain(|name, _| self.attributes.contains(name));
        }
        Json::Object(Map::from_iter([(name, attributes.into())]))
    }
}

impl Operation {
    /// Returns the method of the request to the cluster.
    pub(super) fn method(self) -> Method {
        match self {
            Operation::Create => Method::Create,
            Operation::Retrieve => Method::Retrieve,
            Operation::Update => Method::Update,
            Operation::Delete => Method::Delete,
            Operation::Notify => Method::Notify,
        }
    }
}

impl Content {
    pub(super) fn has_descendants(self) -> bool {
        self.nests_descendants() || self == Content::References
    }

    /// Returns true if the descendants are returned inside the target.
    pub(super) fn nests_descendants(self) -> bool {
        matches!(
            self,
            Content::ResourceAndDescendants | Content::ResourceAndReferences | Content::Descendants
        )
    }
}

/// Returns true for a condition on the parent or a child of a resource.
fn is_of_relatives(name: &str) -> bool {
    name.contains('.') || ["clbl", "chty", "palb", "pty"].contains(&name)
}

/// Marks a condition on an attribute that the storage layout does not have, and returns the attribute.
fn mark_named((name, _): &mut (String, String)) -> Option<String> {
    if Filter::is_parameter(name) && !name.contains(FILTER_PREFIX) {
        return None;
    }
    let at = if name.starts_with("c.") || name.starts_with("p.") { 2 } else { 0 };
    let attribute = name[at..].to_owned();
    name.insert(at, FILTER_PREFIX);
    Some(attribute)
}

fn result_content(
    operation: Operation,
    sent: Option<&str>,
    filter: &Filter,
) -> Result<Content, OneM2mResponse> {
    use Operation::{Create, Delete, Notify, Retrieve, Update};
    Ok(match (sent, operation) {
        // Mobius clients send `rcn=1` with a discovery.
        (None | Some("1" | "11"), Retrieve) if filter.is_discovery => Content::Addresses,
        (None, Delete | Notify) | (Some("0"), Create | Update | Delete) => Content::Nothing,
        (None, _) | (Some("1"), Create | Retrieve | Update | Delete) => Content::Resource,
        (Some("2"), Create) => Content::Address,
        (Some("3"), Create) => Content::AddressAndResource,
        (Some("6"), Retrieve | Delete) => Content::References,
        (Some(sent @ ("4" | "5" | "8")), Retrieve) if filter.is_discovery => {
            return Err(OneM2mResponse::bad_request(format!(
                "rcn: {sent} is not valid for a discovery; use 6 or 11, or omit fu=1"
            )));
        }
        (Some("4"), Retrieve | Delete) => Content::ResourceAndDescendants,
        (Some("5"), Retrieve | Delete) => Content::ResourceAndReferences,
        (Some("7"), Retrieve) if !filter.is_discovery => Content::Original,
        (Some("8"), Retrieve | Delete) => Content::Descendants,
        (Some("9"), Create | Update) => Content::Changes,
        (Some(sent), _) => {
            let operation = format!("{operation:?}").to_uppercase();
            return Err(OneM2mResponse::bad_request(format!(
                "rcn: {sent} is not valid for the operation {operation}"
            )));
        }
    })
}

/// Returns the names and values of a query; a list becomes a pair for each value.
pub(super) fn pairs(query: &str) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    for field in query.split('&').filter(|field| !field.is_empty()) {
        let (name, values) = field.split_once('=').unwrap_or((field, ""));
        let list = LISTS.iter().position(|list| *list == name);
        for value in values.split(|c| c == '+' && list.is_some()) {
            let field = format!("{name}={value}");
            for (name, value) in form_urlencoded::parse(field.as_bytes()) {
                // Libraries percent-encode the plus sign. Only labels and media types may contain a literal one.
                let values = value.split(|c| matches!(c, '+' | ' ') && list.is_some_and(|at| at < 4));
                pairs.extend(values.map(|value| (name.to_string(), value.to_owned())));
            }
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_becomes_a_pair_for_each_value() {
        let pairs = pairs("ty=3+4&ty=2%2B9&lbl=a%2Bb+c%20d&&lbq=color+EQ+red");
        let pairs: Vec<String> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(pairs, ["ty=3", "ty=4", "ty=2", "ty=9", "lbl=a+b", "lbl=c d", "lbq=color EQ red"]);
    }

    #[test]
    fn each_operation_has_the_result_contents_of_the_standard() {
        for (operation, allowed) in [
            (Operation::Create, "0 1 2 3 9"),
            (Operation::Retrieve, "1 4 5 6 7 8"),
            (Operation::Update, "0 1 9"),
            (Operation::Delete, "0 1 4 5 6 8"),
            (Operation::Notify, ""),
        ] {
            let numbers = (0..=12).map(|number| number.to_string());
            let taken =
                numbers.filter(|number| result_content(operation, Some(number), &Filter::default()).is_ok());
            assert_eq!(taken.collect::<Vec<_>>().join(" "), allowed, "{operation:?}");
        }
    }
}
