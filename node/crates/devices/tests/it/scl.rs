//! An in-process SCL with one node and two edges, and helpers that send an application's requests to it.

use banyan_edge::Edge;
use banyan_http::{Client, ClientConfig};
use banyan_member::{
    config::{Config, KeySettings},
    node::{self, Node},
};
use banyan_testkit::wait::{TIMEOUT, eventually, until};
use bytes::Bytes;
use http::{Request, Response, Uri, header};
use serde_json::{Value, json};
use std::{collections::HashMap, fs, net::SocketAddr, time::Duration};
use tokio::{net::TcpListener, runtime, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// The setting `coap.awake_ms` of the edges.
pub(crate) const AWAKE: Duration = Duration::from_millis(500);
pub(crate) const PROFILE: &str = "/m2m/presets/profile";

pub(crate) struct Scl {
    /// The CoAP listeners of the two edges.
    pub(crate) coap: [SocketAddr; 2],
    http: SocketAddr,
    client: Client,
}

/// Runs a test against a new SCL.
pub(crate) fn with_scl(test: impl AsyncFnOnce(&Scl)) {
    let directory = tempfile::tempdir().unwrap();
    let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let kek = directory.path().join("kek");
        fs::write(&kek, "5a".repeat(32)).unwrap();
        let config = Config {
            data: Some(directory.path().join("data")),
            listen: Some(address),
            founders: vec![address.to_string()],
            replication_factor: 1,
            shards: 2,
            plaintext: true,
            keys: KeySettings { kek: Some(kek), ..KeySettings::default() },
            ..Config::default()
        };
        let config = config.check().unwrap();
        let store = node::open(&config.data, config.storage.clone()).await.unwrap();
        let node = Node::start_on(config, store, listener).await.unwrap();
        let not_ready = node.readiness();
        let (stop_node, stop_edges) = (CancellationToken::new(), CancellationToken::new());
        let node = tokio::spawn(node.run(stop_node.clone().cancelled_owned()));
        until("the node is ready", || not_ready().is_none()).await;

        let client = Client::new(ClientConfig::default());
        let mut edges = JoinSet::new();
        let (http, first) = start_edge(address, &mut edges, &stop_edges).await;
        let (_, second) = start_edge(address, &mut edges, &stop_edges).await;
        test(&Scl { coap: [first, second], http, client }).await;

        stop_edges.cancel();
        edges.join_all().await;
        stop_node.cancel();
        node.await.unwrap().unwrap();
    });
}

/// Starts an edge and waits until it is ready. Returns its HTTP and CoAP addresses.
async fn start_edge(
    node: SocketAddr,
    tasks: &mut JoinSet<()>,
    stop: &CancellationToken,
) -> (SocketAddr, SocketAddr) {
    let any = Some(SocketAddr::from(([127, 0, 0, 1], 0)));
    let mut config = banyan_edge::Config {
        listen: any,
        admin: any,
        nodes: vec![node.to_string()],
        plaintext: true,
        open: true,
        drain_timeout_ms: 500,
        ..banyan_edge::Config::default()
    };
    config.coap.listen = any;
    config.coap.awake_ms = AWAKE.as_millis().try_into().unwrap();
    let edge = Edge::bind(config).await.unwrap();
    let (addresses, coap) = (edge.addresses(), edge.coap_address().unwrap());
    let stopped = stop.clone().cancelled_owned();
    tasks.spawn(async move { edge.serve(stopped).await.unwrap() });
    eventually(TIMEOUT, async || banyan_http::ready::ask(addresses.admin).await).await;
    (addresses.http.unwrap(), coap)
}

