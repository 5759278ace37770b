//! The originator of a request, and the AE-ID of a registration (docs/standard/onem2m/procedures.md 2). The checks are
//! the same as for ETSI M2M: like `From`, `X-M2M-Origin` must match the authenticated identity.

use super::{
    Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::{Operation, Parameters},
};
use banyan_edge_core::inbound::EdgeBinding;
use banyan_http::identity::{self, Claims, CredentialWatch, Field};
use banyan_model::{
    Entity, Path, Refusal, StatusCode,
    onem2m::{id, types::number},
};
use banyan_net::{Peer, TenantId};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::request::Parts;
use std::net::{IpAddr, SocketAddr};

/// The administrator's origin, as sent by clients of an older server. Accepted only in open mode.
const OLD_ADMINISTRATOR: &str = "admin:admin";

/// The binding over which a request arrived.
#[derive(Clone, Copy)]
pub(super) enum Client<'a> {
    Http {
        binding: &'a EdgeBinding,
        parts: &'a Parts,
        peer: &'a Peer,
    },
    /// The broker has applied the rate limits.
    Mqtt(&'a Connected),
    WebSocket(&'a Connected),
}

/// A client that was authenticated when it connected.
#[derive(Clone)]
pub(super) struct Connected {
    /// `None` in open mode, in which each request names its originator.
    pub(super) entity: Option<Entity>,
    pub(super) address: SocketAddr,
}

pub(super) struct Originator {
    /// The entity whose permissions apply.
    pub(super) entity: Entity,
    /// The tenant of the authenticated client, which is charged for the request's memory.
    pub(super) tenant: TenantId,
    /// The originator's oneM2M id.
    pub(super) id: String,
    pub(super) source: Option<IpAddr>,
    /// For a registration: the id of the new application.
    pub(super) application: Option<String>,
    /// Watches the credential during a poll or a delay, which may outlast it.
    pub(super) credential: CredentialWatch,
}

impl Originator {
    /// Returns the originator of a request that needs no permission.
    pub(super) fn nobody() -> Originator {
        let credential = CredentialWatch::default();
        Originator {
            entity: Entity(String::new()),
            tenant: TenantId::ANONYMOUS,
            id: String::new(),
            source: None,
            application: None,
            credential,
        }
    }
}

impl Cse {
    /// Identifies the originator of a request, and counts the request against its rate limits.
    pub(super) async fn originator(
        &self,
        client: Client<'_>,
        parameters: &Parameters,
        address: &Address,
    ) -> Result<Originator, OneM2mResponse> {
        let origin = id::without_provider(&self.provider, &parameters.head.from);
        let is_registration =
            parameters.head.operation == Operation::Create && parameters.head.number == Some(number::AE);
        let has_password = has_password(origin);
        let wants_id = is_registration && ["", "C", "S"].contains(&origin);
        let claimed = match origin {
            "" if !is_registration => {
                return Err(OneM2mResponse::bad_request(
                    "X-M2M-Origin: missing; send the AE-ID of your application",
                ));
            }
            _ if origin.starts_with("//") => {
                let why = format!(
                    "X-M2M-Origin: is not an AE or CSE of this provider, //{} (setting onem2m.provider)",
                    self.provider
                );
                return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
            }
            OLD_ADMINISTRATOR if !self.demands_proof => Some(Entity(self.scl.base.clone())),
            _ if has_password || wants_id && self.demands_proof => None,
            _ if wants_id => id::entity(&self.scl, &self.names, &generate_id(origin)),
            _ => Some(id::entity(&self.scl, &self.names, origin).ok_or_else(|| {
                OneM2mResponse::bad_request("X-M2M-Origin: is not a valid AE-ID or CSE-ID")
            })?),
        };
        let basic = has_password.then(|| format!("Basic {}", BASE64_STANDARD.encode(origin)));
        let mut claims = match client {
            Client::Http { parts, .. } => Claims::from(&parts.headers),
            Client::Mqtt(_) | Client::WebSocket(_) => Claims::default(),
        };
        // A CSE also acts for its AEs and its descendants, so their IDs are checked after the authentication.
        let remote = claimed.as_ref().filter(|claimed| self.demands_proof && self.cse_of(claimed).is_some());
        let own = claimed.as_ref().filter(|_| remote.is_none());
        claims.from = own.map_or(Field::Absent, |entity| Field::Text(&entity.0));
        claims.authorization = basic.as_deref().map_or(claims.authorization, Field::Text);
        let mut credential = CredentialWatch::default();
        let (entity, source) = match client {
            Client::Http { binding, parts, peer } => {
                let entity = binding.requesting_entity(peer, &claims).await.map_err(not_authenticated)?;
                binding
                    .count_entity(parts, peer, &entity)
                    .map_err(|refusal| OneM2mResponse::over_rate(*refusal))?;
                if address.polling_channel().is_some() || parameters.head.timing.start.is_some() {
                    credential = binding.watch_credential(peer, &claims, &entity);
                }
                (entity, peer.address)
            }
            Client::Mqtt(connected) | Client::WebSocket(connected) => {
                let entity = Box::pin(self.connected_entity(connected, &claims)).await?;
                if let Client::WebSocket(_) = client {
                    let counted = self.forwarder.guard.count_entity(&self.scl, &entity);
                    counted.map_err(|refusal| OneM2mResponse::over_rate(*refusal))?;
                }
                (entity, connected.address)
            }
        };
        let tenant = TenantId::of(&self.scl, &entity);
        let entity = match remote.filter(|remote| **remote != entity) {
            Some(remote) => {
                Box::pin(self.check_delegation(&entity, remote)).await.map(|()| remote.clone())?
            }
            None => entity,
        };
        let is_claimed = claimed.is_some();
        let application =
            is_registration.then(|| self.new_application(&entity, is_claimed, parameters)).transpose()?;
        Ok(Originator {
            tenant,
            credential,
            id: id::originator(&self.scl, &entity.0),
            entity: if self.is_without_rights { Entity(self.scl.base.clone()) } else { entity },
            source: Some(source.ip()),
            application,
        })
    }

    /// Returns the entity of a request on a connection.
    async fn connected_entity(
        &self,
        client: &Connected,
        claims: &Claims<'_>,
    ) -> Result<Entity, OneM2mResponse> {
        let Some(entity) = &client.entity else {
            let peer =
                Peer { address: client.address, certificates: Vec::new(), secure: false, session: None };
            return identity::entity(&self.identity, &peer, claims).await.map_err(not_authenticated);
        };
        let is_own = [Field::Absent, Field::Text(&entity.0)].contains(&claims.from);
        if is_own && claims.authorization == Field::Absent {
            return Ok(entity.clone());
        }
        let why = format!(
            "X-M2M-Origin: this connection was authenticated as {}",
            id::originator(&self.scl, &entity.0)
        );
        Err(OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, why))
    }

    /// Returns the entity of a WebSocket and the watch on its credential. In open mode, the handshake need not name one.
    pub(super) async fn authenticate_handshake(
        &self,
        binding: &EdgeBinding,
        parts: &Parts,
        peer: &Peer,
        origin: &str,
    ) -> Result<(Option<Entity>, CredentialWatch), OneM2mResponse> {
        let origin = id::without_provider(&self.provider, origin);
        let claimed =
            id::entity(&self.scl, &self.names, origin).filter(|_| !["", "C", "S"].contains(&origin));
        if !self.demands_proof {
            return Ok((claimed, CredentialWatch::default()));
        }
        let mut claims = Claims::from(&parts.headers);
        claims.from = claimed.as_ref().map_or(Field::Absent, |entity| Field::Text(&entity.0));
        let entity = binding.requesting_entity(peer, &claims).await.map_err(not_authenticated)?;
        binding.count_entity(parts, peer, &entity).map_err(|refusal| OneM2mResponse::over_rate(*refusal))?;
        let credential = binding.watch_credential(peer, &claims, &entity);
        Ok((Some(entity), credential))
    }

    /// Returns the id of the application that an entity registers. `is_claimed` is true if the origin named the entity.
    fn new_application(
        &self,
        entity: &Entity,
        is_claimed: bool,
        parameters: &Parameters,
    ) -> Result<String, OneM2mResponse> {
        let origin = parameters.head.from.as_str();
        match self.scl.local_path(&entity.0).as_ref().map(Path::segments) {
            Some([]) => Ok(generate_id(origin)),
            // A client whose origin is `user:password` creates many applications and never learns their ids.
            _ if has_password(origin) && !self.demands_proof => Ok(generate_id(origin)),
            Some([collection, own]) if collection == "applications" => {
                // Legacy clients keep using their origin, whichever AE-ID they are assigned.
                let is_tolerated = parameters.is_old && !origin.contains(&id::ae_id(own));
                if is_claimed && id::ae_id(own) != *own && !is_tolerated {
                    let why = "X-M2M-Origin: an AE-ID must start with C or S, but not with Cetsi-, and contain only letters, digits and - . _";
                    return Err(OneM2mResponse::bad_request(why));
                }
                Ok(own.clone())
            }
            _ => Err(OneM2mResponse::refusal(
                Code::NO_PRIVILEGE,
                "X-M2M-Origin: an application must register itself, with its own AE-ID",
            )),
        }
    }
}

fn not_authenticated(refusal: Refusal) -> OneM2mResponse {
    match refusal.status {
        StatusCode::PermissionDenied | StatusCode::Forbidden | StatusCode::RequestingEntityMissing => {
            OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, refusal.info.replace("From: ", "X-M2M-Origin: "))
        }
        _ => refusal.into(),
    }
}

/// Returns true for an origin of the form `user:password`.
fn has_password(origin: &str) -> bool {
    origin.contains(':') && !origin.starts_with('/') && !origin.contains("://")
}

fn generate_id(origin: &str) -> String {
    format!("{}{:016x}", if origin == "S" { 'S' } else { 'C' }, banyan_client::number_for_name())
}
