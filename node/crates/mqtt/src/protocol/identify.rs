//! Identifies clients in the same way as the HTTP binding: by password, token or certificate.

use super::{Login, LoginRefusal};
use banyan_http::{
    identity::{CredentialRef, Identification, Identity, Secret, TokenClaim},
    request::claims::{Claims, Field},
};
use banyan_model::{Entity, Refusal, Scl, StatusCode};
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

/// Authenticates the client of a CONNECT. In open mode, `operator` is the SCL as which every client acts.
///
/// # Errors
/// `None` if the cluster does not respond, so the client can be neither accepted nor rejected now.
pub async fn log_in<I: Identity>(
    identity: &I,
    peer: &Peer,
    login: &Login,
    operator: Option<&Scl>,
) -> Result<Client, Option<LoginRefusal>> {
    authenticate(identity, peer, login, operator).await.map(|(client, _)| client)
}

/// Like [`log_in`], but also returns the credential that was accepted. The connection must close when that becomes invalid.
///
/// # Errors
/// `None`: the cluster does not respond, so the login can be neither accepted nor rejected now.
pub async fn authenticate<I: Identity>(
    identity: &I,
    peer: &Peer,
    login: &Login,
    operator: Option<&Scl>,
) -> Result<(Client, CredentialRef), Option<LoginRefusal>> {
    if let Some(scl) = operator {
        let claims = Claims { from: Field::Text(&scl.base), ..Claims::default() };
        return resolve(identity, peer, &claims).await.map_err(refusal);
    }
    let mut outcome = Err(None);
    for authorization in authorizations(login, peer) {
        let authorization = authorization.as_deref().map_or(Field::Absent, Field::Text);
        outcome =
            resolve(identity, peer, &Claims { authorization, ..Claims::default() }).await.map_err(refusal);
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
) -> Result<(Client, CredentialRef), Refusal> {
    let client = match identity.requester(peer, claims)? {
        Identification::Known(entity) => Client { entity, token: None },
        Identification::Token(claim) => {
            let entity = identity.resolve(claim.clone()).await?;
            Client { entity, token: Some(claim) }
        }
    };
    let credential = identity.credential(peer, claims, &client.entity);
    Ok((client, credential))
}

/// Returns the possible Authorization headers for a CONNECT: a user and password, a token as the password, or a token
/// as the user name (ThingsBoard devices). A certificate needs no header, but some clients always send a user name.
fn authorizations(login: &Login, peer: &Peer) -> Vec<Option<String>> {
    let user = login.user.as_deref().unwrap_or_default();
    match &login.password {
        Some(Secret(password)) if !password.is_empty() => {
            // In Basic authentication, a colon terminates the user name.
            let user = if user.contains(':') { percent::encode(user) } else { user.to_owned() };
            let basic = BASE64_STANDARD.encode(format!("{user}:{password}"));
            vec![Some(format!("Basic {basic}")), Some(format!("Bearer {password}"))]
        }
        _ if !user.is_empty() && peer.certificates.is_empty() => vec![Some(format!("Bearer {user}"))],
        _ => vec![None],
    }
}

fn refusal(Refusal { status, info, .. }: Refusal) -> Option<LoginRefusal> {
    let why = info.strip_prefix("Authorization: ").unwrap_or(&info).to_owned();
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
