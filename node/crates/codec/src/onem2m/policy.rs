//! Parses `pv` and `pvs` of an access control policy, and presents an accessRight's permissions in the same form.

use super::{
    Dialect,
    body::parsed,
    element::{Attributes, is_resource_type},
    values::members,
};
use banyan_model::{
    Refusal, Representation, Value,
    onem2m::{
        address, extra,
        filter::fits,
        id::{self, ae_id},
        policy::{self, Context, EVERYBODY, EVERYTHING, NOTIFY, OPERATIONS, Rule},
    },
    value::Struct,
};
use serde_json::{Value as Json, json};

/// The two rule sets of a policy, as (oneM2M attribute, oneM2M-only attribute with the parsed rules, ETSI M2M
/// attribute).
const RULE_SETS: [(&str, &str, &str); 2] =
    [("pv", extra::RULES, "permissions"), ("pvs", extra::SELF_RULES, "selfPermissions")];

impl Dialect<'_> {
    /// Adds the rules of a policy, and the equivalent permissions for ETSI clients.
    pub(super) fn policy(
        &self,
        attributes: &Attributes<'_>,
        policy: &mut Representation,
    ) -> Result<(), Refusal> {
        for (name, extra, permissions) in RULE_SETS {
            let Some(raw) = attributes.get(name) else { continue };
            let value = parsed(name, raw)?;
            let rules = members(name, &value, &["acr"], &[])?.get("acr");
            let rules = rules.map_or(Ok(&[][..]), |rules| self.items("acr", rules))?;
            let rules: Vec<Rule> = rules.iter().map(|rule| self.rule(rule)).collect::<Result<_, _>>()?;
            if name == "pvs" && rules.is_empty() {
                return Err(Refusal::attribute(
                    name,
                    "needs at least one rule, because it controls who may change the policy",
                ));
            }
            policy.set(extra, policy::stored(&rules));
            policy.set(permissions, policy::permissions(self.scl, &rules));
        }
        Ok(())
    }

    fn rule(&self, rule: &Json) -> Result<Rule, Refusal> {
        let rule = members("acr", rule, &["acor", "acop", "acco", "acod", "acaf", "aca"], &[])?;
        let needed =
            |name| rule.get(name).ok_or_else(|| Refusal::attribute(name, "is required in every rule"));
        let listed = |name| rule.get(name).map_or(Ok(&[][..]), |items| self.items(name, items));
        let operations = self.number("acop", needed("acop")?)?;
        if !(1..=EVERYTHING).contains(&operations) {
            return Err(Refusal::attribute(
                "acop",
                format_args!("invalid value {operations}; expected a bitmask from 1 to 63"),
            ));
        }
        let mut child_types = Vec::new();
        for details in listed("acod")? {
            let details = members("acod", details, &["ty", "chty"], &["spty"])?;
            let parent = details.get("ty").map(|parent| self.number("ty", parent)).transpose()?;
            let children = details.get("chty").map(|children| self.numbers("chty", children)).transpose()?;
            let children = children.filter(|children| !children.is_empty());
            let children = children
                .ok_or_else(|| Refusal::attribute("acod", "must list at least one resource type in chty"))?;
            if let Some(number) = children.iter().chain(&parent).find(|number| !is_resource_type(**number)) {
                return Err(Refusal::attribute("acod", format_args!("{number} is not a resource type")));
            }
            child_types.extend(
                children
                    .iter()
                    .map(|child| parent.map_or(child.to_string(), |parent| format!("{parent}/{child}"))),
            );
        }
        let attributes = rule.get("aca").map(|names| self.texts("aca", names)).transpose()?;
        if attributes
            .as_ref()
            .is_some_and(|names| names.is_empty() || !names.iter().all(|name| id::is_name(name)))
        {
            return Err(Refusal::attribute("aca", "must list the short names of attributes, such as lbl"));
        }
        let mut parsed = Rule {
            originators: self
                .texts("acor", needed("acor")?)?
                .iter()
                .flat_map(|one| self.originators(one))
                .collect(),
            operations,
            contexts: listed("acco")?
                .iter()
                .map(|context| self.context(context))
                .collect::<Result<_, _>>()?,
            child_types,
            needs_proof: rule.get("acaf").map_or(Ok(false), |flag| self.truth("acaf", flag))?,
        };
        parsed.restrict_to(&attributes.unwrap_or_default());
        Ok(parsed)
    }

    fn context(&self, context: &Json) -> Result<Context, Refusal> {
        let context = members("acco", context, &["actw", "acip"], &["aclr", "acui", "acec", "acl"])?;
        let windows = context.get("actw").map_or(Ok(Vec::new()), |windows| self.texts("actw", windows))?;
        let mut networks = Vec::new();
        if let Some(families) = context.get("acip") {
            for addresses in members("acip", families, &["ipv4", "ipv6"], &[])?.values() {
                networks.extend(self.texts("acip", addresses)?);
            }
        }
        if let Some(window) = windows.iter().find(|window| !policy::is_window(window)) {
            return Err(Refusal::attribute(
                "actw",
                format_args!(
                    "invalid time window {window:?}; expected a pattern such as * 0-30 8-18 * * * *"
                ),
            ));
        }
        if let Some(network) = networks.iter().find(|network| !policy::is_network(network)) {
            return Err(Refusal::attribute(
                "acip",
                format_args!("invalid network {network:?}; expected an address or range such as 10.0.0.0/8"),
            ));
        }
        // An empty condition would allow access at any time or from anywhere, which cannot be the intent.
        if windows.is_empty() && context.contains_key("actw")
            || networks.is_empty() && context.contains_key("acip")
        {
            return Err(Refusal::attribute("acco", "has an empty condition"));
        }
        Ok(Context { windows, networks })
    }

    /// Resolves the absolute ids in a policy, or in an update to one, that name or match `provider`. Without this call,
    /// every absolute id is treated as another provider's and grants nothing.
    pub fn localize_rules(&self, provider: &str, policy: &mut Representation) {
        for (_, extra, permissions) in RULE_SETS {
            let Some(mut rules) = policy::read(policy, extra) else { continue };
            if !rules.iter().flat_map(|rule| &rule.originators).any(|one| id::provider_of(one).is_some()) {
                continue;
            }
            for rule in &mut rules {
                let sent = std::mem::take(&mut rule.originators);
                rule.originators = sent.into_iter().flat_map(|one| self.localized(provider, one)).collect();
            }
            policy.set(extra, policy::stored(&rules));
            policy.set(permissions, policy::permissions(self.scl, &rules));
        }
    }

    fn localized(&self, provider: &str, originator: String) -> Vec<String> {
        let is_ours = |pattern: &str| fits(&pattern.to_ascii_lowercase(), &provider.to_ascii_lowercase());
        if !id::provider_of(&originator).is_some_and(is_ours) {
            return vec![originator];
        }
        match id::within_provider(&originator) {
            // A bare provider id matches all its AEs and CSEs (TS-0003 7.1.3).
            all if all == originator => ["*", "/*", "/*/*"].map(str::to_owned).into(),
            local => self.originators(local),
        }
    }

    /// Normalizes an `acor` entry for storage in a rule. A pattern that matches this CSE also matches its local
    /// applications.
    fn originators(&self, sent: &str) -> Vec<String> {
        if id::provider_of(sent).is_some() {
            return vec![sent.to_owned()];
        }
        let at_this_cse =
            sent.strip_prefix('/').and_then(|rest| rest.strip_prefix(&self.names.id)?.strip_prefix('/'));
        let is_group =
            |path: &_| address::steps(path).is_some_and(|steps| matches!(steps.last(), Some(("groups", _))));
        if let Some(group) = id::path_of(at_this_cse.unwrap_or(sent)).filter(is_group) {
            return vec![self.scl.address(&group)];
        }
        if !sent.contains('*') {
            let entity = id::entity(self.scl, self.names, sent).filter(|_| sent != EVERYBODY);
            return vec![
                entity.map_or_else(|| sent.to_owned(), |entity| id::originator(self.scl, &entity.0)),
            ];
        }
        let of_cse = sent.strip_prefix('/').and_then(|pattern| pattern.split_once('/'));
        let own = of_cse.filter(|(cse, _)| fits(cse, &self.names.id)).map(|(_, stem)| stem);
        [sent].into_iter().chain(own).map(str::to_owned).collect()
    }

    /// Converts ETSI M2M permissions to policy rules.
    pub(super) fn rules(&self, permissions: &Struct) -> Json {
        let rule = |permission: &Struct| {
            let flags: Vec<&str> =
                permission.structs("permissionFlags").flat_map(|flags| flags.texts("flag")).collect();
            let operations = OPERATIONS.iter().filter(|(name, _)| flags.contains(name));
            let operations = match operations.map(|(_, number)| number).sum() {
                all if all == EVERYTHING - NOTIFY => EVERYTHING,
                some => some,
            };
            let originators =
                permission.structs("permissionHolders").flat_map(|holders| self.holders(holders));
            json!({ "acor": originators.collect::<Vec<_>>(), "acop": operations })
        };
        json!({ "acr": permissions.structs("permission").map(rule).collect::<Vec<_>>() })
    }

    fn holders(&self, holders: &Struct) -> Vec<String> {
        let ids = |name| match holders.get(name) {
            Some(Value::List(ids)) => ids.as_slice(),
            _ => &[],
        };
        let mut originators: Vec<String> =
            holders.get("all").map(|_| EVERYBODY.to_owned()).into_iter().collect();
        for holder in holders.structs("holderRefs").flat_map(|references| references.texts("holderRef")) {
            let holder = self.scl.entity(holder).0;
            // A permission for an SCL also covers its applications.
            match id::originator(self.scl, &holder) {
                _ if holder == self.scl.base => originators.push("*".to_owned()),
                same if same == holder => originators.push(id::reference(self.scl, &self.names.id, &holder)),
                cse if cse.rfind('/') == Some(0) => originators.extend([format!("{cse}/*"), cse]),
                application => originators.push(application),
            }
        }
        originators.extend(ids("applicationIDs").iter().map(|id| ae_id(id)));
        originators.extend(ids("sclIDs").iter().map(|id| format!("/{id}")));
        let domains = holders.structs("domains").flat_map(|domains| domains.texts("domain"));
        originators
            .extend(domains.map(|domain| format!("//{}", domain.rsplit("://").next().unwrap_or(domain))));
        originators
    }
}
