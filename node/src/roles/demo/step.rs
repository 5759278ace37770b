//! One step of the demo: a request, the expected response, and the printing of both.

use super::{DemoError, listener::Listener, print::Printer};
use banyan_http::{Client, ClientConfig, SendError};
use bytes::Bytes;
use http::{HeaderMap, Method, Response, Uri, header};
use std::{mem, time::Duration};
use tokio::time::{Instant, sleep, timeout_at};

pub(super) const XML: &str = "application/xml";
pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain";

/// Timeout for a response, which is longer than the edge's own timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before a request is retried.
const PAUSE: Duration = Duration::from_millis(100);

/// A request of one of the parties.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: Method,
    /// The requestingEntity.
    pub(super) from: String,
    pub(super) path: String,
    /// Media type of the body. Without a body the response is requested as XML.
    pub(super) content_type: Option<&'static str>,
    pub(super) body: String,
}

impl Request {
    /// CREATE.
    pub(super) fn post(from: &str, path: &str, content_type: &'static str, body: String) -> Request {
        let from = from.to_owned();
        let path = path.to_owned();
        Request { method: Method::POST, from, path, content_type: Some(content_type), body }
    }

    /// UPDATE.
    pub(super) fn put(from: &str, path: &str, content_type: &'static str, body: String) -> Request {
        Request { method: Method::PUT, ..Request::post(from, path, content_type, body) }
    }

    /// RETRIEVE.
    pub(super) fn get(from: &str, path: &str) -> Request {
        let from = from.to_owned();
        let path = path.to_owned();
        Request { method: Method::GET, from, path, content_type: None, body: String::new() }
    }

    /// DELETE.
    pub(super) fn delete(from: &str, path: &str) -> Request {
        Request { method: Method::DELETE, ..Request::get(from, path) }
    }
}

