//! First step of reading a request: its target, requestingEntity and method, and the client's rate limits.

use super::{Binding, refused};
use crate::{
    Handler,
    identity::{self, Identity},
    intake,
    request::{
        claims::Claims,
        readings::container_of,
        stored::remote_path,
        target::{self, Address, Destination, Target},
        via,
    },
    response::ResponseContext,
    tap::RequestTap,
};
use banyan_model::{
    Entity, Method, Path, Refusal, ResponsePrimitive, StatusCode, Uri, entity::normal_authority, partial,
    tables,
};
use banyan_net::{ConnectionSlot, Peer, TenantId, Unmetered};
use http::{Version, request::Parts, uri::Authority};

/// Head of a request that has passed the rate limits.
pub(super) struct RequestHead {
    /// The method. For a POST it is determined later from the body.
    pub(super) method: Method,
    pub(super) destination: Destination,
    pub(super) requesting_entity: Entity,
    /// The SCLs that forwarded the request.
    pub(super) via: Vec<String>,
    /// The URI at which the client reached this SCL.
    pub(super) reached_at: Option<String>,
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Reads the head and counts the request.
    pub(super) async fn read_head(
        &self,
        head: &Parts,
        claims: &Claims<'_>,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> Result<RequestHead, Box<ResponsePrimitive>> {
        let scl = &self.config.scl;
        if is_metered(head) {
            self.count_source(peer).inspect_err(|_| context.is_over_rate = true)?;
        }
        let target = target::read(scl, address(head, peer), claims).map_err(refused)?;
        let target = self.with_port(target, &head.headers).await;
        let target = self.with_registered_target(target, head.uri.query().unwrap_or_default(), claims).await;
        let reached_at = self.reached_at(&target, peer);
        let Target { authority, destination, .. } = target;
        context.is_secure |= self.is_public_by_tls(authority.as_deref());
        context.authority = authority;
        let is_upload = || {
            head.method == http::Method::POST
                && match &destination {
                    Destination::Local(path) => container_of(path).is_some(),
                    Destination::Remote(uri) => container_of(&remote_path(uri)).is_some(),
                }
        };
        intake::framing(&head.headers, is_upload).map_err(refused)?;
        let requesting_entity = self.requesting_entity(peer, claims).await.map_err(refused)?;
        // From here on, a 401 means that the entity lacks a permission.
        context.challenge = None;
        context.tenant = self.tenant(peer, &requesting_entity);
        self.count_entity(head, peer, &requesting_entity).inspect_err(|_| context.is_over_rate = true)?;
        let method = method_of(&head.method)?;
        if method == Method::Delete
            && head.uri.path().ends_with('/')
            && matches!(&destination, Destination::Local(path) if is_list(path))
        {
            let info =
                "targetID: the list entry name is empty; omit the trailing slash to delete the whole list";
            return Err(refused(Refusal::new(StatusCode::BadRequest, info)));
        }
        let via = via::without_loop(scl, claims).map_err(refused)?;
        Ok(RequestHead { method, destination, requesting_entity, via, reached_at })
    }

    /// Counts a request against the rate limit of its source. Other protocols on the same port call this method,
    /// `count_entity` and `requesting_entity`, so that their requests share the limits.
    ///
    /// # Errors
    /// The limit is exceeded; the response specifies how long to wait.
    pub fn count_source(&self, peer: &Peer) -> Result<(), Box<ResponsePrimitive>> {
        self.rates.by_source(peer, &self.refused)
    }

    /// Counts a request against the rate limits of its entity, counts the connection toward its tenant's share, and
    /// records the entity for the console.
    ///
    /// # Errors
    /// A limit is exceeded; the response specifies how long to wait.
    pub fn count_entity(
        &self,
        head: &Parts,
        peer: &Peer,
        entity: &Entity,
    ) -> Result<(), Box<ResponsePrimitive>> {
        if let Some(tap) = head.extensions.get::<RequestTap>() {
            tap.entity(entity);
        }
        ConnectionSlot::current().claim(|| self.tenant(peer, entity));
        if !is_metered(head) {
            return Ok(());
        }
        self.rates.by_entity(&self.config.scl, || self.identity.payer(peer, entity), &self.refused)
    }

