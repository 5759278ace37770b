//! The gateway's presence at the NSCL: an m2mPoc with a lease, and the channel that it may refer to
//! (docs/standard/procedures.md 2.2, 15.1).

use super::{MissingResponse, Nscl, is_done, never_expire, outcome, revise, text};
use crate::gateway::{Reach, registration::Outcome};
use banyan_model::{Body, Method, Representation, ResourceType, StatusCode, Timestamp, Value, value::Struct};

const CHANNEL: &str = "mid";
/// The m2mPoc that has the lease.
const POC: &str = "mid";
/// A permanent m2mPoc that is always OFFLINE. Without any m2mPoc, the NSCL would send its stored requests to the `link`
/// when the lease has ended, instead of keeping them.
const OFFLINE_POC: &str = "offline";

impl Nscl {
    /// Tells the NSCL how to reach this SCL until the uptime `expires`.
    pub(super) async fn reach(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let contact = match &self.config.reach {
            Reach::Poc(address) => address.clone(),
            Reach::Polling => match self.channel().await? {
                Ok(contact) => contact,
                Err(outcome) => return Ok(outcome),
            },
        };
        let mut poc = new_poc(&contact, "ONLINE");
        poc.set("expirationTime", Value::Datetime(self.clock.nscl_time_at(expires)));
        let reached = self.put_poc(POC, poc).await?;
        if reached == Outcome::Done(None)
            && !is_done(&self.ask(Method::Retrieve, &self.poc(OFFLINE_POC), Body::None).await?)
        {
            let mut poc = new_poc(&self.own_link(), "OFFLINE");
            never_expire(&mut poc);
            // A rejection is logged and retried at the next refresh. The NSCL may allow only one m2mPoc.
            self.put_poc(OFFLINE_POC, poc).await?;
        }
        Ok(reached)
    }

    /// Marks the gateway as offline.
    pub(super) async fn go_offline(&self) -> Result<Outcome, MissingResponse> {
        let current = self.ask(Method::Retrieve, &self.poc(POC), Body::None).await?;
        Ok(match revise(&current, |poc| poc.set("onlineStatus", text("OFFLINE"))) {
            Some((body, _)) => outcome(&self.ask(Method::Update, &self.poc(POC), body).await?),
            None if current.status == StatusCode::NotFound => Outcome::Done(None),
            None => outcome(&current),
        })
    }

    async fn put_poc(&self, id: &str, mut poc: Representation) -> Result<Outcome, MissingResponse> {
        let response = self.ask(Method::Update, &self.poc(id), Body::Representation(poc.clone())).await?;
        if response.status != StatusCode::NotFound {
            return Ok(outcome(&response));
        }
        poc.set("id", text(id));
        Ok(outcome(&self.ask(Method::Create, &self.pocs(), Body::Representation(poc)).await?))
    }

    /// Returns the contactURI of the channel; creates the channel if it does not exist.
    async fn channel(&self) -> Result<Result<String, Outcome>, MissingResponse> {
        let channels = format!("{}/communicationChannels", self.own_scl());
        let mut response = self.ask(Method::Retrieve, &format!("{channels}/{CHANNEL}"), Body::None).await?;
        if response.status == StatusCode::NotFound {
            let mut channel = Representation::new(ResourceType::CommunicationChannel);
            channel.set("id", text(CHANNEL));
            channel.set("channelType", text("LONG_POLLING"));
            response = self.ask(Method::Create, &channels, Body::Representation(channel)).await?;
        }
        let Body::Representation(channel) = &response.body else { return Ok(Err(outcome(&response))) };
        let poll = match channel.get("channelData") {
            Some(Value::Struct(data)) => data.text("longPollingURI"),
            _ => None,
        };
        let (Some(contact), Some(poll)) = (channel.text("contactURI"), poll) else {
            tracing::warn!("the NSCL created a channel that cannot be polled");
            return Ok(Err(Outcome::Failed));
        };
        let poll = self.at_nscl(poll);
        self.poll_at.send_if_modified(|known| {
            let is_new = known.as_deref() != Some(&poll);
            *known = Some(poll);
            is_new
        });
        Ok(Ok(contact.to_owned()))
    }

    pub(super) fn pocs(&self) -> String {
        format!("{}/m2mPocs", self.own_scl())
    }

    fn poc(&self, id: &str) -> String {
        format!("{}/{id}", self.pocs())
    }
}

fn new_poc(contact: &str, status: &str) -> Representation {
    let mut poc = Representation::new(ResourceType::M2mPoc);
    let contact = Struct { name: "ContactInfo", fields: vec![("contactURI", text(contact))] };
    poc.set("contactInfo", Value::Struct(contact));
    poc.set("onlineStatus", text(status));
    poc
}
