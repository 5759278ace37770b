//! `banyan ctl check`: an end-to-end test through an edge, from creating a token in the key group to reading back a
//! measurement.
//!
//! The command acts as a temporary application. It deletes everything that it created, even after a failure; anything
//! that cannot be deleted expires.

use crate::{
    CONNECT_RETRY_DELAY, CtlError, NodeArguments,
    members::Members,
    output::Output,
    status::{Cluster, attention},
    token,
};
use banyan_http::{Client, ClientConfig, SendError};
use banyan_model::Timestamp;
use banyan_net::tls;
use banyan_program::clock;
use bytes::Bytes;
use clap::Args;
use data_encoding::HEXLOWER;
use http::{Method, Request, StatusCode, Uri, header};
use serde::Serialize;
use serde_json::json;
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use zeroize::Zeroizing;

/// Lifetime of the test's resources and token, in case they cannot be deleted.
const LIFETIME: Duration = Duration::from_secs(600);
/// Response timeout; the edge's own timeout is shorter.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const JSON: &str = "application/json";
const TEXT: &str = "text/plain";

#[derive(Args, Debug)]
pub(crate) struct Check {
    /// URL of the edge: http(s)://host[:port]
    #[arg(long, value_name = "URL", value_parser = origin)]
    edge: String,
    /// CA certificates (PEM) to verify the edge's certificate. If omitted, any certificate is accepted
    #[arg(long, value_name = "FILE")]
    edge_ca: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArguments,
}

/// Parses an origin: scheme and authority, without a path.
fn origin(text: &str) -> Result<String, &'static str> {
    let uri: Option<Uri> = text.parse().ok();
    let uri = uri.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.path() == "/");
    match uri.as_ref().and_then(Uri::authority) {
        Some(_) if !text.contains(['?', '@']) => Ok(text.trim_end_matches('/').to_owned()),
        _ => Err("must be http(s)://host[:port]"),
    }
}

pub(crate) async fn run(check: Check, output: Output) -> Result<(), CtlError> {
    let mut steps = Steps { output, steps: Vec::new() };
    let outcome = check.play(&mut steps).await;
    match output {
        Output::Json => output.print(&steps.steps, String::new)?,
        Output::Table if outcome.is_err() => {
            // If no node responds, the returned error already reports that.
            if let Ok(members) = Members::find(&check.node).await {
                let cluster = Cluster::of(members.directory(), &members.answers);
                output.print((), || attention(&cluster))?;
            }
        }
        Output::Table | Output::Csv => {}
    }
    outcome
}

/// The steps executed so far.
struct Steps {
    output: Output,
    steps: Vec<Step>,
}

#[derive(Serialize)]
struct Step {
    step: &'static str,
    milliseconds: u128,
    works: bool,
}

impl Steps {
    /// Runs a step. Table output prints each step immediately, because the next one may take long.
    async fn take<T>(
        &mut self,
        step: &'static str,
        work: impl Future<Output = Result<T, CtlError>>,
    ) -> Result<T, CtlError> {
        let began = Instant::now();
        let outcome = work.await;
        let record = Step { step, milliseconds: began.elapsed().as_millis(), works: outcome.is_ok() };
        if self.output == Output::Table {
            let how = if record.works { "" } else { "  FAILED" };
            let line = format!("{step:<26} {:>6} ms{how}\n", record.milliseconds);
            self.output.print((), || line)?;
        }
        self.steps.push(record);
        outcome.map_err(|error| CtlError::Check { step, look: look(&error), source: error.into() })
    }
}

/// Returns a hint on what to check after an error.
fn look(error: &CtlError) -> &'static str {
    match error {
        CtlError::Transport { .. } | CtlError::Timeout(_) => {
            "the node's address, the certificates, and the node's log"
        }
        CtlError::EdgeSilent(_) => "the edge's address, its log, and its /readyz",
        CtlError::EdgeAnswered { status: 401, .. } => {
            "the edge's `tokens` setting, and that the edge and --node belong to the same cluster"
        }
        CtlError::EdgeAnswered { status: 403, .. } => {
            "the edge's settings (tokens over plain HTTP require `plaintext_credentials`)"
        }
        CtlError::EdgeAnswered { status: 408 | 500.., .. } => {
            "that every shard has a leader (`banyan ctl status`), and the edge's log"
        }
        CtlError::EdgeAnswered { .. } => "the response, and whether another server uses this address",
        _ => "that the key group has a leader (`banyan ctl status`), and the node's log",
    }
}

impl Check {
    async fn play(&self, steps: &mut Steps) -> Result<(), CtlError> {
        let trusted = match &self.edge_ca {
            Some(file) => tls::client(file, None),
            None => tls::unverified(),
        };
        let tls = Some(trusted.map_err(CtlError::EdgeCa)?);
        let scl = steps.take("ask a node", self.node.scl()).await?;
        let mut name = [0; 8];
        aws_lc_rs::rand::fill(&mut name).map_err(|_| CtlError::Random)?;
        let name = format!("check-{}", HEXLOWER.encode(&name));
        let application = format!("{}/applications/{name}", scl.base);
        let making = token::create(application.clone(), Some(LIFETIME), name.clone(), &self.node);
        let (token, listed) = steps.take("make a token", making).await?;

        let is_ours =
            banyan_model::Uri::parse(&self.edge).is_some_and(|edge| scl.is_ours(edge.scheme, edge.authority));
        let edge = Edge {
            client: Client::new(ClientConfig { tls, ..ClientConfig::default() }),
            origin: self.edge.clone(),
            host: scl.authorities.first().filter(|_| !is_ours).cloned(),
            application,
            node: self.node.clone(),
            authorization: Zeroizing::new(format!("Bearer {}", token.trim())),
        };
        let played = edge.play(steps, &scl.base, &name).await;
        let revoked =
            steps.take("revoke the token", token::revoke(HEXLOWER.encode(&listed.digest), &self.node)).await;
        played.and(revoked.map(drop))
    }
}

