//! The verification of JWTs, which is the same for all listeners: algorithms, claims, and changes of an issuer's keys.

use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::guards::client::{Client, Failure, Login, Reason};
use crate::guards::columns::{AccessMethod, Column, Role};
use crate::guards::matrix::Matrix;
use crate::guards::site::{Account, Issuer, Options, SigningKey, Site};
use crate::guards::wait::{eventually, unless_busy};
use crate::support::beside;

const RSA: SigningKey = ("rsa", "RS256");
const EC: SigningKey = ("ec", "ES256");
const ED: SigningKey = ("ed", "EdDSA");
const NEXT: SigningKey = ("next", "ES256");

#[test]
#[ignore = "gate"]
fn tokens_work_across_a_key_rotation() {
    with_issuer(&[RSA, EC, ED], async |test| {
        for key in [RSA, EC, ED] {
            test.accepts(key).await;
        }
        test.issuer.publish(&[EC, NEXT]);
        test.accepts(NEXT).await;
        test.accepts(EC).await;
        test.rejects(test.token(RSA, &json!({})), Reason::Denied, "key", "has not published").await;
    });
}

#[test]
#[ignore = "gate"]
fn known_keys_work_during_an_outage_of_the_issuer() {
    with_issuer(&[EC], async |test| {
        test.accepts(EC).await;
        test.issuer.fail();
        test.rejects(test.token(NEXT, &json!({})), Reason::Busy, "unavailable", "cannot be fetched").await;
        test.is_logged("failed to load the keys of a JWT issuer", "503").await;
        test.accepts(EC).await;
    });
}

#[test]
#[ignore = "gate"]
fn keys_from_a_server_with_an_untrusted_certificate_are_not_used() {
    let (Some(issuer), Some(other)) = (Issuer::start(&[EC]), Issuer::start(&[])) else { return };
    run(issuer, &other.trust(), async |test| {
        test.is_logged("failed to load the keys of a JWT issuer", "certificate").await;
        test.rejects(test.token(EC, &json!({})), Reason::Busy, "unavailable", "cannot be fetched").await;
    });
}

#[test]
#[ignore = "gate"]
fn an_invalid_token_is_rejected_with_its_reason() {
    with_issuer(&[RSA, EC], async |test| {
        test.accepts(EC).await;
        let cases = [
            (EC, json!({"exp": 1_700_000_000}), "expired", "has expired"),
            (EC, json!({"exp": null}), "claim", "claim exp"),
            (EC, json!({"nbf": 4_000_000_000_u64}), "not_yet_valid", "not valid yet"),
            (EC, json!({"aud": "billing"}), "audience", "another audience"),
            (EC, json!({"aud": null}), "claim", "claim aud"),
            (EC, json!({"iss": "https://other.invalid"}), "issuer", "issuer (iss)"),
            (EC, json!({"sub": "../scls/gateway"}), "claim", "claim sub"),
            ((RSA.0, "HS256"), json!({}), "algorithm", "algorithm (alg)"),
            ((RSA.0, "none"), json!({}), "algorithm", "algorithm (alg)"),
        ];
        for (key, changes, label, text) in cases {
            test.rejects(test.token(key, &changes), Reason::Denied, label, text).await;
        }
        let forger = Issuer::start(&[]).expect("the first issuer has started");
        let forged = forger.sign(EC, &test.claims());
        test.rejects(forged, Reason::Denied, "signature", "invalid signature").await;
        // A client without permission cannot tell that the container exists.
        let other_application = test.send(&test.token(EC, &json!({"sub": "other"}))).await;
        assert_eq!(other_application.map_err(|failure| failure.reason), Err(Reason::NotFound));
        assert_eq!(test.send(&test.token(EC, &json!({"aud": ["billing", "m2m"]}))).await, Ok(()));
    });
}

#[test]
#[ignore = "gate"]
fn the_keys_can_be_in_a_file_and_the_name_in_another_claim() {
    let Some(issuer) = Issuer::start(&[]) else { return };
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, issuer.publish(&[ED])).expect("the file is writable");
    issuer.fail();
    run(issuer, &format!(", keys_file = {:?}, application_claim = 'azp'", file.path()), async |test| {
        let token = test.token(ED, &json!({"sub": "other", "azp": test.account.name()}));
        assert_eq!(test.send(&token).await, Ok(()));
        test.rejects(test.token(ED, &json!({})), Reason::Denied, "claim", "claim azp").await;
    });
}

/// An application that writes over HTTP to an edge with one issuer.
struct Test {
    site: Site,
    issuer: Issuer,
    account: Account,
}

fn with_issuer(keys: &[SigningKey], check: impl AsyncFnOnce(&Test)) {
    if let Some(issuer) = Issuer::start(keys) {
        let trust = issuer.trust();
        run(issuer, &trust, check);
    }
}

fn run(issuer: Issuer, further: &str, check: impl AsyncFnOnce(&Test)) {
    beside(Duration::from_secs(300), || async {
        let edge_settings = format!("issuers = [{}]", issuer.entry(further));
        let site = Site::start(Options { edge_settings, ..Options::default() }).await;
        let account =
            site.application(Column::first(Role::Edge, AccessMethod::Http)).await.expect("an account");
        let test = Test { site, issuer, account };
        Box::pin(check(&test)).await;
        let matrix = Matrix::default();
        test.site.finish(&matrix);
        assert_eq!(matrix.failures(), [""; 0]);
    });
}

impl Test {
    fn claims(&self) -> Json {
        self.issuer.claims(&self.account, Duration::from_secs(3_600))
    }

    /// Returns a token with valid claims, except for the changed ones. A change to `null` removes the claim.
    fn token(&self, key: SigningKey, changes: &Json) -> Login {
        let mut claims = self.claims();
        let members = claims.as_object_mut().expect("an object");
        members.extend(changes.as_object().expect("an object").clone());
        members.retain(|_, value| !value.is_null());
        self.issuer.sign(key, &claims)
    }

    async fn send(&self, token: &Login) -> Result<(), Failure> {
        let endpoint = self.site.edge().endpoint(&self.account.with_login(token.clone()));
        Client::attempt(&endpoint, &self.account.container).await.map(drop)
    }

    async fn accepts(&self, key: SigningKey) {
        let token = self.token(key, &json!({}));
        assert_eq!(unless_busy(async || self.send(&token).await).await, Ok(()), "{key:?}");
    }

    /// Checks that the response and the log contain `text`, and that the metric with this label grows by one.
    async fn rejects(&self, token: Login, reason: Reason, label: &str, text: &str) {
        let count = async || {
            let metrics = self.site.edge().metrics().await;
            metrics.by_label("banyan_edge_jwt_rejections_total", "reason").remove(label).unwrap_or_default()
        };
        let before = count().await;
        let failure = self.send(&token).await.expect_err(text);
        assert!(failure.reason == reason && failure.text.contains(text), "expected {text:?}: {failure}");
        assert_eq!(count().await - before, 1.0, "{label}");
        self.is_logged("JWT rejected", text).await;
    }

    async fn is_logged(&self, message: &str, text: &str) {
        let logged = eventually(async || {
            let log = self.site.edge_log();
            log.lines().any(|line| line.contains(message) && line.contains(text)).then_some(()).ok_or(log)
        });
        logged.await.unwrap_or_else(|log| panic!("no line has {message:?} and {text:?}:\n{log}"));
    }
}
