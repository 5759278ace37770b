//! `banyan secrets`: creates the Kubernetes Secrets that an installation needs: certificates, the key-encryption key,
//! the administrator's token.
//!
//! Existing Secrets are left unchanged, so the command is idempotent and concurrent runs are safe. It needs only
//! permission to `get` the named Secrets and to `create` Secrets.
//!
//! Node and edge certificates come from one CA whose key is discarded, so a certificate created later could not match.
//! The nodes' Secret is therefore created first and also holds the edges' certificate, from which the edges' Secret is
//! copied; a node's key grants more than an edge's key anyway. The device-facing certificate comes from a separate CA,
//! because a host name that equals a role name would otherwise grant that role.

mod api;
pub(crate) mod certificates;

#[cfg(test)]
mod tests;

use crate::{CtlError, sealed::to_hex, token};
use api::{Api, Entries, Kind};
use aws_lc_rs::rand;
use banyan_http::SendError;
use banyan_model::security::KEY_OCTETS;
use banyan_net::tls::TlsError;
use banyan_program::output::print;
use clap::{ArgGroup, Args};
use futures_util::future::LocalBoxFuture;
use std::{io, path::PathBuf};
use zeroize::Zeroizing;

/// Options of `banyan secrets`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("secrets").required(true).multiple(true)))]
pub struct Arguments {
    /// Namespace of the Secrets
    #[arg(long, value_parser = name, value_name = "NAME")]
    namespace: String,
    /// Label for the Secrets; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    /// Host name or IP address of the edges, for the device-facing certificate; can be repeated
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Path of sclBase; the administrator's token is valid for its entity
    #[arg(long, value_name = "PATH", default_value = "/m2m")]
    scl_base: String,
    /// Secret for the nodes' certificate: ca.crt, tls.crt, tls.key
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    node_tls: Option<String>,
    /// Secret for the certificate with which edges connect to nodes, from the same CA
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets", requires = "node_tls")]
    edge_tls: Option<String>,
    /// Secret for the device-facing certificate, from a separate CA
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets", requires = "hosts")]
    https: Option<String>,
    /// Secret for the key-encryption key: kek
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    kek: Option<String>,
    /// Secret for the administrator's token: token, and credentials.toml for `banyan-edge --credentials`
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    credentials: Option<String>,
}

