//! TLS service bootstrap with the device certificate (docs/standard/security.md 3.1), which gives an M2M node its first
//! Kmr.
//!
//! Invariant: no key from the channel is used before the response has arrived. In TLS 1.3 the client's handshake
//! completes before the server has verified the client's certificate, so even a rejected client can export a key.

use super::{
    connection::{RootKey, post, unwrapped},
    uplink::tcp,
};
use banyan_codec::Limits;
use banyan_http::response;
use banyan_model::{
    Body, StatusCode, Value,
    security::{KEY_OCTETS, M2mNodeId},
    value::Struct,
};
use banyan_net::{session::Key, tls::ClientConfig};
use std::{io, sync::Arc};
use tokio_rustls::{TlsConnector, rustls};
use zeroize::Zeroizing;

/// Label of the TLS exporter (RFC 5705).
const LABEL: &[u8] = b"EXPORTER-ETSI-TC-M2M-Bootstrap";
/// Exporter context for the key that wraps a delivered Kmr.
const WRAP: &[u8] = b"wrap";

/// Reason why a bootstrap failed.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The host of the MSBF is not a valid name for TLS.
    #[error("{0}: not a valid TLS server name")]
    Name(String),
    /// The connection failed, or one side rejected the other's certificate.
    #[error("TLS connection to the MSBF failed")]
    Channel(#[from] io::Error),
    /// Key export from the TLS channel failed.
    #[error("failed to export a key from the TLS channel")]
    Exporter(#[from] rustls::Error),
    /// The MSBF rejected the bootstrap.
    #[error("the MSBF rejected the bootstrap: {status:?} {info}")]
    Refused {
        /// Status of the response.
        status: StatusCode,
        /// additionalInfo.
        info: String,
    },
    /// The response is not a valid bootstrapParamSet.
    #[error("{0}: missing or invalid in bootstrapParamSet")]
    Answer(&'static str),
}

/// Requests a root key from the MSBF at `host:port`, using the certificate in `tls`. The caller stores the key.
///
/// # Errors
/// [`BootstrapError`], in which case this side has no usable key.
pub async fn bootstrap(address: &str, tls: Arc<ClientConfig>) -> Result<RootKey, BootstrapError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let name = rustls::pki_types::ServerName::try_from(host.clone());
    let name = name.map_err(|_| BootstrapError::Name(host.clone()))?;
    let stream = TlsConnector::from(tls).connect(name, tcp(address).await?).await?;
    let [exported, wrapping] = [None, Some(WRAP)].map(|context| {
        let secret = Zeroizing::new([0; KEY_OCTETS]);
        let mut secret = stream.get_ref().1.export_keying_material(secret, LABEL, context)?;
        let key = Key::new(*secret);
        secret.fill(0);
        Ok::<_, rustls::Error>(key)
    });
    let exported = exported?;
    let wrapping = wrapping?;
    let reply = response(post(Box::new(stream), "/m2m/bootstrap", &host).await?, &Limits::default());
    match reply.body {
        Body::Message(params) if reply.status == StatusCode::Ok => {
            root_key_from(&params, exported, &wrapping, &host)
        }
        _ => Err(BootstrapError::Refused { status: reply.status, info: reply.info }),
    }
}

/// Returns the root key for a response: the delivered key if there is one, otherwise the exported key.
fn root_key_from(
    params: &Struct,
    exported: Key,
    wrapping: &Key,
    host: &str,
) -> Result<RootKey, BootstrapError> {
    if params.name != "BootstrapParamSet" {
        return Err(BootstrapError::Answer("bootstrapParamSet"));
    }
    let node = match params.get("securityM2MNodeId") {
        Some(Value::Binary { bytes, .. }) => <[u8; 16]>::try_from(bytes.as_ref()).ok().map(M2mNodeId),
        _ => None,
    };
    let index = match params.get("securityKmrIndex") {
        Some(Value::Long(index)) => u32::try_from(*index).ok(),
        _ => None,
    };
    let Some(Value::Datetime(expires)) = params.get("securityLifetime") else {
        return Err(BootstrapError::Answer("securityLifetime"));
    };
    let key = match params.get("securityEncryptedM2MKey") {
        None => exported,
        Some(Value::Binary { bytes, .. }) => {
            unwrapped(wrapping, bytes).ok_or(BootstrapError::Answer("securityEncryptedM2MKey"))?
        }
        Some(_) => return Err(BootstrapError::Answer("securityEncryptedM2MKey")),
    };
    Ok(RootKey {
        node: node.ok_or(BootstrapError::Answer("securityM2MNodeId"))?,
        index: index.ok_or(BootstrapError::Answer("securityKmrIndex"))?,
        mas: params.text("securityMasFqdn").unwrap_or(host).to_owned(),
        expires: Some(*expires),
        key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap};
    use banyan_codec::{Format, encode_message};
    use banyan_model::Timestamp;
    use banyan_net::tls::{self, ClientFiles, KeyFiles};
    use bytes::Bytes;
    use std::path::Path;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
        sync::oneshot,
    };
    use tokio_rustls::TlsAcceptor;

    const NODE: [u8; 16] = [7; 16];

    fn params(delivered: Option<Bytes>) -> Struct {
        let binary = |bytes| Value::Binary { content_type: None, bytes };
        let mut fields = vec![
            ("securityM2MNodeId", binary(Bytes::from_static(&NODE))),
            ("securityKmrIndex", Value::Long(3)),
            ("securityLifetime", Value::Datetime(Timestamp(1_800_000_000_000))),
            ("securityMasFqdn", Value::Text("mas.example.com".to_owned())),
        ];
        fields.extend(delivered.map(|bytes| ("securityEncryptedM2MKey", binary(bytes))));
        Struct { name: "BootstrapParamSet", fields }
    }

    /// Writes a self-signed certificate for localhost, and its key, to files with this name.
    fn files(dir: &Path, name: &str) -> KeyFiles {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let files =
            KeyFiles { certificate: dir.join(format!("{name}.pem")), key: dir.join(format!("{name}.key")) };
        std::fs::write(&files.certificate, made.cert.pem()).expect("a file");
        std::fs::write(&files.key, made.signing_key.serialize_pem()).expect("a file");
        files
    }

    /// Bootstraps against a mock MSBF that responds with this status and body. Also returns the key that the MSBF
    /// exported.
    async fn play(
        status: &str,
        body: Option<Struct>,
        known: bool,
    ) -> (Result<RootKey, BootstrapError>, Option<Key>) {
        let dir = tempfile::tempdir().expect("a directory");
        let [server, device, other] = ["server", "device", "other"].map(|name| files(dir.path(), name));
        let roots = if known { &device } else { &other };
        let trusted = ClientFiles { roots: roots.certificate.clone(), revoked: None };
        let acceptor = TlsAcceptor::from(tls::server(&server, Some(&trusted)).expect("settings"));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let body =
            body.map(|body| encode_message(Format::Xml, &body).expect("a message")).unwrap_or_default();
        let response = format!(
            "HTTP/1.1 {status}\r\ncontent-type: application/xml\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.expect("a client");
            let Ok(mut stream) = acceptor.accept(socket).await else { return };
            let key = stream.get_ref().1.export_keying_material([0; KEY_OCTETS], LABEL, None).expect("a key");
            let _ = sender.send(Key::new(key));
            let mut seen = vec![0; 4096];
            let length = stream.read(&mut seen).await.unwrap_or_default();
            assert!(seen[..length].starts_with(b"POST /m2m/bootstrap "));
            let whole = [response.as_bytes(), &body].concat();
            stream.write_all(&whole).await.expect("it is read");
            stream.flush().await.expect("it is read");
        });
        let client = tls::client(&server.certificate, Some(&device)).expect("settings");
        let taken = bootstrap(&format!("localhost:{port}"), client).await;
        let exported = tokio::time::timeout(std::time::Duration::from_secs(30), receiver).await;
        let Ok(exported) = exported else { panic!("the client has not connected: {taken:?}") };
        (taken, exported.ok())
    }

    #[tokio::test]
    async fn both_sides_have_the_same_key_after_the_response() {
        let (taken, exported) = play("200 OK", Some(params(None)), true).await;
        let taken = taken.expect("a key");
        assert_eq!((taken.node, taken.index, taken.mas.as_str()), (M2mNodeId(NODE), 3, "mas.example.com"));
        assert_eq!(taken.expires, Some(Timestamp(1_800_000_000_000)));
        assert_eq!(Some(taken.key), exported);
    }

    #[tokio::test]
    async fn a_rejected_bootstrap_yields_no_key() {
        let (refused, _) = play("403 Forbidden", None, true).await;
        assert!(matches!(refused, Err(BootstrapError::Refused { .. })), "{refused:?}");
        let (unknown, exported) = play("200 OK", Some(params(None)), false).await;
        assert!(matches!(unknown, Err(BootstrapError::Channel(_))), "{unknown:?}");
        assert!(exported.is_none(), "the server never had a channel");
    }

    #[test]
    fn a_delivered_key_is_unwrapped_and_an_incomplete_response_is_rejected() {
        let exported = Key::new([1; KEY_OCTETS]);
        let wrapping = Key::new([2; KEY_OCTETS]);
        let kek = AesKek::new(&AES_256, wrapping.expose()).expect("32 bytes");
        let mut out = [0; KEY_OCTETS + 8];
        let wrapped = Bytes::copy_from_slice(kek.wrap(&[5; KEY_OCTETS], &mut out).expect("32 bytes"));
        let delivered = root_key_from(&params(Some(wrapped)), exported.clone(), &wrapping, "msbf");
        assert_eq!(delivered.expect("a key").key, Key::new([5; KEY_OCTETS]));
        let broken = params(Some(Bytes::from_static(&[0; KEY_OCTETS + 8])));
        assert!(root_key_from(&broken, exported.clone(), &wrapping, "msbf").is_err());
        for missing in ["securityM2MNodeId", "securityKmrIndex", "securityLifetime"] {
            let mut params = params(None);
            params.fields.retain(|(name, _)| *name != missing);
            let error =
                root_key_from(&params, exported.clone(), &wrapping, "msbf").expect_err(missing).to_string();
            assert!(error.starts_with(missing), "{error}");
        }
    }
}