/// A client for an edge that acts as an application.
struct Edge {
    client: Client,
    origin: String,
    /// Host header to send: one of this SCL's authorities, if the edge's address is not among them.
    host: Option<String>,
    application: String,
    /// Options that set the connect timeout.
    node: NodeArguments,
    authorization: Zeroizing<String>,
}

impl Edge {
    /// Registers an application, uses it and deletes it.
    async fn play(&self, steps: &mut Steps, base: &str, name: &str) -> Result<(), CtlError> {
        let body = json!({ "application": { "appId": name, "expirationTime": expires() } }).to_string();
        let registering = self.ask(Method::POST, format!("{base}/applications"), JSON, body);
        let registered = steps.take("register an application", registering).await;
        if registered.as_ref().is_err_and(is_rejected) {
            return registered.map(drop);
        }
        let used = match registered {
            Ok(_) => self.measure(steps, base, name).await,
            Err(error) => Err(error),
        };
        let deleted = steps.take("delete the application", self.delete()).await;
        used.and(deleted)
    }

    /// Writes a measurement, reads it back and discovers its container.
    async fn measure(&self, steps: &mut Steps, base: &str, name: &str) -> Result<(), CtlError> {
        let containers = format!("{}/containers", self.application);
        let container = format!("{containers}/measurements");
        let instances = format!("{container}/contentInstances");
        let search = json!({ "searchString": [name] });
        let body = json!({ "container": { "id": "measurements", "searchStrings": search } }).to_string();
        steps.take("make a container", self.ask(Method::POST, containers, JSON, body)).await?;
        let writing = self.ask(Method::POST, instances.clone(), TEXT, name.to_owned());
        steps.take("write", writing).await?;
        let latest = format!("{instances}/latest/content");
        steps.take("read what was written", self.expect(latest, TEXT, |response| response == name)).await?;
        let discovery = format!("{base}/discovery?searchString={name}");
        let finding = self.expect(discovery, JSON, |response| response.contains(&container));
        steps.take("discover the container", finding).await
    }

    /// Retrieves a resource and checks its content.
    async fn expect(
        &self,
        path: String,
        media: &str,
        right: impl FnOnce(&str) -> bool,
    ) -> Result<(), CtlError> {
        let (status, response) = self.ask(Method::GET, path, media, String::new()).await?;
        if right(&response) {
            Ok(())
        } else {
            Err(CtlError::EdgeAnswered { status: status.as_u16(), said: response })
        }
    }

    /// Deletes the application, if it exists.
    async fn delete(&self) -> Result<(), CtlError> {
        match self.ask(Method::DELETE, self.application.clone(), JSON, String::new()).await {
            Ok(_) | Err(CtlError::EdgeAnswered { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends a request. `media` is the content type of the body or, without a body, the accepted type.
    async fn ask(
        &self,
        method: Method,
        path: String,
        media: &str,
        body: String,
    ) -> Result<(StatusCode, String), CtlError> {
        let names = if body.is_empty() { header::ACCEPT } else { header::CONTENT_TYPE };
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.origin))
            .header(names, media)
            .header(header::AUTHORIZATION, self.authorization.as_str())
            // An edge in open mode identifies the client only by this header.
            .header(header::FROM, &self.application)
            .header(header::USER_AGENT, "banyan-ctl");
        if let Some(host) = &self.host {
            request = request.header(header::HOST, host);
        }
        let request = request.body(Bytes::from(body)).map_err(|_| CtlError::EdgeAddress(path))?;
        let response = loop {
            match self.client.send(request.clone(), RESPONSE_TIMEOUT).await {
                // The connection failed, so the request was not sent.
                Err(SendError::Transport(error))
                    if error.is_connect() && !self.node.connect_time_left().is_zero() =>
                {
                    sleep(CONNECT_RETRY_DELAY).await;
                }
                response => break response.map_err(CtlError::EdgeSilent)?,
            }
        };
        let body = String::from_utf8_lossy(response.body()).into_owned();
        match response.status() {
            status if status.is_success() => Ok((status, body)),
            status => Err(CtlError::EdgeAnswered { status: status.as_u16(), said: body }),
        }
    }
}

/// Returns true if the edge definitely did not execute the write.
fn is_rejected(error: &CtlError) -> bool {
    let CtlError::Check { source, .. } = error else { return false };
    matches!(**source, CtlError::EdgeAnswered { status: 400..=407 | 409..=499, .. })
}

fn expires() -> String {
    let at = clock::since_1970() + LIFETIME;
    Timestamp(i64::try_from(at.as_millis()).unwrap_or(i64::MAX)).to_string()
}
