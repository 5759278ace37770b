//! The registration of other CSEs, and the originators for which a CSE may act (docs/decisions/0105).

use super::{
    Call, Cse,
    address::{Address, is_other_cse},
    answer::{Code, OneM2mResponse},
    mcc,
};
use banyan_model::{
    Entity, Method, Path, Representation, Value,
    onem2m::{address, extra, id, remote},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

/// Maximum number of IDs in `dcse`.
const DESCENDANTS_MAX: usize = 1_000;
/// Number of descendants that are checked and indexed concurrently.
const CONCURRENT_CHECKS_MAX: usize = 16;

impl Cse {
    /// Returns the ID of the other CSE that an entity is, or whose AE it is.
    pub(super) fn cse_of(&self, entity: &Entity) -> Option<String> {
        match self.scl.local_path(&entity.0).as_ref().map(Path::segments) {
            Some([collection, cse, ..]) if collection == "scls" => Some(cse.clone()),
            _ => None,
        }
    }

    /// Checks that `sender`, which is authenticated, is the CSE of an originator or the next hop to that CSE.
    pub(super) async fn check_delegation(
        &self,
        sender: &Entity,
        originator: &Entity,
    ) -> Result<(), OneM2mResponse> {
        let cse = self.cse_of(originator).unwrap_or_default();
        if let Some(own) = self.cse_of(sender).filter(|own| remote::entity(&self.scl, own) == *sender) {
            if own == cse {
                return Ok(());
            }
            // The setting may have changed since the registration.
            match self.next_hop(&cse).await {
                Ok(hop) if hop.id == own && self.may_list(&own, &cse) => return Ok(()),
                Err(error) if error.code != Code::NOT_FOUND => return Err(error),
                _ => {}
            }
        }
        let why = format!(
            "X-M2M-Origin: the credential belongs to {}; a CSE may act only for itself, its AEs and the CSEs in its dcse",
            id::originator(&self.scl, &sender.0)
        );
        Err(OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, why))
    }

    fn may_list(&self, cse: &str, descendant: &str) -> bool {
        !self.demands_own_descendants
            || descendant.strip_prefix(cse).is_some_and(|rest| rest.starts_with('.'))
    }

    /// Returns true if another CSE can have this ID, which has no slash.
    pub(super) fn is_cse_id(&self, cse: &str) -> bool {
        id::is_name(cse) && is_other_cse(&self.names, cse) && address::id_of("scls", cse) == cse
    }

    /// Checks the points of access and the descendants of a CSE, and indexes the new descendants.
    async fn check_routes(&self, cse: &str, registration: &Representation) -> Result<(), OneM2mResponse> {
        if let Some(why) = extra::texts(registration, "poa")
            .iter()
            .find_map(|url| self.contacts.never_calls(&mcc::split_credentials(url).0))
        {
            return Err(OneM2mResponse::bad_request(format!("poa: {why}")));
        }
        let listed = mcc::descendants(registration);
        if listed.len() > DESCENDANTS_MAX {
            return Err(OneM2mResponse::bad_request(format!(
                "dcse: has more than {DESCENDANTS_MAX} entries"
            )));
        }
        let known = self.registration(cse).await?.as_ref().map(mcc::descendants).unwrap_or_default();
        let added: Vec<String> =
            listed.into_iter().filter(|descendant| !known.contains(descendant)).collect();
        let additions =
            stream::iter(added).map(|descendant| async move { self.add_descendant(cse, &descendant).await });
        additions.buffered(CONCURRENT_CHECKS_MAX).try_collect().await
    }

    async fn add_descendant(&self, cse: &str, listed: &str) -> Result<(), OneM2mResponse> {
        let descendant = self.short_id(listed);
        if !self.is_cse_id(descendant) || descendant == cse {
            return Err(OneM2mResponse::bad_request(format!(
                "dcse: {listed} is not the ID of another CSE, such as /id-asn"
            )));
        }
        if !self.may_list(cse, descendant) {
            let why = format!("dcse: {listed} must start with /{cse}. unless onem2m.any_descendants is set");
            return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
        }
        let is_taken = match self.next_hop(descendant).await {
            Ok(hop) => hop.id != cse,
            Err(error) if error.code == Code::NOT_FOUND => self.registration(descendant).await?.is_some(),
            Err(error) => return Err(error),
        };
        if is_taken {
            let why = format!("dcse: {listed} is registered here or below another CSE; deregister it first");
            return Err(OneM2mResponse::refusal(Code::CONFLICT, why));
        }
        let deadline = Instant::now() + self.forwarder.timeout;
        let entry = self.forwarder.client.enter_link(&mcc::descendant_link(descendant), cse, deadline).await;
        entry.map_err(|error| error.response().into())
    }
}

