//! The MQTT clients of all edges over HTTP (docs/live-clients.md).

use super::{DevicesApi, Failure, Outcome, bad, query::Query, unknown, with_type};
use banyan_client::internal::live::{LiveClients, LiveError, PageRequest};
use banyan_model::{Refusal, StatusCode};
use banyan_proto::v1::ClientSelector;
use http::Method;
use serde::Serialize;
use std::time::Duration;

impl DevicesApi {
    pub(super) async fn mqtt(&self, method: &Method, name: &str, mut query: Query) -> Outcome {
        let open = LiveClients::open(&self.client);
        match (method.as_str(), name) {
            ("GET" | "HEAD", "clients") => {
                let request = page_request(query)?;
                document(&open.await?.clients(&request).await?)
            }
            ("GET" | "HEAD", "sessions") => {
                let request = page_request(query)?;
                document(&open.await?.sessions(&request).await?)
            }
            ("GET" | "HEAD", "shared-subscriptions") => {
                let after = query.text("after")?;
                let limit = number(&mut query, "limit", 100, 1_000)?;
                query.finish()?;
                document(&open.await?.groups(after.as_deref(), limit).await?)
            }
            ("POST", "disconnect") => {
                let selector = selector(&mut query)?;
                let deletes_session = query.flag("delete-session")?;
                query.finish()?;
                document(&open.await?.disconnect(selector, deletes_session).await?)
            }
            ("POST", "trace") => {
                let selector = selector(&mut query)?;
                let duration = Duration::from_secs(number(&mut query, "seconds", 10, 60)?.into());
                let limit = number(&mut query, "limit", 100, 1_000)?;
                query.finish()?;
                let (mut trace, mut all) = open.await?.trace(selector, duration, limit as usize).await?;
                while let Some(batch) = trace.next().await {
                    all.append(batch);
                }
                document(&all)
            }
            _ => Err(unknown(method, &["mqtt", name])),
        }
    }
}

fn page_request(mut query: Query) -> Result<PageRequest, Failure> {
    let request = PageRequest {
        selector: selector(&mut query)?,
        after: query.text("after")?,
        limit: number(&mut query, "limit", 100, 1_000)?,
        with_details: query.flag("details")?,
    };
    query.finish().map(|()| request)
}

fn selector(query: &mut Query) -> Result<ClientSelector, Failure> {
    // An empty value, which typically comes from an unset variable, would select every client.
    let not_empty = |text: &str| if text.is_empty() { Err("must not be empty") } else { Ok(text.to_owned()) };
    let mut text = |name| query.one(name, not_empty).map(Option::unwrap_or_default);
    Ok(ClientSelector { client_id: text("client-id")?, device: text("device")?, session: text("session")? })
}

fn number(query: &mut Query, name: &str, default: u32, max: u32) -> Result<u32, Failure> {
    let number = query.one(name, str::parse::<u32>)?.unwrap_or(default);
    if (1..=max).contains(&number) {
        Ok(number)
    } else {
        Err(bad(format!("{name}: must be from 1 to {max}")))
    }
}

fn document(result: &impl Serialize) -> Outcome {
    let text = serde_json::to_string(result).expect("the rows have only strings and numbers");
    Ok(with_type("application/json", text + "\n"))
}

impl From<LiveError> for Failure {
    fn from(error: LiveError) -> Failure {
        let (status, why) = match error {
            LiveError::Invalid(why) => (StatusCode::BadRequest, why),
            LiveError::NotFound(why) => (StatusCode::NotFound, why),
            LiveError::Ambiguous(why) => (StatusCode::Conflict, why),
            LiveError::Unavailable(why) => (StatusCode::ServiceUnavailable, why),
            LiveError::Request(error) => return error.into(),
        };
        Refusal::new(status, why).into()
    }
}
