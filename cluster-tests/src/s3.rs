//! A real S3 server, SeaweedFS, on the loopback interface, behind a proxy that injects failures.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use banyan_testkit::{skip, wait::eventually};
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::archive::Archive;
use crate::cluster::free_ports;
use crate::device::Device;
use crate::fake::Server;
use crate::process::Process;

const CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "backup"), ("AWS_SECRET_ACCESS_KEY", "only-for-tests")];

/// How the proxy treats requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Forwards all of them.
    Healthy,
    /// Fails a third of them, and half of those after the server has executed them.
    Flaky,
    /// Rejects all writes.
    Full,
    /// Never responds.
    Hanging,
}

/// The server; it stops when this value is dropped.
#[derive(Debug)]
pub struct S3 {
    proxy: Server,
    /// The address at which the objects can be changed without a signature.
    filer: String,
    condition: Arc<Mutex<Condition>>,
    _server: Process,
    _dir: TempDir,
}

impl S3 {
    /// Starts the server. Reports a skip if `weed` is not installed.
    ///
    /// # Panics
    /// The server does not start.
    pub async fn start() -> Option<S3> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut command = Command::new("weed");
        command.current_dir(dir.path()).envs(CREDENTIALS);
        command.args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-ip=127.0.0.1",
            "-master.peers=none",
            "-master.telemetry=false",
        ]);
        command.args(["-volume.max=100", "-master.volumeSizeLimitMB=100", "-s3", "-s3.port.iceberg=0"]);
        command.args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        let ports = free_ports(8);
        for (service, ports) in ["s3", "filer", "master", "volume"].iter().zip(ports.chunks(2)) {
            command.args([
                format!("-{service}.port={}", ports[0]),
                format!("-{service}.port.grpc={}", ports[1]),
            ]);
        }
        if let Err(error) = Command::new("weed").arg("version").output() {
            skip::report("seaweedfs", format_args!("weed: {error}; conda-forge has it as `seaweedfs`"));
            return None;
        }
        let server = Process::start("weed", command, dir.path()).expect("the server can be started");
        let [address, filer] = [ports[0], ports[2]].map(|port| format!("127.0.0.1:{port}"));
        eventually(Duration::from_secs(90), async || {
            // The filer needs no signature, and creates the bucket with its first file.
            let stored = Device::new([&filer], "").request("PUT", "/buckets/backups/ready", &[], b"1").await;
            let unsigned = Device::new([&address], "").retrieve("/backups/ready").await;
            match (stored.map(|reply| reply.status), unsigned.map(|reply| reply.status)) {
                (Ok(201), Ok(403)) => Ok(()),
                other => Err(format!("{other:?}\n{}", server.log())),
            }
        })
        .await;
        let condition = Arc::new(Mutex::new(Condition::Healthy));
        let shared = Arc::clone(&condition);
        let proxy = Server::start(move |request| forward(request, address.clone(), *shared.lock())).await;
        Some(S3 { proxy, filer, condition, _server: server, _dir: dir })
    }

    /// Sets the condition for further requests.
    pub fn set(&self, condition: Condition) {
        *self.condition.lock() = condition;
    }

    /// Returns the path and the size of every object below a directory of the bucket.
    ///
    /// # Panics
    /// The server does not respond.
    pub async fn objects(&self, directory: &str) -> Vec<(String, u64)> {
        const IS_DIRECTORY: u64 = 1 << 31;
        let mut objects = Vec::new();
        let mut directories = vec![format!("/buckets/backups/{directory}")];
        while let Some(directory) = directories.pop() {
            let target = format!("{directory}/?limit=10000");
            let listing = self.filer().request("GET", &target, &[("accept", "application/json")], b"").await;
            for entry in
                listing.expect("the filer responds").json()["Entries"].as_array().into_iter().flatten()
            {
                let path = entry["FullPath"].as_str().expect("an entry has a path").to_owned();
                match entry["Mode"].as_u64().unwrap_or_default() & IS_DIRECTORY {
                    0 => objects.push((path, entry["FileSize"].as_u64().unwrap_or_default())),
                    _ => directories.push(path),
                }
            }
        }
        objects
    }

    /// Replaces the content of an object from [`S3::objects`], or deletes the object.
    ///
    /// # Panics
    /// The server does not accept the change.
    pub async fn overwrite(&self, path: &str, content: Option<&[u8]>) {
        let method = if content.is_some() { "PUT" } else { "DELETE" };
        let reply = self.filer().request(method, path, &[], content.unwrap_or_default()).await;
        assert!(reply.expect("the filer responds").status < 300);
    }

    fn filer(&self) -> Device {
        Device::new([&self.filer], "")
    }

    /// Returns a location in the bucket.
    pub fn archive(&self) -> Archive {
        let mut environment = CREDENTIALS.map(|(name, value)| (name, value.to_owned())).to_vec();
        environment.push(("AWS_ENDPOINT_URL", format!("http://{}", self.proxy.authority)));
        environment.push(("AWS_ALLOW_HTTP", "true".to_owned()));
        Archive { place: "s3://backups/scl".into(), environment }
    }
}

async fn forward(request: Request<Incoming>, server: String, condition: Condition) -> Response<Full<Bytes>> {
    let failure =
        |status: u16| Response::builder().status(status).body(Full::default()).expect("a valid status");
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await else { return failure(400) };
    let die = if condition == Condition::Flaky { rand::random_range(1..=6) } else { 6 };
    match condition {
        Condition::Hanging => std::future::pending().await,
        Condition::Full if [Method::PUT, Method::POST].contains(&head.method) => return failure(403),
        _ if die == 1 => return failure(503),
        _ => {}
    }
    let headers = head
        .headers
        .iter()
        .map(|(name, value)| format!("{name}: {}\r\n", value.to_str().unwrap_or_default()));
    let text = format!("{} {} HTTP/1.1\r\n{}\r\n", head.method, head.uri, headers.collect::<String>());
    let bytes = [text.as_bytes(), &body.to_bytes()].concat();
    let reply = Device::new([server], "").raw(&bytes, head.method == Method::HEAD).await;
    let Some(reply) = reply.ok().filter(|_| die != 2) else { return failure(500) };
    let mut response = Response::builder().status(reply.status);
    for (name, value) in
        reply.headers.iter().filter(|(name, _)| !name.eq_ignore_ascii_case("transfer-encoding"))
    {
        response = response.header(name, value);
    }
    response.body(reply.body.into()).expect("the server's headers are valid")
}
