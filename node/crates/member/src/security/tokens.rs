//! Bearer tokens of applications: requests from edges and operators.
//!
//! The cluster receives only digests. The creator of a token generates and keeps it; the cluster cannot show it again.

use super::{Inner, KeysError, audit::Event, clock, replica, storage_keys};
use banyan_proto::{
    convert::ConversionError,
    v1::{self, keys_command, keys_outcome},
};
use data_encoding::HEXLOWER;
use prost::Message;
use std::ops::ControlFlow;

/// Maximum number of tokens in one response.
const LIST_MAX: u32 = 1_000;
/// Digits of a digest that identify a token in the audit log, and the minimum for a revocation.
const SHOWN_DIGITS: usize = 16;
const DIGITS_MIN: usize = 8;

impl Inner {
    /// Returns the entity that a token authenticates, or `None` if the token is invalid.
    pub(super) fn resolve_token(&self, question: &v1::ResolveToken) -> Result<Option<v1::Token>, KeysError> {
        let record: Option<v1::TokenRecord> = self.find(&storage_keys::token(&question.digest))?;
        let now = clock::now().0;
        let record = record.filter(|record| record.expires_ms == 0 || record.expires_ms > now);
        let Some(v1::TokenRecord { entity, expires_ms, label, .. }) = record else { return Ok(None) };
        Ok((!self.is_entity_blocked(&entity)?).then_some(v1::Token { entity, expires_ms, label }))
    }

    pub(super) async fn create_token(&self, create: v1::CreateToken) -> Result<v1::ListedToken, KeysError> {
        let v1::CreateToken { digest, entity, label, lifetime_ms, source } = create;
        let now = clock::now().0;
        let expires_ms = match lifetime_ms {
            0 => 0,
            lifetime => now.saturating_add(i64::try_from(lifetime).unwrap_or(i64::MAX)),
        };
        let event = event("create token", &digest, &entity, &label, source.clone());
        let record = v1::TokenRecord { entity, label, created_ms: now, created_by: source, expires_ms };
        let add = v1::AddToken { digest: digest.clone(), record: Some(record) };
        let added = async {
            match self.propose(keys_command::Kind::AddToken(add)).await? {
                keys_outcome::Kind::Token(record) => Ok(record),
                _ => Err(KeysError::Unknown),
            }
        };
        let record = self.audited(event, added).await?;
        Ok(v1::ListedToken { digest, record: Some(record) })
    }

    pub(super) fn list_tokens(&self, list: &v1::ListTokens) -> Result<v1::ListedTokens, KeysError> {
        let limit = list.limit.clamp(1, LIST_MAX) as usize;
        let mut tokens = Vec::new();
        let mut more = false;
        self.each_token(&list.after, |token| {
            more = tokens.len() == limit;
            if more {
                ControlFlow::Break(())
            } else {
                tokens.push(token);
                ControlFlow::Continue(())
            }
        })?;
        Ok(v1::ListedTokens { tokens, more })
    }

    pub(super) async fn revoke_token(&self, revoke: v1::RevokeToken) -> Result<v1::ListedToken, KeysError> {
        let v1::RevokeToken { named, source } = revoke;
        let token = self.token_named(&named)?;
        self.revoke_listed_token(&token, source).await?;
        Ok(token)
    }

    /// Revokes all tokens of an entity.
    pub(super) async fn revoke_tokens_of(&self, entity: &str, source: &str) -> Result<(), KeysError> {
        let mut tokens = Vec::new();
        self.each_token(&[], |token| {
            if token.record.as_ref().is_some_and(|record| record.entity.trim_end_matches('/') == entity) {
                tokens.push(token);
            }
            ControlFlow::Continue(())
        })?;
        for token in &tokens {
            self.revoke_listed_token(token, source.to_owned()).await?;
        }
        Ok(())
    }

    async fn revoke_listed_token(&self, token: &v1::ListedToken, source: String) -> Result<(), KeysError> {
        let record = token.record.as_ref().ok_or(ConversionError::Missing("record"))?;
        let event = event("revoke token", &token.digest, &record.entity, &record.label, source);
        let digest = token.digest.clone();
        let revoked = async { self.propose(keys_command::Kind::RevokeToken(digest)).await.map(drop) };
        self.audited(event, revoked).await
    }

    /// Returns the only token that has this label, or whose digest starts with these digits.
    fn token_named(&self, name: &str) -> Result<v1::ListedToken, KeysError> {
        let refused = |why: &str| Err(KeysError::Refused(format!("{name:?} {why}")));
        let digits = name.to_ascii_lowercase();
        let is_digits = digits.len() >= DIGITS_MIN && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        if name.is_empty() {
            return refused("is empty: specify a token's label or the start of its digest");
        }
        let mut tokens = Vec::new();
        self.each_token(&[], |token| {
            let is_label = token.record.as_ref().is_some_and(|record| record.label == name);
            if is_label || is_digits && HEXLOWER.encode(&token.digest).starts_with(&digits) {
                tokens.push(token);
            }
            // A second match makes the name ambiguous.
            if tokens.len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        match (tokens.pop(), tokens.is_empty()) {
            (Some(token), true) => Ok(token),
            (Some(_), false) => refused("matches several tokens: specify more digits of the digest"),
            (None, _) => refused(&format!(
                "matches no token: specify a label or at least the first {DIGITS_MIN} digits of a digest"
            )),
        }
    }

    fn each_token(
        &self,
        after: &[u8],
        mut see: impl FnMut(v1::ListedToken) -> ControlFlow<()>,
    ) -> Result<(), KeysError> {
        let (from, to) = storage_keys::tokens_after(after);
        let mut unreadable = None;
        let scanned =
            self.state.view().scan(
                &from,
                &to,
                false,
                &mut |key, value| match v1::TokenRecord::decode(value) {
                    Ok(record) => {
                        let digest = storage_keys::digest_of(key).to_vec().into();
                        see(v1::ListedToken { digest, record: Some(record) })
                    }
                    Err(error) => {
                        unreadable = Some(error);
                        ControlFlow::Break(())
                    }
                },
            );
        scanned.map_err(replica::unreadable)?;
        match unreadable {
            Some(error) => Err(ConversionError::from(error).into()),
            None => Ok(()),
        }
    }
}

fn event(what: &str, digest: &[u8], entity: &str, label: &str, source: String) -> Event {
    let digits = HEXLOWER.encode(digest);
    Event {
        what: what.to_owned(),
        key: format!("token {}", digits.get(..SHOWN_DIGITS).unwrap_or(&digits)),
        source,
        detail: format!("for {entity:?}, label {label:?}"),
        ..Event::default()
    }
}