impl Scl {
    async fn send(&self, method: &str, path: &str, accept: &str, body: Option<Value>) -> Response<String> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.http))
            .header(header::FROM, "/m2m")
            .header(header::ACCEPT, accept)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.map(|body| Bytes::from(body.to_string())).unwrap_or_default());
        let response = self.client.send(request.unwrap(), TIMEOUT).await.unwrap();
        response.map(|body| String::from_utf8_lossy(&body).into_owned())
    }

    /// Returns a response that must have this status.
    pub(crate) async fn expect(
        &self,
        status: u16,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Response<String> {
        let response = self.send(method, path, "application/json", body).await;
        assert_eq!(response.status(), status, "{method} {path}: {}", response.body());
        response
    }

    /// Updates a resource. The response has no body if the node cannot read the members after the write.
    pub(crate) async fn update(&self, path: &str, body: Value) {
        let response = self.send("PUT", path, "application/json", Some(body)).await;
        assert!(matches!(response.status().as_u16(), 200 | 204), "PUT {path}: {response:?}");
    }

    pub(crate) async fn text_at(&self, path: &str) -> String {
        self.send("GET", path, "application/json, */*;q=0.1", None).await.into_body()
    }

    pub(crate) async fn csv_at(&self, path: &str) -> String {
        self.send("GET", path, "text/csv", None).await.into_body()
    }

    /// Waits until the representation of a resource contains a text, and returns it.
    pub(crate) async fn wait_for_text(&self, path: &str, wanted: &str) -> String {
        let attempt = async || match self.text_at(path).await {
            text if text.contains(wanted) => Ok(text),
            text => Err(format!("{path} does not contain {wanted}: {text}")),
        };
        eventually(TIMEOUT, attempt).await
    }

    pub(crate) async fn wait_for_temperature(&self, device: &str, value: f64) {
        let latest = format!("/m2m/scls/{device}/containers/temperature/contentInstances/latest/content");
        self.wait_for_text(&latest, &format!("\"v\":{value}")).await;
    }

    /// Creates a mgmtObj that mirrors a device object, and returns its path.
    pub(crate) async fn show(&self, device: &str, original: &str) -> String {
        let objects = format!("/m2m/scls/{device}/mgmtObjs");
        let body = json!({"mgmtObj": {"id": "object", "moID": "urn:oma:lwm2m", "originalMO": original}});
        self.expect(201, "POST", &objects, Some(body)).await;
        format!("{objects}/object")
    }

    /// Starts a command, and returns the path of its execInstance.
    pub(crate) async fn execute(&self, device: &str, command: &str, arguments: &[(&str, &str)]) -> String {
        let path = format!("/m2m/scls/{device}/mgmtObjs/{command}");
        self.wait_for_text(&path, "cmdType").await;
        let arguments: Vec<_> =
            arguments.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
        let body = json!({"execReqArgs": {"execReqArg": arguments}});
        let response = self.expect(202, "POST", &format!("{path}/execEnable"), Some(body)).await;
        let location: Uri = response.headers()[header::LOCATION].to_str().unwrap().parse().unwrap();
        location.path().to_owned()
    }

    /// Runs a command, and returns its results by name.
    pub(crate) async fn run(
        &self,
        device: &str,
        command: &str,
        arguments: &[(&str, &str)],
    ) -> HashMap<String, String> {
        self.results(&self.execute(device, command, arguments).await).await
    }

    /// Waits until a command has finished, and returns its results by name.
    pub(crate) async fn results(&self, execution: &str) -> HashMap<String, String> {
        let instance: Value = serde_json::from_str(&self.wait_for_text(execution, "FINISHED").await).unwrap();
        let items = instance["execInstance"]["execResult"]["execResultItem"].as_array().unwrap().iter();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        items.map(|item| (text(&item["name"]), text(&item["value"]))).collect()
    }

    /// Waits until the server has stored that a device is described and observed.
    pub(crate) async fn wait_for_setup(&self, device: &str) {
        let attempt = async || match self.text_at(&format!("/m2m/scls/{device}/mgmtObjs/registration")).await
        {
            text if text.contains(r#"isDescribed\":true"#) && !text.contains("pending") => Ok(()),
            text => Err(text),
        };
        eventually(TIMEOUT, attempt).await;
    }

    /// Returns the readings in a device's container as `name,value,unit`, oldest first.
    pub(crate) async fn readings(&self, device: &str, container: &str) -> Vec<String> {
        let table = self.csv_at(&format!("/m2m/scls/{device}/containers/{container}/readings")).await;
        table.lines().skip(1).filter_map(|line| Some(line.split_once(',')?.1.to_owned())).collect()
    }

    /// Sets the preset for all devices, and waits until the node uses it.
    pub(crate) async fn set_profile(&self, values: Value) {
        let attempt = async || match self
            .send("PUT", PROFILE, "application/json", Some(json!({"values": values})))
            .await
        {
            response if response.status().is_success() => Ok(()),
            response => Err(response.into_body()),
        };
        eventually(TIMEOUT, attempt).await;
        let probe = "/m2m/devices/probe";
        self.send("PUT", probe, "application/json", Some(json!({"protocol": "lwm2m"}))).await;
        for value in values.as_object().unwrap().values() {
            self.wait_for_text(probe, &value.to_string()).await;
        }
    }

    pub(crate) async fn wait_for_success(&self, execution: &str) {
        let results = self.results(execution).await;
        assert_eq!(results["faultCode"], "0", "{results:?}");
    }
}
