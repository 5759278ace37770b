//! Records of bearer tokens, keyed by their SHA-256 digest, with the entities that they authenticate.
//!
//! A revoked or expired token leaves no record: 256 random bits are never generated twice.

use super::{Ledger, OutcomeKind, Records, find, refused, storage_keys};
use banyan_model::Uri;
use banyan_proto::{convert::ConversionError, v1};
use bytes::Bytes;

/// Maximum number of tokens in the cluster.
pub(super) const TOKENS_MAX: u32 = 10_000;
/// Maximum number of tokens per entity.
pub(super) const TOKENS_OF_ENTITY_MAX: usize = 32;
/// Maximum length of an entity in bytes.
const ENTITY_OCTETS_MAX: usize = 1_024;
/// Maximum length of a label in bytes.
const LABEL_OCTETS_MAX: usize = 128;
/// Length of a SHA-256 digest in bytes.
const DIGEST_OCTETS: usize = 32;

impl<R: Records> Ledger<'_, R> {
    pub(super) fn add_token(&mut self, add: v1::AddToken) -> Result<OutcomeKind, ConversionError> {
        let v1::AddToken { digest, record } = add;
        let record = record.ok_or(ConversionError::Missing("record"))?;
        if let Err(why) = validate(&digest, &record) {
            return Ok(refused(why));
        }
        let key = storage_keys::token(&digest);
        if let Some(token) = find::<_, v1::TokenRecord>(self.records, &key)? {
            return Ok(if token.entity == record.entity && token.label == record.label {
                OutcomeKind::Token(token)
            } else {
                refused("a token with this digest already exists")
            });
        }
        let tokens = self.tokens()?;
        if tokens >= TOKENS_MAX {
            return Ok(refused(format!(
                "the cluster already has the maximum of {TOKENS_MAX} tokens: revoke one"
            )));
        }
        let of_entity = self.records.keys(storage_keys::tokens_of(&record.entity), TOKENS_OF_ENTITY_MAX)?;
        if of_entity.len() >= TOKENS_OF_ENTITY_MAX {
            let why = format!(
                "{} already has the maximum of {TOKENS_OF_ENTITY_MAX} tokens: revoke one",
                record.entity
            );
            return Ok(refused(why));
        }
        self.records.put(storage_keys::token_of(&record.entity, &digest), Bytes::new());
        if record.expires_ms != 0 {
            self.records.put(storage_keys::due(record.expires_ms, &key), Bytes::new());
        }
        self.put(storage_keys::token_count(), &v1::TokenCount { tokens: tokens + 1 });
        self.put(key, &record);
        Ok(OutcomeKind::Token(record))
    }

    pub(super) fn revoke_token(&mut self, digest: Bytes) -> Result<OutcomeKind, ConversionError> {
        let Some(record) = find::<_, v1::TokenRecord>(self.records, &storage_keys::token(&digest))? else {
            return Ok(refused("the token does not exist"));
        };
        self.remove_token(&digest, &record)?;
        self.closed.push(v1::Closed { token: digest, ..Default::default() });
        Ok(OutcomeKind::Done(1))
    }

    /// Removes a token without publishing a revocation; edges already know when a token expires.
    pub(super) fn remove_token(
        &mut self,
        digest: &[u8],
        record: &v1::TokenRecord,
    ) -> Result<(), ConversionError> {
        let key = storage_keys::token(digest);
        self.records.delete(storage_keys::token_of(&record.entity, digest));
        self.records.delete(storage_keys::due(record.expires_ms, &key));
        self.records.delete(key);
        let tokens = self.tokens()?.saturating_sub(1);
        self.put(storage_keys::token_count(), &v1::TokenCount { tokens });
        Ok(())
    }

    fn tokens(&self) -> Result<u32, ConversionError> {
        let count: Option<v1::TokenCount> = find(self.records, &storage_keys::token_count())?;
        Ok(count.map_or(0, |count| count.tokens))
    }
}

fn validate(digest: &[u8], record: &v1::TokenRecord) -> Result<(), String> {
    if digest.len() != DIGEST_OCTETS {
        return Err(format!("digest: must be {DIGEST_OCTETS} bytes long"));
    }
    let v1::TokenRecord { entity, label, .. } = record;
    let is_absolute = entity.starts_with('/') || Uri::parse(entity).is_some();
    if !is_absolute || entity.len() > ENTITY_OCTETS_MAX || entity.chars().any(char::is_control) {
        return Err(format!(
            "entity: must be a path that includes sclBase, or a URI, of at most {ENTITY_OCTETS_MAX} bytes"
        ));
    }
    if label.len() > LABEL_OCTETS_MAX || label.chars().any(char::is_control) {
        return Err(format!(
            "label: must be at most {LABEL_OCTETS_MAX} bytes long and contain no control characters"
        ));
    }
    Ok(())
}
