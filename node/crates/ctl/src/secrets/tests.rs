//! `banyan secrets` against an API server that grants exactly what the chart's Role grants.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::tests::{MockNode, web};
use banyan_client::{Tls, connect};
use banyan_net::tls::{self, KeyFiles};
use banyan_program::error_chain::with_causes;
use banyan_proto::v1::{StatusRequest, admin_client::AdminClient};
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Parser;
use http::{Method, Request};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    error::Error,
    fs,
    sync::{Arc, Mutex},
};
use tempfile::TempDir;
use tonic::transport::{Certificate, Identity, ServerTlsConfig};

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    arguments: Arguments,
}

/// Arguments with which the chart's job runs the command.
const CALLED: &[&str] = &[
    "secrets",
    "--namespace=scl",
    "--node-tls=banyan-node-tls",
    "--edge-tls=banyan-edge-tls",
    "--https=banyan-https",
    "--kek=banyan-kek",
    "--credentials=banyan-credentials",
    "--scl-base=/m2m",
    "--label=app.kubernetes.io/instance=banyan",
    "--label=app.kubernetes.io/name=banyan",
    "--host=nscl.example.com",
    "--host=banyan-edge",
];

const NAMES: [&str; 5] =
    ["banyan-node-tls", "banyan-edge-tls", "banyan-https", "banyan-kek", "banyan-credentials"];

type Stored = Arc<Mutex<BTreeMap<String, Value>>>;

/// An API server, and the service account of a pod.
struct Cluster {
    secrets: Stored,
    account: TempDir,
    web: web::Web,
}

impl Cluster {
    /// Starts a server whose Role permits `get` on some Secrets and, if `create` is set, creating any Secret.
    async fn start(get: &'static [&'static str], create: bool) -> Cluster {
        let account = tempfile::tempdir().unwrap();
        let made = certificates::of_hosts(&["127.0.0.1".to_owned()]).unwrap();
        write(&account, "", &made);
        fs::write(account.path().join("token"), "of-the-job\n").unwrap();
        let files =
            KeyFiles { certificate: account.path().join("tls.crt"), key: account.path().join("tls.key") };
        let secrets = Stored::default();
        let stored = secrets.clone();
        let answer = move |request: &Request<String>| answer(&stored, get, create, request);
        let web = web::serve(Some(tls::server(&files, None).unwrap()), answer).await;
        Cluster { secrets, account, web }
    }

    fn api(&self) -> Api {
        let labels = &arguments(CALLED).labels;
        Api::at(self.web.address.clone(), self.account.path(), "scl", labels).unwrap()
    }

    async fn run(&self) -> Result<(), SecretsError> {
        arguments(CALLED).make(&self.api()).await
    }

    fn stored(&self) -> BTreeMap<String, Value> {
        self.secrets.lock().unwrap().clone()
    }

    fn delete(&self, name: &str) -> Value {
        self.secrets.lock().unwrap().remove(name).unwrap()
    }

    /// Returns a Secret's content, as a pod that mounts it sees it.
    fn entries(&self, name: &str) -> Entries {
        let stored = self.stored();
        let data = stored[name]["data"].as_object().unwrap();
        let text = |value: &Value| {
            String::from_utf8(BASE64_STANDARD.decode(value.as_str().unwrap()).unwrap()).unwrap()
        };
        data.iter().map(|(key, value)| (key.clone(), text(value))).collect()
    }
}

fn arguments(called: &[&str]) -> Arguments {
    Program::try_parse_from(called).unwrap().arguments
}

fn write(dir: &TempDir, prefix: &str, entries: &Entries) {
    for (key, text) in entries {
        fs::write(dir.path().join(format!("{prefix}{key}")), text).unwrap();
    }
}

