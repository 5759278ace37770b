//! Identifies clients in the same way as the HTTP binding: by password, token or certificate.

use super::LoginRefusal;
use banyan_http::{
    identity::{self, CredentialRef, Identification, Identity, TokenClaim},
    request::claims::{Claims, Field},
};
use banyan_model::{Entity, Refusal, Scl, StatusCode, internal::named_attribute};
use banyan_net::{Peer, percent};
use base64::{Engine, prelude::BASE64_STANDARD};

/// An authenticated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Client {
    /// The client's entity.
    pub entity: Entity,
    /// The cluster token with which the client authenticated, if any. [`Identity::resolve`] reports whether it is still
    /// valid.
    pub token: Option<TokenClaim>,
}

/// The result of a successful authentication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authentication {
    /// The client.
    pub client: Client,
    /// The credential that was accepted. The connection must close when it becomes invalid.
    pub credential: CredentialRef,
    /// The user name, only if it was verified together with its password. A client with a token or a certificate can send
    /// any name.
    pub user: Option<String>,
}

/// Authenticates a client by the user name and password of its CONNECT. In open mode, `operator` is the SCL as which every
/// client acts.
///
/// # Errors
/// `None` if the cluster does not respond, so the client can be neither accepted nor rejected now.
pub async fn authenticate<I: Identity>(
    identity: &I,
    peer: &Peer,
    user: Option<&str>,
    password: Option<&[u8]>,
    operator: Option<&Scl>,
) -> Result<Authentication, Option<LoginRefusal>> {
    if let Some(scl) = operator {
        let claims = Claims { from: Field::Text(&scl.base), ..Claims::default() };
        return resolve(identity, peer, &claims, None).await.map_err(refusal);
    }
    let Ok(password) = str::from_utf8(password.unwrap_or_default()) else {
        return Err(Some(LoginRefusal::Credentials("the password is not valid UTF-8".to_owned())));
    };
    let mut outcome = Err(None);
    for Attempt { authorization, user } in attempts(user.unwrap_or_default(), password, peer) {
        let authorization = authorization.as_deref().map_or(Field::Absent, Field::Text);
        let claims = Claims { authorization, ..Claims::default() };
        outcome = resolve(identity, peer, &claims, user).await.map_err(refusal);
        if !matches!(outcome, Err(Some(LoginRefusal::Credentials(_)))) {
            break;
        }
    }
    outcome
}

async fn resolve<I: Identity>(
    identity: &I,
    peer: &Peer,
    claims: &Claims<'_>,
    user: Option<String>,
) -> Result<Authentication, Refusal> {
    let entity = identity::entity(identity, peer, claims).await?;
    let token = match identity.requester(peer, claims) {
        Ok(Identification::Token(claim)) => Some(claim),
        _ => None,
    };
    let client = Client { entity, token };
    let credential = identity.credential(peer, claims, &client.entity);
    Ok(Authentication { client, credential, user: user.filter(|_| identity.is_proved()) })
}

/// One interpretation of the user name and password of a CONNECT.
struct Attempt {
    /// The equivalent Authorization header.
    authorization: Option<String>,
    /// The user name that is verified if the header is accepted.
    user: Option<String>,
}

/// Returns the possible interpretations: a user and password, a token as the password, or a token as the user name
/// (ThingsBoard devices). A certificate needs no header, but some clients always send a user name.
fn attempts(user: &str, password: &str, peer: &Peer) -> Vec<Attempt> {
    let bearer = |token: &str| Attempt { authorization: Some(format!("Bearer {token}")), user: None };
    if password.is_empty() {
        let is_token = !user.is_empty() && peer.certificates.is_empty();
        return vec![if is_token { bearer(user) } else { Attempt { authorization: None, user: None } }];
    }
    let basic = |encoded: &str, user: &str| Attempt {
        authorization: Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{encoded}:{password}")))),
        user: Some(user.to_owned()),
    };
    // In Basic authentication, a colon terminates the user name, and a percent sign may start an escape sequence.
    let encoded = if user.contains([':', '%']) { percent::encode(user) } else { user.to_owned() };
    let mut attempts = vec![basic(&encoded, user)];
    // A client may send its name percent-encoded. Permissions must then depend on the decoded name, which is the listed one.
    if user.contains('%')
        && !user.contains(':')
        && let Some(decoded) = percent::decode(user, false)
    {
        attempts.push(basic(user, &decoded));
    }
    attempts.push(bearer(password));
    attempts
}

fn refusal(Refusal { status, info, .. }: Refusal) -> Option<LoginRefusal> {
    let why = match named_attribute(&info) {
        Some(("Authorization", detail)) => detail.to_owned(),
        _ => info,
    };
    match status {
        StatusCode::ServiceUnavailable => None,
        StatusCode::RequestingEntityMissing => {
            let why = "missing credentials; send a user name and password, a token as the password, or a certificate (docs/mqtt.md)";
            Some(LoginRefusal::Credentials(why.to_owned()))
        }
        StatusCode::PermissionDenied => Some(LoginRefusal::Credentials(why)),
        _ => Some(LoginRefusal::NotAuthorized(why)),
    }
}
