//! `load handshakes`: an edge's TLS handshake rate and CPU time per handshake, with pre-shared keys for each cipher
//! suite, and with mutual certificate authentication for TLS 1.2 and 1.3.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_net::mid::{ConnectorConfig, PskConnector, SUITES};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

use crate::gateways::{channel, key, read};
use crate::observe::ObservedProcesses;

/// Options of `load handshakes`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Address of the edge's `mid.listen_psk`.
    #[arg(long, default_value = "127.0.0.1:8445")]
    edge: String,
    /// File with root keys that the cluster has imported, written by `load gateway-keys`.
    #[arg(long, required_unless_present = "certificates")]
    keys: Option<PathBuf>,
    /// Address of the edge's `mid.listen_tls`.
    #[arg(long, default_value = "127.0.0.1:8446")]
    edge_tls: String,
    /// Directory with `ca.pem`, which signed the edge's certificate, and a device's `device.pem` and `device.key`.
    #[arg(long)]
    certificates: Option<PathBuf>,
    /// Server name; must appear in the edge's certificate.
    #[arg(long, default_value = "localhost")]
    name: String,
    /// Number of concurrent handshakes.
    #[arg(long, default_value_t = 8)]
    at_once: usize,
    /// Seconds per row.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Process id of the edge, whose CPU time is reported.
    #[arg(long)]
    pid: u32,
}

/// Measures handshakes, and prints a row for each PSK cipher suite and for each TLS version with certificates.
///
/// # Errors
/// The keys or files cannot be read, or a handshake fails.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(file) = &options.keys {
        let gateways: Arc<[_]> = read(file)?.into();
        for suite in SUITES.iter().copied().map(Some).chain([None]) {
            let connector = Arc::new(connector(suite)?);
            let gateways = Arc::clone(&gateways);
            let edge = options.edge.clone();
            let result = measure(&options, move |number| {
                let connector = Arc::clone(&connector);
                let gateways = Arc::clone(&gateways);
                let edge = edge.clone();
                async move {
                    let gateway = &gateways[number % gateways.len()];
                    let kmr = key(&gateway.kmr).ok_or("kmr: expected 64 hexadecimal digits")?;
                    let identity = format!("kmr/{}/{}@mas.example.com", gateway.node, gateway.index);
                    channel(&connector, &edge, &identity, &kmr).await.map(drop)
                }
            });
            println!("{:<30} {}", suite.unwrap_or("TLS 1.3"), result.await?);
        }
    }
    if let Some(dir) = &options.certificates {
        for (what, version) in [("certificates, TLS 1.2", &TLS12), ("certificates, TLS 1.3", &TLS13)] {
            let client = Arc::new(client(dir, version)?);
            let edge = options.edge_tls.clone();
            let name = options.name.clone();
            let result = measure(&options, move |_| {
                connect_with_certificate(Arc::clone(&client), edge.clone(), name.clone())
            });
            println!("{what:<30} {}", result.await?);
        }
    }
    Ok(())
}

/// Performs handshakes for the configured time, and returns their rate and the edge's CPU time per handshake.
async fn measure<F>(
    options: &Options,
    handshake: impl Fn(usize) -> F + Clone + Send + 'static,
) -> Result<String, String>
where
    F: Future<Output = Result<(), String>> + Send,
{
    let processes = ObservedProcesses { pids: vec![options.pid], admins: Vec::new() };
    let until = Instant::now() + Duration::from_secs(options.seconds);
    let before = processes.sample().await.map_err(|e| e.to_string())?;
    let start = Instant::now();
    let mut workers = JoinSet::new();
    for worker in 0..options.at_once {
        let handshake = handshake.clone();
        workers.spawn(async move {
            let mut count = 0_usize;
            while Instant::now() < until {
                handshake(worker + count).await?;
                count += 1;
            }
            Ok::<_, String>(count)
        });
    }
    let mut count = 0;
    while let Some(worker) = workers.join_next().await {
        count += worker.map_err(|e| e.to_string())??;
    }
    let took = start.elapsed().as_secs_f64();
    let after = processes.sample().await.map_err(|e| e.to_string())?;
    let cpu = processes.usage(&before, &after).cpu.unwrap_or_default().as_secs_f64();
    let rate = count as f64 / took;
    let each = 1e6 * cpu / count as f64;
    Ok(format!("{rate:>6.0} handshakes/s, {each:>5.0} us of the edge's CPU each"))
}

/// Returns a connector that offers only this TLS 1.2 cipher suite, or only TLS 1.3 for `None`.
fn connector(suite: Option<&'static str>) -> Result<PskConnector, String> {
    let config = match suite {
        None => ConnectorConfig { suites: Vec::new(), ..ConnectorConfig::default() },
        Some(suite) => ConnectorConfig { tls_1_3: false, suites: vec![suite] },
    };
    PskConnector::new(&config).map_err(|error| error.to_string())
}

/// Returns a client for one version that presents the device's certificate and never resumes a session.
fn client(dir: &Path, version: &'static SupportedProtocolVersion) -> Result<ClientConfig, String> {
    let failed = |what: &str, error: &dyn std::fmt::Display| format!("{}/{what}: {error}", dir.display());
    let chain = |what: &str| -> Result<Vec<CertificateDer<'static>>, String> {
        let certificates = CertificateDer::pem_file_iter(dir.join(what)).and_then(Iterator::collect);
        certificates.map_err(|error| failed(what, &error))
    };
    let mut roots = RootCertStore::empty();
    for root in chain("ca.pem")? {
        roots.add(root).map_err(|error| failed("ca.pem", &error))?;
    }
    let key = PrivateKeyDer::from_pem_file(dir.join("device.key"));
    let key = key.map_err(|error| failed("device.key", &error))?;
    let mut client = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[version])
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain("device.pem")?, key)
        .map_err(|error| failed("device.pem", &error))?;
    client.resumption = tokio_rustls::rustls::client::Resumption::disabled();
    Ok(client)
}

/// Performs a handshake and waits until the edge has also completed it: in TLS 1.3, the edge verifies the client's
/// certificate after the client has finished.
async fn connect_with_certificate(
    client: Arc<ClientConfig>,
    edge: String,
    name: String,
) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{edge}: {error}");
    let socket = TcpStream::connect(&edge).await.map_err(failed)?;
    socket.set_nodelay(true).map_err(failed)?;
    let name = name.clone().try_into().map_err(|_| format!("--name: {name:?} is not a valid server name"))?;
    let mut stream = TlsConnector::from(client).connect(name, socket).await.map_err(failed)?;
    stream.shutdown().await.map_err(failed)?;
    match stream.read(&mut [0]).await {
        Ok(0) => Ok(()),
        Ok(_) => Err(format!("{edge} sent unexpected data")),
        Err(error) => Err(failed(error)),
    }
}