fn answer(secrets: &Stored, get: &[&str], create: bool, request: &Request<String>) -> (u16, String) {
    let status =
        |code: u16, message: &str| (code, json!({ "kind": "Status", "message": message }).to_string());
    if request.headers().get("authorization").is_none_or(|token| token != "Bearer of-the-job") {
        return status(401, "Unauthorized");
    }
    let Some(below) = request.uri().path().strip_prefix("/api/v1/namespaces/scl/secrets") else {
        return status(403, "secrets is forbidden in that namespace");
    };
    let mut secrets = secrets.lock().unwrap();
    match (request.method(), below.strip_prefix('/')) {
        (&Method::GET, Some(name)) if get.contains(&name) => match secrets.get(name) {
            Some(secret) => (200, secret.to_string()),
            None => status(404, "not found"),
        },
        (&Method::POST, None) if create => {
            let secret: Value = serde_json::from_str(request.body()).unwrap();
            let name = secret["metadata"]["name"].as_str().unwrap().to_owned();
            if secrets.contains_key(&name) {
                return status(409, "already exists");
            }
            let has = |key: &str| secret["data"][key].is_string();
            if secret["type"] == "kubernetes.io/tls" && !(has("tls.crt") && has("tls.key")) {
                return status(422, "data[tls.crt]: Required value");
            }
            secrets.insert(name, secret.clone());
            (201, secret.to_string())
        }
        _ => status(403, "secrets is forbidden"),
    }
}

#[tokio::test]
async fn missing_secrets_are_created_and_existing_ones_are_kept() {
    let cluster = Cluster::start(&NAMES, true).await;
    cluster.run().await.unwrap();
    let first = cluster.stored();
    let mut names: Vec<&str> = first.keys().map(String::as_str).collect();
    names.sort_by_key(|name| NAMES.iter().position(|known| known == name));
    assert_eq!(names, NAMES);
    for secret in first.values() {
        assert_eq!(secret["metadata"]["labels"]["app.kubernetes.io/instance"], "banyan");
        assert_eq!(secret["metadata"]["namespace"], "scl");
    }
    assert_eq!(first["banyan-https"]["type"], "kubernetes.io/tls");
    let kek = cluster.entries("banyan-kek").remove("kek").unwrap();
    assert!(kek.len() == 64 && kek.bytes().all(|digit| digit.is_ascii_hexdigit()));
    let administrator = cluster.entries("banyan-credentials");
    let token = &administrator["token"];
    assert!(token.starts_with("bny_"));
    let expected = format!("[[credentials]]\ntoken = \"{token}\"\nentity = \"/m2m\"\n");
    assert_eq!(administrator["credentials.toml"], expected);

    cluster.run().await.unwrap();
    assert_eq!(cluster.stored(), first);
    for name in ["banyan-https", "banyan-kek", "banyan-credentials"] {
        assert_ne!(cluster.delete(name), Value::Null);
        cluster.run().await.unwrap();
        assert_ne!(cluster.stored()[name]["data"], first[name]["data"], "{name} is a new one");
    }
}

#[tokio::test]
async fn node_and_edge_certificates_match_whichever_secrets_existed() {
    let cluster = Cluster::start(&NAMES, true).await;
    cluster.run().await.unwrap();
    // An interrupted run, or an operator, left only the nodes' Secret.
    let edges = cluster.delete("banyan-edge-tls");
    cluster.run().await.unwrap();
    assert_eq!(cluster.stored()["banyan-edge-tls"], edges);

    let nodes = cluster.delete("banyan-node-tls");
    let refused = cluster.run().await.unwrap_err().to_string();
    let expected = "the Secret banyan-edge-tls exists but banyan-node-tls does not";
    assert!(refused.starts_with(expected) && refused.contains("delete banyan-edge-tls too"), "{refused}");
    assert!(!cluster.stored().contains_key("banyan-node-tls"));

    // The nodes' Secret was not created by this command.
    let mut other = nodes.clone();
    other["data"].as_object_mut().unwrap().remove("edge.key").unwrap();
    cluster.secrets.lock().unwrap().insert("banyan-node-tls".to_owned(), other);
    cluster.delete("banyan-edge-tls");
    let refused = cluster.run().await.unwrap_err();
    assert!(
        matches!(&refused, SecretsError::Unmatched { there, .. } if there == "banyan-node-tls"),
        "{refused}"
    );

    // Two concurrent runs.
    cluster.secrets.lock().unwrap().clear();
    let (one, other) = tokio::join!(cluster.run(), cluster.run());
    one.and(other).unwrap();
    let nodes = cluster.entries("banyan-node-tls");
    let edges = cluster.entries("banyan-edge-tls");
    assert_eq!((&nodes["ca.crt"], &nodes["edge.crt"]), (&edges["ca.crt"], &edges["tls.crt"]));
}

