//! Access decisions based on oneM2M-only features: conditional rules, and several policies for one resource
//! (docs/standard/onem2m/procedures.md 3). They apply to requests of both standards.

use super::{Decision, DecisionReason, DefaultRight, Flag, HolderLookup, RightsCheck, denied, is_right};
use crate::{
    Representation, StatusCode, binding,
    onem2m::{
        extra, id,
        policy::{self, NOTIFY, OPERATIONS, StoredRule},
        remote,
    },
};

/// The permission list of an accessRight that is evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Privileges {
    /// `permissions`, which govern the resources that reference the accessRight.
    OverOthers,
    /// `selfPermissions`, which govern the accessRight itself and changes to a resource's policies.
    OverItself,
}

impl<E> RightsCheck<'_, E> {
    /// Evaluates one accessRight.
    pub(super) fn by_right<'r>(
        &mut self,
        access_right: &'r Representation,
        privileges: Privileges,
        flag: Flag,
    ) -> Result<Decision<'r>, E> {
        let (rules, permissions) = match privileges {
            Privileges::OverOthers => (extra::RULES, "permissions"),
            Privileges::OverItself => (extra::SELF_RULES, "selfPermissions"),
        };
        match policy::borrow(access_right, rules) {
            Some(rules) => self.by_rules(access_right, rules, flag),
            None => self.by_permissions(access_right, permissions, flag),
        }
    }

    /// Evaluates several accessRights, any of which can grant access. If none exists, the default access right applies.
    pub(super) fn by_policies<'r>(
        &mut self,
        uris: &'r [String],
        (privileges, otherwise): (Privileges, &DefaultRight),
        flag: Flag,
    ) -> Result<Decision<'r>, E> {
        let mut refusal = None;
        for reference in uris {
            let uri = binding::address(reference);
            if let Some(cse) = remote::whole_cse(uri) {
                if remote::entity(self.scl, cse).0 == self.entity {
                    return Ok(Decision::granted(DecisionReason::Owner));
                }
                continue;
            }
            let right = (self.find)(HolderLookup::At(uri))?;
            let Some(right) =
                right.filter(|right| is_right(right) && binding::means(self.scl, reference, right))
            else {
                continue;
            };
            match self.by_right(&right, privileges, flag)?.outcome {
                Ok(()) => return Ok(Decision::granted(DecisionReason::Policy(uri))),
                Err(own) if own.status == StatusCode::PermissionDenied || refusal.is_none() => {
                    refusal = Some(own)
                }
                Err(_) => {}
            }
        }
        Ok(match refusal {
            Some(refusal) => Decision { outcome: Err(refusal), because: DecisionReason::NoRule },
            None => self.by_default(otherwise)?,
        })
    }

    fn by_rules<'r>(
        &mut self,
        access_right: &Representation,
        rules: impl Iterator<Item = StoredRule<'r>>,
        flag: Flag,
    ) -> Result<Decision<'static>, E> {
        let operation =
            OPERATIONS.iter().find(|(name, _)| *name == flag.name()).map_or(NOTIFY, |(_, number)| *number);
        let originator = id::originator(self.scl, self.entity);
        let mut is_known = false;
        for (at, rule) in rules.enumerate() {
            let applies = rule.terms.applies(operation, self.circumstances);
            // A rule whose conditions are not met does not even reveal that the resource exists.
            let tells = !is_known && rule.terms.applies(rule.terms.operations, self.circumstances);
            if (applies || tells) && (rule.names(&originator) || self.is_in_group(access_right, &rule)?) {
                if applies && self.is_covered_with(&rule) {
                    return Ok(Decision::granted(DecisionReason::Rule(at + 1)));
                }
                is_known = true;
            }
        }
        let because = DecisionReason::NoRule;
        Ok(if is_known { Decision { outcome: Err(denied()), because } } else { Decision::hidden(because) })
    }

    /// Returns true if this rule, together with the earlier ones that applied, covers the attributes of the request.
    fn is_covered_with(&mut self, rule: &StoredRule<'_>) -> bool {
        if rule.terms.attributes().next().is_none() {
            return true;
        }
        self.permitted.extend(rule.terms.attributes().map(str::to_owned));
        let is_declared = !self.uncovered.is_empty();
        self.uncovered.retain(|name| !rule.terms.attributes().any(|allowed| allowed == *name));
        is_declared && self.uncovered.is_empty()
    }

    fn is_in_group(&mut self, access_right: &Representation, rule: &StoredRule<'_>) -> Result<bool, E> {
        for group in rule.groups(self.scl) {
            if self.holder_includes(access_right, group)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
