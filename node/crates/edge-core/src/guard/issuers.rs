//! Authenticates applications by the JSON Web Tokens of the operator's identity providers (docs/access.md).

mod keys;

use crate::{
    config::{ConfigError, Issuer},
    metrics::{ProtocolMetrics, RateLimitedLog},
};
use banyan_metrics::{Counter, Page, counters};
use banyan_model::{Refusal, StatusCode, Timestamp};
use banyan_program::clock;
use banyan_registry::device;
use futures_util::future::join_all;
use jsonwebtoken::{
    AlgorithmFamily, Validation, dangerous::insecure_decode_claims, decode_header, errors::ErrorKind,
};
use keys::IssuerKeys;
use serde_json::{Map, Value};
use std::{fmt, net::SocketAddr, sync::Arc};
use tracing::warn;

/// Time by which an issuer's clock may be ahead. It does not extend a token's lifetime.
const CLOCK_SKEW_MS: i64 = 60_000;
/// The start of a JSON object in Base64url.
const PREFIX: char = 'e';

pub(super) struct Issuers {
    issuers: Vec<(Issuer, IssuerKeys)>,
    rejections: Arc<Rejections>,
    log: RateLimitedLog,
}

/// A token whose signature has not been verified.
pub(super) struct Jwt<'a> {
    text: &'a str,
    claims: Map<String, Value>,
}

counters! {
    /// Rejected tokens by reason.
    pub(super) struct Rejections {
        issuer = "issuer",
        algorithm = "algorithm",
        key = "key",
        signature = "signature",
        audience = "audience",
        expired = "expired",
        not_yet_valid = "not_yet_valid",
        claim = "claim",
        unavailable = "unavailable",
    }
}

impl ProtocolMetrics for Rejections {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts(
            "edge_jwt_rejections",
            "JSON Web Tokens that were not accepted, by reason.",
            "reason",
            self.all(),
        )
    }
}

/// Checks the settings of an issuer, and reads their files.
pub(crate) fn check_issuer(settings: &Issuer) -> Result<(), ConfigError> {
    IssuerKeys::new(settings).map(drop)
}

impl Jwt<'_> {
    fn time(&self, claim: &str) -> Option<Timestamp> {
        Some(Timestamp((self.claims.get(claim)?.as_f64()? * 1_000.0) as i64))
    }

    pub(super) fn expires(&self) -> Option<Timestamp> {
        self.time("exp")
    }
}

impl Issuers {
    pub(super) fn new(settings: &[Issuer], rejections: Arc<Rejections>) -> Result<Issuers, ConfigError> {
        let issuers = settings.iter().map(|issuer| Ok((issuer.clone(), IssuerKeys::new(issuer)?)));
        Ok(Issuers {
            issuers: issuers.collect::<Result<_, ConfigError>>()?,
            rejections,
            log: RateLimitedLog::default(),
        })
    }

    /// Keeps the keys of all issuers up to date, until the future is dropped.
    pub(super) async fn follow(&self) {
        join_all(self.issuers.iter().map(|(_, keys)| keys.follow())).await;
    }