#[tokio::test]
async fn an_edge_connects_to_a_node_with_the_generated_certificates() {
    let cluster = Cluster::start(&NAMES, true).await;
    cluster.run().await.unwrap();
    let nodes = cluster.entries("banyan-node-tls");
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(&nodes["tls.crt"], &nodes["tls.key"]))
        .client_ca_root(Certificate::from_pem(&nodes["ca.crt"]));
    let node = MockNode::start(Some(tls)).await;

    let dir = tempfile::tempdir().unwrap();
    write(&dir, "edge-", &cluster.entries("banyan-edge-tls"));
    write(&dir, "https-", &cluster.entries("banyan-https"));
    let file = |name: &str| dir.path().join(name);
    let ask = async |certificate: &str| {
        let tls = Tls {
            ca: file("edge-ca.crt"),
            certificate: file(&format!("{certificate}-tls.crt")),
            key: file(&format!("{certificate}-tls.key")),
        };
        let channel = connect(&node.address, Some(&tls)).await?;
        AdminClient::new(channel).status(StatusRequest::default()).await?;
        Ok::<_, Box<dyn Error>>(())
    };
    ask("edge").await.unwrap();
    assert!(ask("https").await.is_err(), "the device-facing certificate must not grant cluster access");
}

#[tokio::test]
async fn errors_state_the_remedy() {
    let cluster = Cluster::start(&NAMES[1..], true).await;
    let said = cluster.run().await.unwrap_err().to_string();
    assert!(said.contains("may not get the Secret banyan-node-tls: its Role must allow that"), "{said}");

    let cluster = Cluster::start(&NAMES, false).await;
    let said = cluster.run().await.unwrap_err().to_string();
    assert!(said.contains("may not create the Secret banyan-node-tls"), "{said}");

    fs::write(cluster.account.path().join("token"), "of-another").unwrap();
    let said = cluster.run().await.unwrap_err().to_string();
    assert!(
        said.contains("rejected the request to get the Secret banyan-edge-tls: 401: Unauthorized"),
        "{said}"
    );

    // A server that the service account's CA did not certify.
    let other = certificates::of_hosts(&["127.0.0.1".to_owned()]).unwrap();
    fs::write(cluster.account.path().join("ca.crt"), &other["ca.crt"]).unwrap();
    let said = with_causes(&cluster.run().await.unwrap_err());
    assert!(said.contains("no response from") && said.contains("certificate"), "{said}");

    let empty = tempfile::tempdir().unwrap();
    let nothing = Api::at(cluster.web.address.clone(), empty.path(), "scl", &[]);
    let said = nothing.err().unwrap().to_string();
    assert!(said.contains("automountServiceAccountToken"), "{said}");
}

#[test]
fn invalid_options_are_rejected() {
    let parse = |options: &[&str]| {
        let all = ["secrets", "--namespace=scl"].iter().chain(options);
        Program::try_parse_from(all).map(drop).map_err(|error| error.to_string())
    };
    parse(&["--kek=a"]).unwrap();
    for (options, said) in [
        (&[][..], "required"),
        (&["--edge-tls=a"], "--node-tls"),
        (&["--https=a"], "--host"),
        (&["--kek=a/b"], "must be lower-case"),
        (&["--kek=a", "--label=b"], "must be KEY=VALUE"),
    ] {
        let seen = parse(options).unwrap_err();
        assert!(seen.contains(said), "{options:?}: {seen}");
    }
}
