//! Counts the tokens and root keys that an operator must renew soon (docs/runbooks.md).

use super::{Keys, KeysError, replica, storage_keys};
use crate::clock;
use banyan_metrics::{Page, by};
use banyan_proto::v1::{self, KmrState};
use std::{error::Error, fmt, ops::ControlFlow};

/// The start of `created_by` for a key that its gateway replaces without an operator.
pub(super) const BOOTSTRAP: &str = "bootstrap ";

const WEEK_MS: i64 = 7 * 86_400_000;
/// A credential with at most this lifetime is meant to expire, or a program renews it.
const TEMPORARY_MS: i64 = 2 * WEEK_MS;
/// Maximum number of entries of the expiry index that one scrape reads.
const ENTRIES_MAX: usize = 10_000;

impl Keys {
    /// Writes the counts of this node's replica. Followers report too, so that an election does not resolve the alert.
    pub(crate) fn write_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        let counts = self.count_expiring(clock::now().0).inspect_err(|error| {
            tracing::warn!(error = error as &dyn Error, "failed to count the expiring credentials");
        });
        let help = "Tokens and root keys that expire within a week and that an operator must renew.";
        page.gauges("credentials_expiring", help, by("kind", counts.into_iter().flatten()))
    }

    fn count_expiring(&self, now_ms: i64) -> Result<[(&'static str, u64); 2], KeysError> {
        let (_, from) = storage_keys::due_by(now_ms);
        let (_, to) = storage_keys::due_by(now_ms + WEEK_MS);
        let mut records = Vec::new();
        // The scan runs backward, so that the many connection keys that expire within a day cannot hide the others.
        let scanned = self.inner.state.view().scan(&from, &to, true, &mut |due, _| {
            records.push(storage_keys::record_of(due).to_vec());
            if records.len() < ENTRIES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        scanned.map_err(replica::unreadable)?;
        let mut tokens = 0;
        let mut root_keys = 0;
        for key in records {
            if storage_keys::is_token(&key) {
                let token = self.inner.find::<v1::TokenRecord>(&key)?;
                tokens +=
                    u64::from(token.is_some_and(|token| token.expires_ms - token.created_ms > TEMPORARY_MS));
            } else if !storage_keys::is_connection(&key) {
                root_keys += u64::from(self.inner.find(&key)?.as_ref().is_some_and(needs_operator));
            }
        }
        Ok([("token", tokens), ("root_key", root_keys)])
    }
}

fn needs_operator(key: &v1::KmrRecord) -> bool {
    key.state() == KmrState::Active
        && key.expires_ms - key.created_ms > TEMPORARY_MS
        && !key.created_by.starts_with(BOOTSTRAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_active_provisioned_key_with_a_long_lifetime_needs_the_operator() {
        for (state, weeks, created_by, expected) in [
            (KmrState::Active, 3, "import", true),
            (KmrState::Active, 2, "import", false),
            (KmrState::Retired, 3, "import", false),
            (KmrState::Pending, 3, "rotate", false),
            (KmrState::Active, 3, "bootstrap 01ab", false),
        ] {
            let key = v1::KmrRecord {
                state: state.into(),
                expires_ms: weeks * WEEK_MS,
                created_by: created_by.to_owned(),
                ..Default::default()
            };
            assert_eq!(needs_operator(&key), expected, "{state:?}, {weeks} weeks, {created_by}");
        }
    }
}