impl Call {
    /// Completes a new remoteCSE, which only that CSE or the administrator may create.
    pub(super) async fn register_cse(&self, registration: &mut Representation) -> Result<(), OneM2mResponse> {
        let named = registration.text("csi").map(|csi| self.cse.short_id(csi));
        let cse = self.acting_cse("csi", named)?;
        if registration
            .text("cb")
            .is_some_and(|base| base.starts_with('/') && remote::cse_of(self.cse.short_id(base)) != cse)
        {
            return Err(OneM2mResponse::bad_request(format!(
                "cb: must be the address of the CSEBase of /{cse}, such as /{cse}/cse-mn"
            )));
        }
        registration
            .attributes
            .retain(|(name, value)| *name != extra::NAME || *value != Value::Text(cse.clone()));
        if self.is_name_restricted() && registration.get(extra::NAME).is_some() {
            let why = format!("rn: must be {cse} or omitted, because onem2m.own_names is set");
            return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
        }
        self.cse.check_routes(&cse, registration).await?;
        // ETSI M2M requires a link and a management protocol.
        for (name, value) in
            [("link", remote::uri(&cse)), ("mgmtProtocolType", "OMA_DM".to_owned()), ("sclId", cse)]
        {
            registration.set(name, Value::Text(value));
        }
        Ok(())
    }

    /// Checks the changes to a remoteCSE.
    pub(super) async fn update_registration(
        &self,
        address: &Address,
        changes: &Representation,
    ) -> Result<(), OneM2mResponse> {
        let location = self.authorize(Method::Update, address, changes).await?;
        match location.path.segments() {
            [collection, cse] if collection == "scls" => self.cse.check_routes(cse, changes).await,
            _ => Err(OneM2mResponse::bad_request("m2m:csr: the addressed resource is not a remoteCSE")),
        }
    }

    /// Returns the ID of the CSE that creates its registration or a copy. `named` is the ID in the attribute, which must be
    /// the originator's. The administrator may name any CSE.
    pub(super) fn acting_cse(&self, attribute: &str, named: Option<&str>) -> Result<String, OneM2mResponse> {
        let own = self.originator.id.strip_prefix('/').filter(|own| !own.contains('/'));
        let cse = match (own, named) {
            (Some(own), Some(named)) if own != named => {
                let why = format!("{attribute}: must name the originator's CSE, /{own}");
                return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
            }
            (Some(own), _) => own,
            (None, Some(named)) if self.originator.id == id::ADMINISTRATOR => named,
            (None, _) => {
                let why = "X-M2M-Origin: only a CSE creates a resource of this type; send its CSE-ID, such as /id-mn";
                return Err(OneM2mResponse::refusal(Code::NOT_ALLOWED, why));
            }
        };
        if !self.cse.is_cse_id(cse) {
            let why = format!(
                "{attribute}: /{cse} is not the ID of another CSE of this provider, and must not start with S"
            );
            return Err(OneM2mResponse::bad_request(why));
        }
        Ok(cse.to_owned())
    }
}
