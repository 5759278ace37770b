//! A registered application with the container `c`, and its connections to the first edge.

use std::net::{IpAddr, Ipv4Addr};

use banyan_testkit::mqtt::connect_packet;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::http::Connection;
use cluster_tests::mqtt;
use cluster_tests::reference::{Client, Installation};
use http_body_util::BodyExt;
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpSocket, TcpStream};

use super::Fallible;

pub(super) const HTTP_PORT: u16 = 8080;
pub(super) const MQTT_PORT: u16 = 1883;
/// The port in the cluster's `authorities`.
const PUBLIC_PORT: u16 = 8443;

#[derive(Clone)]
pub(super) struct Customer {
    pub(super) name: String,
    /// The address of the application.
    pub(super) path: String,
    /// For requests that are not measured.
    pub(super) client: Client,
    edge: IpAddr,
    password: String,
}

impl Customer {
    pub(super) async fn register(site: &Installation, name: &str) -> Fallible<Customer> {
        let client = site.application(name);
        client.register(name, &["c"]).await;
        let password = std::fs::read_to_string(site.path(format!("{name}.password")))?.trim().to_owned();
        let path = format!("/m2m/applications/{name}");
        Ok(Customer { name: name.to_owned(), path, client, edge: site.edges[0].host.parse()?, password })
    }

    /// Connects from one of many addresses, so that no limit per source applies.
    pub(super) async fn connect(&self) -> Fallible<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((Ipv4Addr::new(127, 0, 0, rand::random_range(2..34)), 0).into())?;
        let stream = socket.connect((self.edge, HTTP_PORT).into()).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    pub(super) async fn connect_mqtt(&self, client_id: &str) -> Fallible<mqtt::Connection> {
        // MQTT 3.1.1 with a user, a password, a clean session and no keep-alive.
        let connect = connect_packet(&[4, 0xc2, 0, 0], &[client_id, &self.name, &self.password]);
        Ok(mqtt::Connection::start(TcpStream::connect((self.edge, MQTT_PORT)).await?, &connect).await?)
    }

    /// Returns a GET request for a path below the application. Each of the `headers` ends with CRLF.
    pub(super) fn get(&self, below: &str, headers: &str) -> String {
        self.head(&format!("GET {}{below}", self.path), headers)
    }

    /// Returns a POST request for a path below the application.
    pub(super) fn post(&self, below: &str, media: &str, body: &str) -> String {
        let headers = format!("Content-Type: {media}\r\nContent-Length: {}\r\n", body.len());
        self.head(&format!("POST {}{below}", self.path), &headers) + body
    }

    pub(super) fn head(&self, line: &str, headers: &str) -> String {
        format!(
            "{line} HTTP/1.1\r\nHost: {}\r\nAuthorization: {}\r\n{headers}\r\n",
            self.host(),
            self.authorization()
        )
    }

    /// Reads a path below the application, and returns the status if that is one of the expected ones. The body is
    /// discarded as it arrives, because buffering many megabytes would take CPU time from the measured processes.
    pub(super) async fn download(&self, below: &str, expected: &[u16]) -> Fallible<u16> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.connect().await?)).await?;
        // The response or its body reports the errors of the connection.
        tokio::spawn(connection);
        let request = Request::get(format!("{}{below}", self.path))
            .header(header::HOST, self.host())
            .header(header::AUTHORIZATION, self.authorization())
            .body(String::new())?;
        let mut response = sender.send_request(request).await?;
        let status = response.status().as_u16();
        if !expected.contains(&status) {
            let body = response.collect().await?.to_bytes();
            return Err(format!("GET {below}: {status} {}", String::from_utf8_lossy(&body)).into());
        }
        while response.frame().await.transpose()?.is_some() {}
        Ok(status)
    }

    fn host(&self) -> String {
        format!("{}:{PUBLIC_PORT}", self.edge)
    }

    fn authorization(&self) -> String {
        format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", self.name, self.password)))
    }
}

/// Sends a request, and returns its status if that is one of the expected ones.
pub(super) async fn exchange(connection: &mut Connection, request: &str, expected: &[u16]) -> Fallible<u16> {
    let response = connection.send(request.as_bytes(), false).await?;
    if expected.contains(&response.status) {
        return Ok(response.status);
    }
    let line = request.lines().next().unwrap_or_default();
    Err(format!("{line}: {} {}", response.status, String::from_utf8_lossy(response.body)).into())
}
