//! Requests of the HTTP workers: contentInstance creates, retrieves of `latest`, or a mix, sent to an edge or to the
//! no-op server.

use std::rc::Rc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use crate::pace::Worker;
use cluster_tests::body;
use cluster_tests::device::Device;
use cluster_tests::http::{Connection, Error};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// 64 characters that need no escaping in XML. Each random byte selects one, so the text is incompressible.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// A container under load, with its prepared requests.
#[derive(Clone, Debug)]
pub(crate) struct Container {
    /// Path of the container.
    pub(crate) path: String,
    create: Template,
    latest: Vec<u8>,
}

/// A request with a placeholder for random characters.
#[derive(Clone, Debug)]
struct Template {
    bytes: Vec<u8>,
    gap: std::ops::Range<usize>,
}

impl Container {
    /// Prepares the requests for the container at `path`, which the application `from` owns, with contents of
    /// `content_bytes`.
    pub(crate) fn new(host: &str, path: &str, from: &str, content_bytes: usize) -> Container {
        let placeholder = "~".repeat(content_bytes.max(1));
        let xml = body::content_instance(None, &placeholder);
        let request = format!(
            "POST {path}/contentInstances HTTP/1.1\r\nhost: {host}\r\nfrom: {from}\r\ncontent-type: application/xml\r\ncontent-length: {}\r\n\r\n{xml}",
            xml.len()
        );
        let start = request.find(&placeholder).expect("the placeholder was just written");
        let latest = format!(
            "GET {path}/contentInstances/latest HTTP/1.1\r\nhost: {host}\r\nfrom: {from}\r\naccept: application/xml\r\n\r\n"
        );
        Container {
            path: path.to_owned(),
            create: Template { gap: start..start + placeholder.len(), bytes: request.into_bytes() },
            latest: latest.into_bytes(),
        }
    }

    /// Returns a copy of this container that creates instances through oneM2M, using the container's structured
    /// address.
    #[must_use]
    pub(crate) fn by_onem2m(&self, host: &str) -> Container {
        let names = self.path.trim_start_matches("/m2m/applications/").replace("/containers/", "/");
        let application = names.split('/').next().unwrap_or_default();
        let placeholder = "~".repeat(self.create.gap.len());
        let json = format!(r#"{{"m2m:cin":{{"con":"{placeholder}"}}}}"#);
        let request = format!(
            "POST /cse-in/{names} HTTP/1.1\r\nhost: {host}\r\nx-m2m-origin: Cetsi-{application}\r\nx-m2m-ri: 1\r\nx-m2m-rvi: 3\r\n\
             content-type: application/json;ty=4\r\ncontent-length: {}\r\n\r\n{json}",
            json.len()
        );
        let start = request.find(&placeholder).expect("the placeholder was just written");
        let create = Template { gap: start..start + placeholder.len(), bytes: request.into_bytes() };
        Container { create, ..self.clone() }
    }
}

/// Creates `count` containers, each in its own application (so that they are spread over the shards), and puts one
/// instance into each, so that `latest` exists. Existing containers are kept.
///
/// # Errors
/// The cluster returns an unexpected response.
pub(crate) async fn set_up(
    edge: &str,
    run: &str,
    count: usize,
    content_bytes: usize,
) -> Result<Vec<Container>, String> {
    let mut containers = Vec::with_capacity(count);
    for index in 0..count {
        let container = create_container(edge, &format!("load-{run}-{index}"), None, content_bytes).await?;
        create_first(edge, &container).await?;
        containers.push(container);
    }
    Ok(containers)
}

/// Like [`set_up`], but leaves the containers empty.
///
/// # Errors
/// The cluster returns an unexpected response.
pub(crate) async fn set_up_empty(edge: &str, run: &str, count: usize) -> Result<Vec<Container>, String> {
    let mut containers = Vec::with_capacity(count);
    for index in 0..count {
        containers.push(create_container(edge, &format!("load-{run}-{index}"), None, 1).await?);
    }
    Ok(containers)
}

/// Creates a container in its own application that keeps at most `instances`.
///
/// # Errors
/// The cluster returns an unexpected response.
pub(crate) async fn limited(
    edge: &str,
    name: &str,
    instances: u64,
    content_bytes: usize,
) -> Result<Container, String> {
    let container = create_container(edge, &format!("load-{name}"), Some(instances), content_bytes).await?;
    create_first(edge, &container).await?;
    Ok(container)
}

/// Creates an initial instance, so that `latest` exists.
async fn create_first(edge: &str, container: &Container) -> Result<(), String> {
    let from = container.path.split("/containers/").next().unwrap_or_default();
    let instance = body::content_instance(None, "first");
    create(&mut Device::new([edge], from), &format!("{}/contentInstances", container.path), &instance).await
}

async fn create_container(
    edge: &str,
    application: &str,
    limit: Option<u64>,
    content_bytes: usize,
) -> Result<Container, String> {
    let from = format!("/m2m/applications/{application}");
    let mut device = Device::new([edge], &from);
    create(&mut device, "/m2m/applications", &body::application(application, None)).await?;
    create(&mut device, &format!("{from}/containers"), &body::container("data", None, limit)).await?;
    let path = format!("{from}/containers/data");
    Ok(Container::new(edge, &path, &from, content_bytes))
}

async fn create(device: &mut Device, path: &str, xml: &str) -> Result<(), String> {
    let reply = device.create(path, xml).await.map_err(|e| format!("POST {path}: {e}"))?;
    match reply.status {
        201 | 409 => Ok(()),
        status => Err(format!("POST {path}: {status} {}", String::from_utf8_lossy(&reply.body))),
    }
}

/// Kind of requests that a worker sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// CREATE of a contentInstance with random content.
    Create,
    /// RETRIEVE of `latest`.
    Latest,
    /// Retrieves of `latest` and creates.
    Mix {
        /// Percentage of retrieves.
        reads_percent: u8,
    },
}

