//! The client for everything that uses the resource tree over HTTP: mIa, dIa, mId and oneM2M.

use std::collections::VecDeque;
use std::time::Duration;

use cluster_tests::sse::EventStream;
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::http::{Http, Request, Response};
use super::transport::Stream;
use super::{Endpoint, Failure, Reason, Target, Value, etsi, onem2m};
use crate::guards::columns::AccessMethod;

const JSON: &str = "application/json";

pub(super) struct Web {
    endpoint: Endpoint,
    /// `None` while a poll uses the connection.
    http: Option<Http>,
    events: Option<EventStream<Box<dyn Stream>>>,
    /// The open poll. It runs as a task, so that it stays open while the test does something else.
    poll: JoinSet<(Http, Result<Response, Failure>)>,
    poll_path: String,
    /// Polled values that the test has not consumed yet.
    polled: VecDeque<Vec<u8>>,
    pub(super) is_readable_by_page: bool,
}

impl Web {
    pub(super) fn new(endpoint: Endpoint) -> Web {
        Web {
            endpoint,
            http: None,
            events: None,
            poll: JoinSet::new(),
            poll_path: String::new(),
            polled: VecDeque::new(),
            is_readable_by_page: false,
        }
    }

    pub(super) async fn write(&mut self, target: &Target, value: &Value) -> Result<(), Failure> {
        let request = match self.endpoint.column.way {
            AccessMethod::Http => {
                Request::post(target.path() + "/contentInstances", JSON, etsi::instance(value))
            }
            AccessMethod::Readings => {
                let is_header =
                    value.media_type.len() < 4_096 && !value.media_type.contains(char::is_control);
                let media_type = if is_header { &value.media_type } else { "application/octet-stream" };
                Request::post(target.path() + "/readings", media_type, value.bytes.clone())
            }
            AccessMethod::InfluxWrite => {
                let line = format!("guard text={}", json!(String::from_utf8_lossy(&value.bytes)));
                Request::post(
                    format!("/api/v2/write?bucket={}/{}", target.owner_name(), target.name),
                    "text/plain",
                    line,
                )
            }
            way @ (AccessMethod::InfluxSelect | AccessMethod::InfluxShow) => {
                let statement = if way == AccessMethod::InfluxShow {
                    "SHOW+FIELD+KEYS"
                } else {
                    "SELECT+*+FROM+/./+LIMIT+1"
                };
                let path = format!("/query?db={}/{}&q={statement}", target.owner_name(), target.name);
                let document = etsi::parse(&self.send(&Request::get(path)).await?)?;
                let error = document["results"][0]["error"].as_str();
                return error.map_or(Ok(()), |error| Err(Failure::new(Reason::Other, error)));
            }
            AccessMethod::Deletion => {
                Request { method: "DELETE", ..Request::get(target.path() + "/readings?name=old") }
            }
            AccessMethod::Fleet => Request::get(format!("{}/readings?newest=1", target.owner)),
            AccessMethod::OneM2m | AccessMethod::Mcc => {
                Request::post(onem2m::address(target), "application/json;ty=4", onem2m::instance(value))
            }
            AccessMethod::Bootstrap => {
                // A connection can bootstrap only once.
                self.http().disconnect();
                Request::post("/m2m/bootstrap".to_owned(), JSON, "")
            }
            way => unreachable!("{way:?} does not write"),
        };
        self.send(&request).await.map(drop)
    }

    pub(super) async fn read(&mut self, target: &Target) -> Result<Vec<u8>, Failure> {
        match self.endpoint.column.way {
            AccessMethod::Readings => {
                let body =
                    self.send(&Request::get(target.path() + "/readings?since=2020-01-01&newest=20")).await?;
                etsi::parse(&body).map(|_| body)
            }
            AccessMethod::OneM2m | AccessMethod::Mcc => onem2m::content(&etsi::parse(
                &self.send(&Request::get(onem2m::address(target) + "/la")).await?,
            )?),
            _ => self.send(&Request::get(target.path() + "/contentInstances/latest/content")).await,
        }
    }

    pub(super) async fn call(&mut self, method: &'static str, path: &str, body: &str) -> Result<(), Failure> {
        self.send(&Request { method, ..Request::post(path.to_owned(), JSON, body) }).await.map(drop)
    }

    pub(super) async fn create(&mut self, parent: &str, number: u32, resource: &Json) -> Result<(), Failure> {
        let media_type = format!("{JSON};ty={number}");
        self.send(&Request::post(parent.to_owned(), &media_type, resource.to_string())).await.map(drop)
    }