    /// Returns `None` if a bearer token is not a JWT, or the edge accepts none.
    pub(super) fn parse<'a>(&self, text: &'a str) -> Option<Jwt<'a>> {
        if self.issuers.is_empty() || !text.starts_with(PREFIX) {
            return None;
        }
        Some(Jwt { text, claims: insecure_decode_claims(text).ok()? })
    }

    /// Returns true if a token claims to be from one of the issuers.
    pub(super) fn is_responsible(&self, token: &Jwt<'_>) -> bool {
        self.issuer_of(token).is_some()
    }

    fn issuer_of(&self, token: &Jwt<'_>) -> Option<&(Issuer, IssuerKeys)> {
        let name = token.claims.get("iss")?.as_str()?;
        self.issuers.iter().find(|(settings, _)| settings.issuer == name)
    }

    /// Returns the name of the application that a token authenticates.
    ///
    /// # Errors
    /// `ServiceUnavailable` if its key cannot be fetched now, and otherwise `PermissionDenied` with the reason.
    pub(super) async fn verify<'a>(
        &self,
        token: &'a Jwt<'_>,
        source: SocketAddr,
    ) -> Result<&'a str, Refusal> {
        self.check(token).await.map_err(|(counter, why)| {
            counter.inc();
            if self.log.allows(&why) {
                // The claims are those of an unverified token, so they are shortened and escaped.
                let claim = |name| token.claims.get(name).map(|value| format!("{:.128}", value.to_string()));
                let [iss, aud, sub] = ["iss", "aud", "sub"].map(claim);
                warn!(%source, iss, aud, sub, why, "JWT rejected");
            }
            let is_unavailable = std::ptr::eq(counter, &self.rejections.unavailable);
            let status =
                if is_unavailable { StatusCode::ServiceUnavailable } else { StatusCode::PermissionDenied };
            Refusal::new(status, format!("Authorization: the JWT {why}"))
        })
    }

    async fn check<'a>(&self, token: &'a Jwt<'_>) -> Result<&'a str, (&Counter, String)> {
        let counters = &*self.rejections;
        let rejected = |counter, why: &str| (counter, why.to_owned());
        let (settings, keys) = self
            .issuer_of(token)
            .ok_or_else(|| rejected(&counters.issuer, "has an issuer (iss) that is not in [[issuers]]"))?;
        let header =
            decode_header(token.text).ok().filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or_else(|| {
            rejected(
                &counters.algorithm,
                "has an algorithm (alg) that is not accepted; use RSA, ES256, ES384 or EdDSA",
            )
        })?;
        if header.crit.is_some() {
            return Err(rejected(&counters.claim, "has a critical extension (crit), and none is supported"));
        }
        let keys = keys.find(header.kid.as_deref()).await.ok_or_else(|| {
            rejected(
                &counters.unavailable,
                "has a key (kid) that cannot be fetched from its issuer; retry later",
            )
        })?;
        let mut validation = Validation::new(header.alg);
        validation.set_audience(&[&settings.audience]);
        validation.set_required_spec_claims(&["exp", "aud"]);
        // The library would use the local clock instead of the cluster's.
        validation.validate_exp = false;
        let mut outcome = Err(if keys.is_empty() {
            rejected(
                &counters.key,
                "has a key (kid) that its issuer has not published; a new key can take a minute",
            )
        } else {
            rejected(&counters.algorithm, "has an algorithm (alg) that its key does not allow")
        });
        for key in keys.iter().filter(|key| key.allows(header.alg)) {
            let decoded =
                jsonwebtoken::decode::<serde::de::IgnoredAny>(token.text, &key.decoding, &validation);
            outcome = match decoded.map_err(jsonwebtoken::errors::Error::into_kind) {
                Ok(_) => Ok(()),
                Err(ErrorKind::InvalidAudience) => {
                    Err(rejected(&counters.audience, "has another audience (aud)"))
                }
                Err(ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim)) => {
                    Err((&counters.claim, format!("has no valid claim {claim}")))
                }
                Err(_) => {
                    outcome = Err(rejected(&counters.signature, "has an invalid signature"));
                    continue;
                }
            };
            break;
        }
        outcome?;
        let now = clock::now_ms();
        if token.expires().is_none_or(|expires| expires.0 <= now) {
            return Err(rejected(&counters.expired, "has expired (exp)"));
        }
        if token.claims.contains_key("nbf")
            && token.time("nbf").is_none_or(|start| start.0 > now + CLOCK_SKEW_MS)
        {
            return Err(rejected(&counters.not_yet_valid, "is not valid yet (nbf)"));
        }
        let claim = settings.application_claim.as_deref().unwrap_or("sub");
        let name =
            token.claims.get(claim).and_then(Value::as_str).filter(|name| device::check_name(name).is_ok());
        name.ok_or_else(|| {
            (&counters.claim, format!("has no claim {claim} that is a valid name for an application"))
        })
    }
}
