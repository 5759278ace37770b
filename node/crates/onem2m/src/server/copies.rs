//! The copies that other CSEs announce here, and the policies at other CSEs that govern them (docs/decisions/0105).

use super::{
    Call, Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
    mcc::MccRequest,
    parameters::Operation,
};
use banyan_edge_core::outbound::Delivery;
use banyan_model::{
    Body, Refusal, Representation, ResourceType, ResponsePrimitive, StatusCode, Value,
    onem2m::{copies, extra, remote, types::number},
    value::NamedReference,
};
use banyan_proto::{convert, v1::DeliveryJob};
use http::StatusCode as HttpStatus;
use std::time::Duration;
use tracing::warn;

/// The type number of CSEBaseAnnc.
pub(super) const CSE_BASE_COPY: u32 = number::ANNOUNCED + number::CSE_BASE;

impl Call {
    /// Checks that a new copy comes from the CSE of its original, and makes that CSE its owner.
    pub(super) async fn accept_copy(
        &self,
        number: u32,
        copy: &mut Representation,
    ) -> Result<(), OneM2mResponse> {
        let original = copy.text(copies::ORIGINAL).and_then(|original| self.cse.remote_address(original));
        let original = original.ok_or_else(|| {
            OneM2mResponse::bad_request(
                "lnk: must be an address at another CSE of this provider, such as /id-mn/cnt42",
            )
        })?;
        let cse = self.acting_cse(copies::ORIGINAL, Some(remote::cse_of(&original)))?;
        if copy.resource_type != ResourceType::ContentInstance {
            copy.set(extra::OWNER, Value::Text(remote::entity(&self.cse.scl, &cse).0));
        }
        if number != CSE_BASE_COPY {
            return Ok(());
        }
        self.reject_non_blocking()?;
        self.cse.next_hop(&cse).await.map_err(|error| match error.code {
            Code::NOT_FOUND => error.with_code(Code::NO_PRIVILEGE),
            _ => error,
        })?;
        let own_name = format!("{cse}Annc");
        let is_own = |name: &str| name == own_name || name.starts_with(&format!("{}_", self.cse.provider));
        match copy.text(extra::NAME) {
            None => copy.set(extra::NAME, Value::Text(own_name)),
            Some(name) if self.is_name_restricted() && !is_own(name) => {
                let why = format!(
                    "rn: must be {own_name}, start with {}_ or be omitted, because onem2m.own_names is set",
                    self.cse.provider
                );
                return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
            }
            Some(_) => {}
        }
        // A CSE has one such copy. No name of a oneM2M resource starts with an underscore.
        copy.set("id", Value::Text(format!("_cse-{cse}")));
        Ok(())
    }

    /// Adds the CSE of the original to the policies of a copy, because that CSE keeps the copy up to date.
    pub(super) async fn keep_access_to_copy(
        &self,
        address: &Address,
        copy: &mut Representation,
    ) -> Result<(), OneM2mResponse> {
        let policies @ [_, ..] = extra::references(copy, extra::POLICIES) else { return Ok(()) };
        let stored = match copy.get(copies::ORIGINAL) {
            Some(_) => None,
            None => Some(self.locate(address).await?.view),
        };
        let original = stored.as_ref().unwrap_or(copy).text(copies::ORIGINAL);
        let original = original.ok_or_else(|| {
            OneM2mResponse::bad_request("acpi: the addressed resource is not the copy of a CSE")
        })?;
        let own = NamedReference {
            id: String::new(),
            uri: remote::uri(remote::cse_of(self.cse.short_id(original))),
        };
        let policies = policies.iter().cloned().chain([own]).collect();
        copy.set(extra::POLICIES, Value::References(policies));
        Ok(())
    }
}

impl Cse {
    /// Retrieves a policy from another CSE for a node, which caches it like the accessRight of another SCL.
    pub(super) async fn fetch_policy(&self, job: &DeliveryJob, limit: Duration) -> Delivery {
        let response =
            match self.remote_policy(remote::address(&job.contact).unwrap_or_default(), limit).await {
                Ok(policy) => ResponsePrimitive {
                    body: Body::Representation(policy),
                    ..ResponsePrimitive::status(StatusCode::Ok)
                },
                Err(error) => error.into(),
            };
        let mut delivery = Delivery::answered(job.job, HttpStatus::OK);
        delivery.result.response = Some(convert::response_to_bytes(&response));
        delivery
    }

    async fn remote_policy(&self, address: &str, limit: Duration) -> Result<Representation, Refusal> {
        // With this status, the node grants nothing, but keeps the subscriptions that the policy governs.
        let unavailable = |why: String| Refusal::new(StatusCode::BadGateway, why);
        let from = format!("/{}", self.names.id);
        let mut request = MccRequest::new(Operation::Retrieve, address, &from);
        request.limit = limit;
        let response =
            self.exchange(request).await.map_err(|error| unavailable(error.reason().to_owned()))?;
        match response.code {
            Code::OK => {}
            Code::NOT_FOUND => return Err(Refusal::new(StatusCode::NotFound, response.reason())),
            _ => return Err(unavailable(response.reason())),
        }
        let policy = self.dialect(false).remote_policy(remote::cse_of(address), &response.body);
        let mut policy = policy.map_err(|error| {
            warn!(
                address,
                why = error.info,
                "the policy of another CSE cannot be evaluated, and grants nothing"
            );
            unavailable(error.info)
        })?;
        self.dialect(false).localize_rules(&self.provider, &mut policy);
        Ok(policy)
    }
}