    /// Creates a channel for the client, named after the container, and subscribes the channel to the container.
    pub(super) async fn create_channel(&mut self, target: &Target) -> Result<(), Failure> {
        let Endpoint { entity, host, .. } = &self.endpoint;
        let client = self.endpoint.name();
        let name = &target.name;
        let requests = if self.endpoint.column.is_onem2m() {
            let channel = json!({"m2m:pch": {"rn": channel_name(name)}});
            let subscription = json!({"m2m:sub": {"rn": client, "enc": {"net": [3]}, "nu": [client]}});
            [
                Request::post(format!("/cse-in/{client}"), "application/json;ty=15", channel.to_string()),
                Request::post(onem2m::address(target), "application/json;ty=23", subscription.to_string()),
            ]
        } else {
            let channels = format!("{entity}/notificationChannels");
            let contact = format!("http://{host}{channels}/{}/contact", channel_name(name));
            let channel =
                json!({"notificationChannel": {"id": channel_name(name), "channelType": "LONG_POLLING"}});
            let subscription = json!({"subscription": {"id": client, "contact": contact}});
            [
                Request::post(channels, JSON, channel.to_string()),
                Request::post(
                    target.path() + "/contentInstances/subscriptions",
                    JSON,
                    subscription.to_string(),
                ),
            ]
        };
        for request in requests {
            match self.send(&request).await {
                // An earlier attempt has already created the resource.
                Ok(_) | Err(Failure { reason: Reason::Conflict, .. }) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    pub(super) async fn subscribe(&mut self, target: &Target) -> Result<(), Failure> {
        let channel = channel_name(&target.name);
        self.poll_path = match self.endpoint.column.way {
            AccessMethod::LongPoll => format!("{}/notificationChannels/{channel}/poll", target.owner),
            AccessMethod::OneM2mPoll => format!("/cse-in/{}/{channel}/pcu", target.owner_name()),
            way => {
                let is_fleet = way == AccessMethod::FleetEvents;
                let path = if is_fleet {
                    format!("{}/readings", target.owner)
                } else {
                    target.path() + "/contentInstances"
                };
                let (events, is_readable) = self.http().events(path).await?;
                self.events = Some(events);
                self.is_readable_by_page = is_readable;
                return Ok(());
            }
        };
        self.start_poll();
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        while let Some(events) = &mut self.events {
            let event =
                events.next().await?.ok_or_else(|| Failure::new(Reason::Closed, "the stream ended"))?;
            let data = event.data.join("\n");
            return match event.name.as_deref() {
                // The first event has only an id.
                None if data.is_empty() => continue,
                None if self.endpoint.column.way == AccessMethod::FleetEvents => {
                    etsi::parse(data.as_bytes()).map(|row| row["value"].as_str().unwrap_or_default().into())
                }
                None => etsi::content_of_event(&data),
                Some("end") => Err(Failure::new(Reason::Closed, format!("event: end, {data}"))),
                Some(name) => Err(Failure::new(Reason::Other, format!("event: {name}, {data}"))),
            };
        }
        if !self.endpoint.column.is_poll() {
            return Err(self.http().closed().await);
        }
        loop {
            if self.poll.is_empty() {
                self.start_poll();
            }
            if let Some(value) = self.polled.pop_front() {
                return Ok(value);
            }
            match self.finish_poll().await {
                Err(Failure { reason: Reason::Throttled, .. }) => sleep(Duration::from_secs(1)).await,
                result => result?,
            }
        }
    }

    /// Waits for the response to the open poll. A poll that times out without a message is not a failure.
    pub(super) async fn finish_poll(&mut self) -> Result<(), Failure> {
        let task = self.poll.join_next().await.expect("a poll is open");
        let (http, result) = task.expect("a poll does not panic");
        self.http = Some(http);
        let response = match result {
            Err(Failure { reason: Reason::Idle, .. }) => return Ok(()),
            result => result?,
        };
        self.is_readable_by_page = response.is_readable_by_page;
        if self.endpoint.column.is_onem2m() {
            let request = etsi::parse(&response.body)?;
            let child = &request["m2m:rqp"]["pc"]["m2m:sgn"]["nev"]["rep"];
            // The subscriptions of other clients are new children of the container, too.
            if child.get("m2m:sub").is_none() {
                self.polled.push_back(onem2m::content(child)?);
            }
        } else {
            self.polled.extend(etsi::contents_of_notification(&response.body)?);
        }
        Ok(())
    }

    /// Starts a poll, and drops an open one.
    fn start_poll(&mut self) {
        let mut http = self.http.take().unwrap_or_else(|| Http::new(self.endpoint.clone()));
        let request = Request::get(self.poll_path.clone());
        self.poll = JoinSet::new();
        self.poll.spawn(async move {
            let result = http.send(&request).await;
            (http, result)
        });
    }

    async fn send(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        let response = self.http().send(request).await?;
        self.is_readable_by_page = response.is_readable_by_page;
        Ok(response.body)
    }

    fn http(&mut self) -> &mut Http {
        self.http.get_or_insert_with(|| Http::new(self.endpoint.clone()))
    }
}

/// In oneM2M, a channel and a container of one application cannot have the same name.
fn channel_name(container: &str) -> String {
    format!("{container}-channel")
}