/// A response as received.
#[derive(Clone, Debug)]
pub(super) struct ReceivedResponse {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl ReceivedResponse {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends the requests of all parties to one SCL and prints them.
pub(super) struct StepRunner {
    client: Client,
    /// `http://host:port`.
    origin: String,
    /// `/m2m`.
    base: String,
    printer: Printer,
    /// Title of the current step.
    step: String,
    /// True from the start of a step until its first request.
    is_new: bool,
}

impl StepRunner {
    pub(super) fn new(base_url: &str, printer: Printer) -> Result<StepRunner, DemoError> {
        let wrong = || DemoError::Address { given: base_url.to_owned() };
        let uri: Uri = base_url.trim_end_matches('/').parse().map_err(|_| wrong())?;
        let (Some("http"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(wrong());
        };
        if uri.path() == "/" || uri.query().is_some() {
            return Err(wrong());
        }
        let (origin, base) = (format!("http://{authority}"), uri.path().to_owned());
        let client = Client::new(ClientConfig::default());
        Ok(StepRunner { client, origin, base, printer, step: String::new(), is_new: false })
    }

    /// The path of sclBase.
    pub(super) fn base(&self) -> &str {
        &self.base
    }

    /// `http://host:port` of the SCL that receives the requests.
    pub(super) fn origin(&self) -> &str {
        &self.origin
    }

    /// Sends all further requests to another SCL.
    pub(super) fn switch_scl(&mut self, origin: &str) {
        origin.clone_into(&mut self.origin);
    }

    /// Starts a step.
    pub(super) fn begin(&mut self, step: &str, why: &str) -> Result<(), DemoError> {
        step.clone_into(&mut self.step);
        self.is_new = true;
        Ok(self.printer.step(step, why)?)
    }

    /// Lets a user at a terminal read the explanation of a step before its first request is sent.
    async fn await_reader(&mut self) -> Result<(), DemoError> {
        if mem::take(&mut self.is_new) {
            self.printer.await_reader().await?;
        }
        Ok(())
    }

    /// Prints a line of text.
    pub(super) fn say(&mut self, text: &str) -> Result<(), DemoError> {
        Ok(self.printer.note(text)?)
    }

    /// Sends a request and checks that the response has one of these statuses.
    pub(super) async fn expect(
        &mut self,
        statuses: &[u16],
        request: Request,
    ) -> Result<ReceivedResponse, DemoError> {
        self.await_reader().await?;
        self.printer.request(&request)?;
        let response = self.send(&request).await?;
        let right = statuses.contains(&response.status);
        self.printer.answer(&response, right)?;
        if right { Ok(response) } else { Err(self.unexpected(statuses, &response)) }
    }

    /// Repeats a request until the response has this status; prints only the last response.
    pub(super) async fn until(
        &mut self,
        status: u16,
        request: Request,
        within: Duration,
    ) -> Result<ReceivedResponse, DemoError> {
        self.await_reader().await?;
        self.printer.request(&request)?;
        let began = Instant::now();
        let mut attempts = 1;
        let response = loop {
            let response = self.send(&request).await?;
            if response.status == status || began.elapsed() >= within {
                break response;
            }
            attempts += 1;
            sleep(PAUSE).await;
        };
        let right = response.status == status;
        self.printer.answer(&response, right)?;
        if !right {
            return Err(self.unexpected(&[status], &response));
        }
        if attempts > 1 {
            self.say(&format!("Succeeded after {attempts} attempts in {} ms.", began.elapsed().as_millis()))?;
        }
        Ok(response)
    }

    /// Checks that the body of a response equals `text`.
    pub(super) fn compare(&mut self, answer: &ReceivedResponse, text: &str) -> Result<(), DemoError> {
        if answer.body == text.as_bytes() {
            return Ok(());
        }
        let step = self.step.clone();
        let answer = describe(answer);
        Err(DemoError::Unexpected { step, expected: format!("the content {text:?}"), answer })
    }

    /// Checks that the body of a response contains `text`.
    pub(super) fn contains(&self, answer: &ReceivedResponse, text: &str) -> Result<(), DemoError> {
        if answer.text().contains(text) {
            return Ok(());
        }
        let step = self.step.clone();
        let answer = describe(answer);
        Err(DemoError::Unexpected { step, expected: format!("{text:?} in the response"), answer })
    }

    /// Returns the error for a current step that received no response.
    pub(super) fn no_answer(&self, source: SendError) -> DemoError {
        DemoError::NoAnswer { step: self.step.clone(), source }
    }

    /// Returns the error for a current step that timed out waiting for a message.
    pub(super) fn not_notified(&self, expected: String, heard: String, waited: Duration) -> DemoError {
        DemoError::NotNotified { step: self.step.clone(), expected, heard, waited }
    }

    /// Prints notifications until they have delivered all `contents`, in this order. Duplicates are allowed: delivery
    /// is at least once.
    pub(super) async fn expect_notifications(
        &mut self,
        listener: &mut Listener,
        contents: &[&str],
        within: Duration,
    ) -> Result<(), DemoError> {
        self.await_reader().await?;
        let until = Instant::now() + within;
        let mut received: Vec<String> = Vec::new();
        loop {
            let Ok(Some(notification)) = timeout_at(until, listener.next()).await else {
                return Err(self.not_notified(format!("{contents:?}"), format!("{received:?}"), within));
            };
            self.printer.notification(&notification)?;
            for content in notification.contents {
                if !received.contains(&content) {
                    received.push(content);
                }
            }
            if received == contents {
                return Ok(());
            }
        }
    }

    async fn send(&self, request: &Request) -> Result<ReceivedResponse, DemoError> {
        let uri = format!("{}{}", self.origin, request.path);
        let mut builder = http::Request::builder()
            .method(request.method.clone())
            .uri(&uri)
            .header(header::FROM, &request.from)
            .header(header::USER_AGENT, "banyan-demo");
        builder = match request.content_type {
            Some(media_type) => builder.header(header::CONTENT_TYPE, media_type),
            // Also accept other types: a request for only the content of an instance returns it in its original media
            // type, which is text here.
            None => builder.header(header::ACCEPT, "application/xml, */*;q=0.5"),
        };
        let request = builder
            .body(Bytes::from(request.body.clone()))
            .map_err(|_| DemoError::Address { given: uri.clone() })?;
        let response: Response<Bytes> =
            self.client.send(request, RESPONSE_TIMEOUT).await.map_err(|source| self.no_answer(source))?;
        let (head, body) = response.into_parts();
        Ok(ReceivedResponse { status: head.status.as_u16(), headers: head.headers, body })
    }

    fn unexpected(&self, statuses: &[u16], response: &ReceivedResponse) -> DemoError {
        let statuses: Vec<String> = statuses.iter().map(u16::to_string).collect();
        DemoError::Unexpected {
            step: self.step.clone(),
            expected: statuses.join(" or "),
            answer: describe(response),
        }
    }
}

fn describe(response: &ReceivedResponse) -> String {
    format!("{} {}", response.status, response.text()).trim_end().to_owned()
}
