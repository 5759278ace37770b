//! `banyan secrets`: creates the Kubernetes Secrets that an installation needs: certificates, the key-encryption key,
//! the administrator's token.
//!
//! Existing Secrets are left alone, so the command can run again at any time, and two runs at once do no harm. It needs
//! no more rights than to `get` the named Secrets and to `create` Secrets.
//!
//! Certificates of nodes and edges come from one CA whose key is not kept, so a certificate made later could not match.
//! Therefore the nodes' Secret is made first and also holds the edges' certificate, from which the edges' Secret is
//! copied; the owner of a node's key may do more than an edge anyway. The certificate for devices comes from another
//! CA: a host may have the name of a role, and would get that role.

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
    /// Name or address of the edges, for the certificate that devices see; can be repeated
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Path of sclBase; the administrator's token is valid for its entity
    #[arg(long, value_name = "PATH", default_value = "/m2m")]
    scl_base: String,
    /// Secret for the nodes' certificate: ca.crt, tls.crt, tls.key
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    node_tls: Option<String>,
    /// Secret for the edges' certificate for connections to nodes, from the same CA
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets", requires = "node_tls")]
    edge_tls: Option<String>,
    /// Secret for the certificate that devices see, from a CA of its own
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets", requires = "hosts")]
    https: Option<String>,
    /// Secret for the key-encryption key: kek
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    kek: Option<String>,
    /// Secret for the administrator's token: token, and credentials.toml for `banyan-edge --credentials`
    #[arg(long, value_name = "SECRET", value_parser = name, group = "secrets")]
    credentials: Option<String>,
}

/// Parses the name of a Kubernetes object; it needs no escapes in a URL.
fn name(text: &str) -> Result<String, &'static str> {
    let takes = |octet: u8| octet.is_ascii_lowercase() || octet.is_ascii_digit() || b"-.".contains(&octet);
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
    #[error("{0} is not set: this is for a pod of Kubernetes")]
    NoPod(&'static str),
    /// The pod has no service account.
    #[error(
        "{} cannot be read: the pod needs the token of a service account, automountServiceAccountToken: true",
        file.display()
    )]
    NoAccount {
        /// A file that each pod with a service account has.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The CA of the API server cannot be used.
    #[error("the CA of the API server cannot be used")]
    Trust(#[from] TlsError),
    /// The API server does not answer.
    #[error(
        "the API server at {server} does not answer: is there a network policy that keeps this pod from it?"
    )]
    Unreachable {
        /// Its address.
        server: String,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// The service account lacks a right.
    #[error("the pod's service account may not {verb} the Secret {name}: its Role must allow that ({said})")]
    Forbidden {
        /// `get` or `create`.
        verb: &'static str,
        /// The Secret.
        name: String,
        /// Message of the API server.
        said: String,
    },
    /// The API server refuses for another reason.
    #[error("the API server refuses to {verb} the Secret {name}: {status}: {said}")]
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
    /// Only one of two Secrets exists whose certificates must come from the same CA.
    #[error(
        "the Secret {there} is there and {missing} is not, and a new one would not match it: delete {there}, too, \
         and run this again; nodes and edges do not trust each other until all have the new ones"
    )]
    Unmatched {
        /// The existing Secret.
        there: String,
        /// The missing Secret.
        missing: String,
    },
    /// A host is no valid name for a certificate, or there are no random numbers.
    #[error("the certificate cannot be made")]
    Certificate(#[from] rcgen::Error),
    /// A key or token cannot be generated.
    #[error(transparent)]
    Random(#[from] CtlError),
}

/// Creates the missing Secrets and prints a line for each.
///
/// # Errors
/// [`SecretsError`]; Secrets created before the error stay, and the next run continues from there.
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

    /// Creates the Secrets for the certificates of nodes and edges.
    async fn of_cluster(&self, api: &Api, nodes: &str) -> Result<(), SecretsError> {
        // The edges' Secret is read first. It is created last, so if it exists without the nodes' Secret, that one was
        // deleted.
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
    let result = if is_made { "made" } else { "is there, left as it is" };
    print(format_args!("{name}: {result}\n")).map_err(CtlError::Print)
}

fn key_encryption_key() -> Result<Entries, SecretsError> {
    Ok(Entries::from([("kek".to_owned(), draw_key()?.to_string())]))
}

/// Draws a key-encryption key, as hexadecimal digits.
pub(crate) fn draw_key() -> Result<Zeroizing<String>, CtlError> {
    let mut octets = Zeroizing::new([0; KEY_OCTETS]);
    rand::fill(octets.as_mut()).map_err(|_| CtlError::Random)?;
    Ok(to_hex(octets.as_ref()))
}

/// Creates a token for the entity of sclBase, which may do everything.
fn administrator(scl_base: &str) -> Result<Entries, SecretsError> {
    let token = token::draw()?.to_string();
    // A JSON string is a valid TOML string.
    let entity = serde_json::Value::from(scl_base);
    let credentials = format!("[[credentials]]\ntoken = \"{token}\"\nentity = {entity}\n");
    Ok(Entries::from([("credentials.toml".to_owned(), credentials), ("token".to_owned(), token)]))
}
