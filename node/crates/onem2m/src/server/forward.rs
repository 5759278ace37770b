//! Forwards the requests for resources at other CSEs (docs/decisions/0105). Nothing is written to the log,
//! and the hosting CSE checks the permissions.

use super::{
    Call, Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
    head::Head,
    mcc::MccRequest,
    originator::Client,
    parameters::{Operation, Parameters, ResponseType},
    timing,
};
use banyan_model::onem2m::{copies, remote, types::number};
use bytes::Bytes;
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// Maximum time for which a request waits for another CSE.
const TIMEOUT_MAX: Duration = Duration::from_secs(120);

impl Cse {
    /// Like [`Cse::admit`], for a target at another CSE.
    pub(super) async fn admit_forwarded(
        self: &Arc<Cse>,
        head: Head,
        client: Client<'_>,
    ) -> Result<(Call, Address), OneM2mResponse> {
        if head.operation == Operation::Create && matches!(head.number, Some(number::AE | number::REMOTE_CSE))
        {
            return Err(OneM2mResponse::bad_request(
                "ty: a registration is not forwarded; send it to the other CSE",
            ));
        }
        if head.request_id.as_ref().is_some_and(|id| id.starts_with(&self.forwarded_prefix())) {
            let why = "forwarding loop detected: the CSE that lists the target's CSE in dcse has sent the request back";
            return Err(OneM2mResponse::refusal(Code::NOT_FOUND, why));
        }
        let mut parameters = Box::new(Parameters::forwarded(head)?);
        let originator = self.originator(client, &parameters, &Address::default()).await?;
        self.check_feature()?;
        parameters.head.from.clone_from(&originator.id);
        Ok((Call { cse: Arc::clone(self), parameters, originator, body: Bytes::new() }, Address::default()))
    }

    /// Returns the start of the request identifier of a request that takes several hops. Other CSEs drop the Via header.
    fn forwarded_prefix(&self) -> String {
        format!("{}.forwarded.", self.names.id)
    }
}

impl Call {
    /// Sends the client's request to an address at another CSE, and returns that CSE's response.
    pub(super) async fn forward(&self, to: &str) -> Result<OneM2mResponse, OneM2mResponse> {
        let head = &self.parameters.head;
        let cse = remote::cse_of(self.cse.short_id(to));
        let hop = self.cse.next_hop(cse).await?;
        let from = self.remote_originator();
        let mut request = MccRequest::new(head.operation, to, &from);
        // This CSE needs the response even if the client wants none.
        let query = head.query.split('&').filter(|field| *field != "rt=5").collect::<Vec<_>>().join("&");
        request.query = &query;
        request.number = head.number;
        request.body = self.body.clone();
        request.release = head.release.as_deref().unwrap_or("2a");
        let is_blocking = self.parameters.response_type == ResponseType::Blocking;
        let delay = if is_blocking { head.timing.blocking_delay()? } else { Duration::ZERO };
        let time_left = head.timing.time_left();
        request.limit = time_left.unwrap_or(request.limit + delay).min(TIMEOUT_MAX);
        if let Some(id) = &head.request_id {
            request.request_id.clone_from(id);
        }
        if hop.id != cse {
            request.request_id.insert_str(0, &self.cse.forwarded_prefix());
        }
        let headers = [
            ("x-m2m-ret", time_left.map(|left| left.as_millis().to_string())),
            ("x-m2m-oet", head.timing.start.map(|start| timing::until(start).as_millis().to_string())),
            ("x-m2m-rst", head.timing.result_expiry.map(timing::format)),
            ("x-m2m-ec", head.timing.category.map(|category| category.to_string())),
            ("x-m2m-gid", head.group_request.clone()),
            ("x-m2m-nm", head.name.clone()),
            (
                "x-m2m-rtu",
                Some(head.result_targets.join("&"))
                    .filter(|targets| !targets.is_empty() || head.has_empty_targets),
            ),
            ("x-m2m-vsi", head.vendor.clone()),
        ];
        request.headers.extend(headers.into_iter().filter_map(|(name, value)| Some((name, value?))));
        let response = self.cse.exchange_with(&hop, request).await?;
        // The hosting CSE keeps the result of a non-blocking request.
        if response.code.number < Code::OK.number
            && let Some(result) = response.json()["m2m:uri"].as_str().filter(|uri| !uri.starts_with('/'))
        {
            return Ok(OneM2mResponse::new(response.code, json!({ "m2m:uri": format!("/{cse}/{result}") })));
        }
        response.relay()
    }

    /// Retrieves the original of an announced resource (`rcn` 7).
    pub(super) async fn original(&self, address: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        self.reject_non_blocking()?;
        let copy = self.view(self.read(address).await)?;
        self.check_conditions(&copy)?;
        let original = copy.text(copies::ORIGINAL).ok_or_else(|| {
            OneM2mResponse::bad_request("rcn: 7 applies only to a resource that another CSE has announced")
        })?;
        let from = self.remote_originator();
        let mut request = MccRequest::new(Operation::Retrieve, original, &from);
        request.release = self.parameters.head.release.as_deref().unwrap_or("2a");
        self.cse.exchange(request).await?.relay()
    }

    /// Returns the ID by which other CSEs know the originator.
    pub(super) fn remote_originator(&self) -> String {
        match self.originator.id.as_str() {
            id if id.starts_with('/') => id.to_owned(),
            id if id.starts_with('S') => format!("/{id}"),
            id => format!("/{}/{id}", self.cse.names.id),
        }
    }
}