/// A connection to an edge, or to the no-op server.
#[derive(Debug)]
pub(crate) struct HttpWorker {
    to: String,
    connection: Option<Connection>,
    containers: Rc<[Container]>,
    next: usize,
    work: Work,
    rng: SmallRng,
    request: Vec<u8>,
    random: Vec<u8>,
}

impl HttpWorker {
    /// Returns `count` workers that are spread over `addresses` and use the containers in turn, each starting with a
    /// different one.
    pub(crate) fn many(
        addresses: &[String],
        containers: &Rc<[Container]>,
        work: Work,
        count: usize,
        seed: u64,
    ) -> Vec<HttpWorker> {
        (0..count)
            .map(|index| HttpWorker {
                to: addresses[index % addresses.len()].clone(),
                connection: None,
                containers: Rc::clone(containers),
                next: index % containers.len(),
                work,
                rng: SmallRng::seed_from_u64(seed.wrapping_add(index as u64)),
                request: Vec::new(),
                random: Vec::new(),
            })
            .collect()
    }

    async fn exchange(&mut self, expected: u16) -> Result<(), String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.to, CONNECT_TIMEOUT).await.map_err(|e| describe(&e))?,
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, connection.send(&self.request, false)).await;
        let status = match response {
            Ok(Ok(response)) => response.status,
            Ok(Err(error)) => return Err(describe(&error)),
            Err(_) => return Err("response timeout".to_owned()),
        };
        if connection.is_open() {
            self.connection = Some(connection);
        }
        if status == expected { Ok(()) } else { Err(format!("status {status}")) }
    }
}

fn describe(error: &Error) -> String {
    match error {
        Error::Connect { .. } => "cannot connect".to_owned(),
        other => other.to_string(),
    }
}

impl Worker for HttpWorker {
    async fn step(&mut self) -> Result<(), String> {
        let containers = Rc::clone(&self.containers);
        let container = &containers[self.next];
        self.next = (self.next + 1) % containers.len();
        let read = match self.work {
            Work::Create => false,
            Work::Latest => true,
            Work::Mix { reads_percent } => self.rng.random_range(0..100) < reads_percent,
        };
        self.request.clear();
        if read {
            self.request.extend_from_slice(&container.latest);
            return self.exchange(200).await;
        }
        self.request.extend_from_slice(&container.create.bytes);
        let gap = &mut self.request[container.create.gap.clone()];
        self.random.resize(gap.len(), 0);
        self.rng.fill_bytes(&mut self.random);
        for (letter, byte) in gap.iter_mut().zip(&self.random) {
            *letter = LETTERS[usize::from(byte & 63)];
        }
        self.exchange(201).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prepared_create_is_a_complete_request() {
        let container = Container::new("h:1", "/m2m/applications/a/containers/c", "/m2m/applications/a", 256);
        let text = String::from_utf8(container.create.bytes.clone()).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}", body.len())));
        assert_eq!(&text[container.create.gap], "~".repeat(256));
    }
}