    pub(super) fn tenant(&self, peer: &Peer, entity: &Entity) -> TenantId {
        TenantId::of(&self.config.scl, &self.identity.payer(peer, entity))
    }

    /// Authenticates the client and returns its requestingEntity.
    ///
    /// # Errors
    /// The errors of [`Identity::requester`].
    pub async fn requesting_entity(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Entity, Refusal> {
        let entity = identity::entity(&*self.identity, peer, claims).await?;
        Ok(self.with_registered_entity(entity, claims).await)
    }

    /// Returns the URI at which the client reached this SCL, for use in addresses given to others. The configured URI
    /// takes precedence over an authority that only the client claims, and has the correct scheme when a proxy in front
    /// of the edge terminates TLS.
    fn reached_at(&self, target: &Target, peer: &Peer) -> Option<String> {
        let public = self.config.public_uri.as_deref();
        let used = target.authority.as_deref().filter(|_| target.ours);
        let own_uri = public.filter(|uri| {
            let same = |used: &str| uri.rsplit('/').next().is_some_and(|own| own.eq_ignore_ascii_case(used));
            self.config.scl.authorities.is_empty() || used.is_none_or(same)
        });
        own_uri.map(str::to_owned).or_else(|| {
            let scheme = if peer.secure { "https" } else { "http" };
            used.map(|authority| [scheme, "://", authority].concat())
        })
    }

    /// True if the public URI is this authority with `https`. TLS is then terminated by the edge or by a proxy in front
    /// of it.
    fn is_public_by_tls(&self, used: Option<&str>) -> bool {
        let public = self.config.public_uri.as_deref().and_then(Uri::parse);
        let normal = |authority| normal_authority("https", authority);
        public
            .filter(|public| public.scheme == "https")
            .zip(used)
            .is_some_and(|(public, used)| normal(public.authority) == normal(used))
    }
}

fn is_metered(head: &Parts) -> bool {
    head.extensions.get::<Unmetered>().is_none()
}

fn address<'a>(head: &'a Parts, peer: &Peer) -> Address<'a> {
    Address {
        scheme: head.uri.scheme_str().unwrap_or(if peer.secure { "https" } else { "http" }),
        authority: head.uri.authority().map(Authority::as_str),
        is_host_optional: head.version < Version::HTTP_11,
        path: head.uri.path(),
        query: head.uri.query().unwrap_or_default(),
    }
}

/// Returns the method for an HTTP verb. For a POST it is determined later from the body.
pub(super) fn method_of(verb: &http::Method) -> Result<Method, Box<ResponsePrimitive>> {
    match *verb {
        // hyper omits the body of a response to HEAD.
        http::Method::GET | http::Method::HEAD => Ok(Method::Retrieve),
        http::Method::POST => Ok(Method::Create),
        http::Method::PUT => Ok(Method::Update),
        http::Method::DELETE => Ok(Method::Delete),
        _ => {
            let mut refusal = Refusal::new(
                StatusCode::MethodNotAllowed,
                "method: not supported; use GET, HEAD, POST, PUT or DELETE",
            );
            refusal.allow = vec![Method::Retrieve, Method::Create, Method::Update, Method::Delete];
            Err(refused(refusal))
        }
    }
}

/// True if a path may end with the name of an entry in a list attribute.
fn is_list(target: &Path) -> bool {
    let mut attributes = tables::TYPES.iter().flat_map(|of| of.attributes);
    let name = target.name().unwrap_or_default();
    attributes.any(|attribute| attribute.field.name == name && partial::entry(&attribute.field).is_some())
}