/// Parses a Kubernetes object name. Valid names need no escaping in a URL.
fn name(text: &str) -> Result<String, &'static str> {
    let takes = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    if !text.is_empty() && !text.starts_with('.') && text.bytes().all(takes) {
        Ok(text.to_owned())
    } else {
        Err("must be lower-case letters, digits, `-` and `.`")
    }
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("must be KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Failure to create the Secrets.
#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    /// The process does not run in a pod.
    #[error("{0} is not set: this command must run in a Kubernetes pod")]
    NoPod(&'static str),
    /// The pod has no service account.
    #[error(
        "failed to read {}; the pod needs a service account token (automountServiceAccountToken: true)",
        file.display()
    )]
    NoAccount {
        /// A file that each pod with a service account has.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The API server's CA certificate cannot be loaded.
    #[error("failed to load the API server's CA certificate")]
    Trust(#[from] TlsError),
    /// The API server did not respond.
    #[error("no response from the API server at {server}; check whether a network policy blocks this pod")]
    Unreachable {
        /// The server's address.
        server: String,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// The service account lacks a permission.
    #[error("the pod's service account may not {verb} the Secret {name}: its Role must allow that ({said})")]
    Forbidden {
        /// `get` or `create`.
        verb: &'static str,
        /// The Secret.
        name: String,
        /// Message of the API server.
        said: String,
    },
    /// The API server rejected the request for another reason.
    #[error("the API server rejected the request to {verb} the Secret {name}: {status}: {said}")]
    Refused {
        /// `get` or `create`.
        verb: &'static str,
        /// The Secret.
        name: String,
        /// The HTTP status.
        status: u16,
        /// Message of the API server.
        said: String,
    },
    /// Two Secrets must have certificates from the same CA, but only one of them exists.
    #[error(
        "the Secret {there} exists but {missing} does not, and a new certificate would not match; delete {there} too \
         and run the command again; nodes and edges will not trust each other until all have the new certificates"
    )]
    Unmatched {
        /// The existing Secret.
        there: String,
        /// The missing Secret.
        missing: String,
    },
    /// A host is not a valid name for a certificate, or random number generation failed.
    #[error("failed to create the certificate")]
    Certificate(#[from] rcgen::Error),
    /// A key or token cannot be generated.
    #[error(transparent)]
    Random(#[from] CtlError),
}

/// Creates the missing Secrets and prints a line for each.
///
/// # Errors
/// [`SecretsError`]. Secrets created before the error remain, and the next run creates the rest.
pub fn run(arguments: Arguments) -> LocalBoxFuture<'static, Result<(), SecretsError>> {
    Box::pin(async move {
        let api = Api::of_pod(&arguments.namespace, &arguments.labels)?;
        arguments.make(&api).await
    })
}

impl Arguments {
    async fn make(&self, api: &Api) -> Result<(), SecretsError> {
        if let Some(nodes) = &self.node_tls {
            self.of_cluster(api, nodes).await?;
        }
        if let Some(name) = &self.https {
            create_if_missing(api, name, Kind::Tls, || Ok(certificates::of_hosts(&self.hosts)?)).await?;
        }
        if let Some(name) = &self.kek {
            create_if_missing(api, name, Kind::Opaque, key_encryption_key).await?;
        }
        if let Some(name) = &self.credentials {
            create_if_missing(api, name, Kind::Opaque, || administrator(&self.scl_base)).await?;
        }
        Ok(())
    }

    /// Creates the Secrets for the node and edge certificates.
    async fn of_cluster(&self, api: &Api, nodes: &str) -> Result<(), SecretsError> {
        // Read the edges' Secret first. It is created last, so if it exists without the nodes' Secret, the nodes'
        // Secret was deleted.
        let edges = match &self.edge_tls {
            Some(edges) => Some((edges, api.get(edges).await?)),
            None => None,
        };
        let unmatched = |there: &str, missing: &str| SecretsError::Unmatched {
            there: there.to_owned(),
            missing: missing.to_owned(),
        };
        let of_nodes = match api.get(nodes).await? {
            Some(found) => {
                report(nodes, false)?;
                found
            }
            None => {
                if let Some((edges, Some(_))) = edges {
                    return Err(unmatched(edges, nodes));
                }
                let entries = certificates::of_cluster()?;
                let is_ours = api.create(nodes, Kind::Tls, &entries).await?;
                report(nodes, is_ours)?;
                if is_ours {
                    entries
                } else {
                    // Another run created the Secret first; the edges' certificate has to match it.
                    api.get(nodes).await?.unwrap_or_default()
                }
            }
        };
        match edges {
            None => {}
            Some((edges, Some(_))) => report(edges, false)?,
            Some((edges, None)) => {
                let copy = certificates::of_edges(&of_nodes).ok_or_else(|| unmatched(nodes, edges))?;
                report(edges, api.create(edges, Kind::Tls, &copy).await?)?;
            }
        }
        Ok(())
    }
}

/// Creates a Secret that does not depend on others, if it is missing.
async fn create_if_missing(
    api: &Api,
    name: &str,
    kind: Kind,
    make: impl FnOnce() -> Result<Entries, SecretsError>,
) -> Result<(), SecretsError> {
    let is_there = api.get(name).await?.is_some();
    Ok(report(name, !is_there && api.create(name, kind, &make()?).await?)?)
}

fn report(name: &str, is_made: bool) -> Result<(), CtlError> {
    let result = if is_made { "created" } else { "already exists, unchanged" };
    print(format_args!("{name}: {result}\n")).map_err(CtlError::Print)
}

fn key_encryption_key() -> Result<Entries, SecretsError> {
    Ok(Entries::from([("kek".to_owned(), generate_key()?.to_string())]))
}

/// Generates a key-encryption key, in hexadecimal.
pub(crate) fn generate_key() -> Result<Zeroizing<String>, CtlError> {
    let mut bytes = Zeroizing::new([0; KEY_OCTETS]);
    rand::fill(bytes.as_mut()).map_err(|_| CtlError::Random)?;
    Ok(to_hex(bytes.as_ref()))
}

/// Creates a token for the sclBase entity, which has all permissions.
fn administrator(scl_base: &str) -> Result<Entries, SecretsError> {
    let token = token::draw()?.to_string();
    // A JSON string is a valid TOML string.
    let entity = serde_json::Value::from(scl_base);
    let credentials = format!("[[credentials]]\ntoken = \"{token}\"\nentity = {entity}\n");
    Ok(Entries::from([("credentials.toml".to_owned(), credentials), ("token".to_owned(), token)]))
}
