//! The MQTT and WebSocket bindings: requests, and notifications that find their receiver at any edge.

use std::time::Duration;

use banyan_codec::onem2m::{Serialization, Specializations};
use banyan_testkit::mqtt::{PUBLISH, clients::read_packet, publish_packet, split_publish, subscribe_packet};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::mqtt::{Connection, Login, QoS};
use cluster_tests::onem2m::Application;
use futures_util::{SinkExt, StreamExt, future::join_all};
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Message, protocol::Role};

use crate::support::{beside, cluster};

const LIMIT: Duration = Duration::from_secs(180);
const QUIET: Duration = Duration::from_secs(1);
const JSON: &str = "Content-Type: application/json\r\n";
const NOTIFICATION: &str = r#"{"m2m:sgn":{"sur":"x"}}"#;

fn config() -> Config {
    Config { onem2m: true, mqtt: true, ..Config::default() }
}

fn ae(name: &str) -> Json {
    json!({ "m2m:ae": { "rn": name, "api": "Ntest", "rr": true, "srv": ["3"], "poa": ["mqtt://broker"] } })
}

/// Returns a request primitive of release 3.
fn create(from: &str, to: &str, number: u32, content: Json) -> Json {
    json!({ "op": 1, "fr": from, "to": to, "ty": number, "rqi": "r", "rvi": "3", "pc": content })
}

async fn store(client: &mut Application, container: &str, value: &str) {
    let instance = json!({ "m2m:cin": { "con": value } });
    client.create(container, 4, &instance).await.expect("a response").expect(2001);
}

fn value_in(notification: &Json) -> &str {
    notification["pc"]["m2m:sgn"]["nev"]["rep"]["m2m:cin"]["con"].as_str().unwrap_or_default()
}

async fn connect(cluster: &Cluster, edge: usize, client_id: &str) -> Connection {
    let stream = TcpStream::connect(cluster.mqtt(edge)).await.expect("the edge listens");
    Connection::open(stream, Login { client_id, is_persistent: true, keep_alive_s: 0 })
        .await
        .expect("a CONNACK")
}

async fn receive(connection: &mut Connection) -> (String, Json) {
    let message = connection.receive().await.expect("a message");
    connection.acknowledge(&message).await.expect("the connection is open");
    (message.topic, serde_json::from_str(&message.payload).expect("JSON"))
}

async fn request(connection: &mut Connection, topic: &str, request: &Json) -> (String, Json) {
    connection.publish(topic, &request.to_string(), QoS::AtLeastOnce).await.expect("a PUBACK");
    receive(connection).await
}

#[test]
fn mqtt_requests_get_responses_and_are_not_stored() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { edges: 1, ..config() }).await;
        let mut client = connect(&cluster, 0, "device").await;
        client.subscribe("/oneM2M/#", QoS::AtLeastOnce).await.expect("a SUBACK");
        let (topic, response) =
            request(&mut client, "/oneM2M/reg_req/any/id-in/json", &create("Cm", "cse-in", 2, ae("m"))).await;
        assert_eq!(
            (topic.as_str(), &response["rsc"]),
            ("/oneM2M/reg_resp/any/id-in/json", &json!(2001)),
            "{response}"
        );
        let legacy = json!({ "op": "1", "fr": "Cm", "to": "/cse-in/m", "ty": "3", "rqi": "r", "pc": { "m2m:cnt": { "rn": "d", "mni": "5" } } });
        let search =
            json!({ "op": 2, "fr": "Cm", "to": "Cm", "rqi": 7, "rvi": "3", "fc": { "fu": 1, "ty": [3] } });
        for (receiver, primitive, code, text) in [
            ("id-in", json!({ "m2m:rqp": legacy }), 2001, r#""mni":5"#),
            ("id-in", search.clone(), 2000, r#"{"m2m:uril":["cse-in/m/d"]}"#),
            // Many devices send a constant request identifier.
            ("id-in", create("Cm", "cse-in/m/d", 4, json!({ "m2m:cin": { "con": "1" } })), 2001, r#""st":1"#),
            ("id-in", create("Cm", "cse-in/m/d", 4, json!({ "m2m:cin": { "con": "1" } })), 2001, r#""st":2"#),
            ("id-in", json!({ "op": 2, "to": "Cm", "rqi": "r", "rvi": "3" }), 4000, "fr: missing"),
            ("id-in", json!({ "op": 2, "fr": "Cm", "to": "Cm", "rqet": "20200101T000000" }), 4008, "rqet: "),
            ("id-in", json!({ "op": 9, "fr": "Cm", "to": "Cm" }), 4000, "op: expected"),
            ("id-in", json!([1]), 4000, "primitive: expected JSON"),
            ("id-mn", search, 4004, "another CSE"),
        ] {
            let (topic, response) =
                request(&mut client, &format!("/oneM2M/req/Cm/{receiver}/json"), &primitive).await;
            assert_eq!(topic, format!("/oneM2M/resp/Cm/{receiver}/json"));
            assert!(
                response["rsc"] == code && response.to_string().contains(text),
                "{primitive}: {response}"
            );
        }
        // The response to the next request is the first to arrive.
        let mut silent = create("Cm", "cse-in/m/d", 4, json!({ "m2m:cin": { "con": "silent" } }));
        silent["rt"] = json!({ "rtv": 5 });
        let topic = "/oneM2M/req/Cm/id-in/json";
        client.publish(topic, &silent.to_string(), QoS::AtLeastOnce).await.expect("a PUBACK");
        let latest = json!({ "op": 2, "fr": "Cm", "to": "Cm/d/la", "rqi": "next", "rvi": "3" });
        let (_, response) = request(&mut client, topic, &latest).await;
        assert_eq!((&response["rqi"], &response["pc"]["m2m:cin"]["con"]), (&json!("next"), &json!("silent")));
        // A client that cannot receive the reason for a failure gets no acknowledgement.
        let mut deaf = connect(&cluster, 0, "deaf").await;
        assert!(deaf.publish("/oneM2M/value", "21.5", QoS::AtLeastOnce).await.is_err());
        let mut administrator = Application::new(&cluster.edges()[0], "CAdmin");
        assert_eq!(administrator.retrieve("cse-in/oneM2M").await.expect("a response").code, 4004);
    });
}

#[test]
#[ignore = "gate"]
fn an_mqtt_client_at_another_edge_is_verified_and_approves_updates() {
    beside(LIMIT, || async {
        let cluster = cluster(config()).await;
        let [mut owner, mut operator] = ["Cm", "CAdmin"].map(|id| Application::new(&cluster.edges()[0], id));
        owner.create("cse-in", 2, &ae("m")).await.expect("a response").expect(2001);
        let response = operator.send("POST", "Cm", JSON, NOTIFICATION).await.expect("a response");
        assert!(response.expect(5103).to_string().contains("Cm is not connected"));
        let mut device = connect(&cluster, 1, "device").await;
        device.subscribe("/oneM2M/req/+/Cm/#", QoS::AtLeastOnce).await.expect("a SUBACK");
        // The delay exceeds the time after which an edge tries another node, which must not repeat the request.
        let mut respond = async |code: u16| {
            let (_, request) = receive(&mut device).await;
            sleep(2 * QUIET).await;
            let response = json!({ "rsc": code, "rqi": request["rqi"] }).to_string();
            device
                .publish("/oneM2M/resp/id-in/Cm/json", &response, QoS::AtLeastOnce)
                .await
                .expect("a PUBACK");
            request["pc"]["m2m:sgn"].clone()
        };
        for (name, target) in [("by-id", "Cm"), ("by-url", "mqtt://broker/Cm")] {
            owner
                .create("Cm", 3, &json!({ "m2m:cnt": { "rn": name } }))
                .await
                .expect("a response")
                .expect(2001);
            let (address, subscription) =
                (format!("Cm/{name}"), json!({ "m2m:sub": { "enc": { "net": [7] }, "nu": [target] } }));
            if target == "Cm" {
                for (code, expected) in [(4000, 5204), (2000, 2001)] {
                    let (response, request) =
                        tokio::join!(operator.create(&address, 23, &subscription), respond(code));
                    response.expect("a response").expect(expected);
                    assert_eq!(request["vrq"], true);
                }
            } else {
                owner.create(&address, 23, &subscription).await.expect("a response").expect(2001);
            }
            for (code, expected) in [(4103, 4127), (2000, 2004)] {
                let changes = json!({ "m2m:cnt": { "lbl": [format!("{name}-{code}")] } });
                let body = changes.to_string();
                let (response, request) =
                    tokio::join!(operator.send("PUT", &address, JSON, &body), respond(code));
                response.expect("a response").expect(expected);
                assert_eq!(request["nev"]["rep"], changes);
            }
        }
    });
}

#[test]
fn a_time_series_stores_a_published_reading_once() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { edges: 1, ..config() }).await;
        let mut owner = Application::new(&cluster.edges()[0], "Cm");
        owner.create("cse-in", 2, &ae("m")).await.expect("a response").expect(2001);
        owner.create("Cm", 29, &json!({ "m2m:ts": { "rn": "s" } })).await.expect("a response").expect(2001);
        let reading = |value: u8| json!({ "time": "2026-03-01T11:00:00Z", "value": value }).to_string();
        for (payload, is_accepted) in
            [(reading(1), true), (reading(1), true), (reading(2), false), ("3".to_owned(), false)]
        {
            let mut client = connect(&cluster, 0, "meter").await;
            assert_eq!(
                client.publish("Cm/s", &payload, QoS::AtLeastOnce).await.is_ok(),
                is_accepted,
                "{payload}"
            );
        }
        let series = owner.retrieve("Cm/s?rcn=4").await.expect("a response").expect(2000);
        assert_eq!(series["m2m:ts"]["cni"], 1, "{series}");
        assert_eq!(series["m2m:ts"]["m2m:tsi"][0]["dgt"], "20260301T110000,000", "{series}");
    });
}

#[test]
fn an_mqtt_client_gets_responses_and_notifications_in_its_serialization() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { edges: 1, ..config() }).await;
        let mut client = connect(&cluster, 0, "device").await;
        client.subscribe("/oneM2M/#", QoS::AtLeastOnce).await.expect("a SUBACK");
        for (id, serialization) in [("Cxml", Serialization::Xml), ("Ccbor", Serialization::HexCbor)] {
            let name = serialization.name();
            let subscription =
                json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": [format!("mqtt://broker/{id}")] } });
            let (mut topics, mut messages) = (Vec::new(), Vec::new());
            for (request, count) in [
                (create(id, "cse-in", 2, ae(id)), 1),
                (create(id, id, 3, json!({ "m2m:cnt": { "rn": "c" } })), 1),
                (create(id, &format!("{id}/c"), 23, subscription), 1),
                (create(id, &format!("{id}/c"), 4, json!({ "m2m:cin": { "con": "on" } })), 2),
            ] {
                let (_, payload) = serialization.from_json(request.to_string(), Some("m2m:rqp"));
                let (topic, payload) =
                    (format!("/oneM2M/req/{id}/id-in/{name}"), str::from_utf8(&payload).expect("text"));
                client.publish(&topic, payload, QoS::AtLeastOnce).await.expect("a PUBACK");
                for _ in 0..count {
                    let message = client.receive().await.expect("a message");
                    client.acknowledge(&message).await.expect("the connection is open");
                    let json = serialization.to_json(message.payload.into(), &Specializations::default());
                    let json: Json = serde_json::from_slice(&json.expect("a valid document")).expect("JSON");
                    // nCube Thyme needs this member around a notification in CBOR.
                    let is_notification = message.topic == format!("/oneM2M/req/id-in/{id}/{name}");
                    messages.push(if is_notification { json["m2m:rqp"].clone() } else { json });
                    topics.push(message.topic);
                }
            }
            assert!(topics.iter().all(|topic| topic.ends_with(name)), "{topics:?}");
            assert_eq!(
                messages.iter().filter(|message| message.to_string().contains(r#""rsc":2001"#)).count(),
                4,
                "{messages:?}"
            );
            assert!(messages.iter().any(|message| value_in(message) == "on"), "{messages:?}");
        }
    });
}

#[test]
fn mqtt_notifications_wait_for_their_receiver_across_edges_and_a_leader_kill() {
    beside(LIMIT, || async {
        let mut cluster = cluster(config()).await;
        let mut owner = Application::new(&cluster.edges()[0], "Cled");
        owner.create("cse-in", 2, &ae("led")).await.expect("a response").expect(2001);
        owner.create("Cled", 3, &json!({ "m2m:cnt": { "rn": "c" } })).await.expect("a response").expect(2001);
        let targets = json!(["mqtt://localhost/made-up?ct=json", "mqtt://localhost/plain", "Cled"]);
        let subscription = json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": targets } });
        owner.create("cse-in/led/c", 23, &subscription).await.expect("a response").expect(2001);
        store(&mut owner, "cse-in/led/c", "before anyone listens").await;
        let next = async |connection: &mut Connection, value: &str| {
            let mut topics = Vec::new();
            while topics.len() < 3 {
                let (topic, notification) = receive(connection).await;
                // Delivery is at least once.
                if value_in(&notification) == value && !topics.contains(&topic) {
                    topics.push(topic);
                }
            }
            topics.sort();
            assert_eq!(
                topics,
                ["Cled", "made-up", "plain"].map(|name| format!("/oneM2M/req/id-in/{name}/json"))
            );
        };
        let mut device = connect(&cluster, 1, "device").await;
        device.subscribe("/oneM2M/req/+/+/json", QoS::AtLeastOnce).await.expect("a SUBACK");
        next(&mut device, "before anyone listens").await;

        store(&mut owner, "cse-in/led/c", "unacknowledged").await;
        while !device.receive().await.expect("a message").payload.contains("unacknowledged") {}
        drop(device);
        let leader = cluster.leader("/m2m/applications/Cled").await;
        cluster.kill_node(leader);
        // The session keeps the filter, so the device does not subscribe again.
        let mut device = connect(&cluster, 0, "device").await;
        assert!(device.has_session);
        next(&mut device, "unacknowledged").await;
    });
}

#[test]
#[ignore = "gate"]
fn with_qos_0_a_notification_is_repeated_until_the_receiver_responds() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { edges: 1, ..config() }).await;
        let mut owner = Application::with_headers(&cluster.edges()[0], "X-M2M-Origin: Sthyme\r\n".to_owned());
        owner.create("cse-in", 2, &ae("thyme")).await.expect("a response").expect(2001);
        owner
            .create("Sthyme", 3, &json!({ "m2m:cnt": { "rn": "c" } }))
            .await
            .expect("a response")
            .expect(2001);
        let subscription = json!({ "m2m:sub": { "nu": ["mqtt://localhost/Sthyme?ct=json"] } });
        owner.create("cse-in/thyme/c", 23, &subscription).await.expect("a response").expect(2001);
        let listen = async || {
            let mut stream = TcpStream::connect(cluster.mqtt(0)).await.expect("the edge listens");
            let login = Login { client_id: "", is_persistent: false, keep_alive_s: 0 }.to_packet();
            let subscribe = subscribe_packet(&[0, 1], "/oneM2M/req/+/Sthyme/#", 0);
            stream.write_all(&[login, subscribe].concat()).await.expect("the connection is open");
            (stream, Vec::new())
        };
        let next = async |(stream, input): &mut (TcpStream, Vec<u8>)| loop {
            let (first, body) = read_packet(stream, input).await.expect("a packet");
            if let Some([_, _, payload]) = split_publish(first, &body).filter(|_| first == PUBLISH) {
                return serde_json::from_slice::<Json>(payload).expect("JSON");
            }
        };
        // nCube Thyme responds only to instances, so the update must not block them.
        owner
            .send("PUT", "cse-in/thyme/c", "", r#"{"m2m:cnt":{"lbl":["a"]}}"#)
            .await
            .expect("a response")
            .expect(2004);
        store(&mut owner, "cse-in/thyme/c", "on").await;
        store(&mut owner, "cse-in/thyme/c", "off").await;
        let mut device = listen().await;
        assert_eq!(next(&mut device).await["pc"]["m2m:sgn"]["nev"]["net"], 1);
        assert_eq!(value_in(&next(&mut device).await), "on");
        device = listen().await;
        let repeated = next(&mut device).await;
        assert_eq!(value_in(&repeated), "on");
        let response = json!({ "m2m:rsp": { "rsc": 2001, "rqi": repeated["rqi"] } }).to_string();
        let response = publish_packet(0, "/oneM2M/resp/id-in/Sthyme/json", &[], response.as_bytes());
        device.0.write_all(&response).await.expect("the connection is open");
        assert_eq!(value_in(&next(&mut device).await), "off");
    });
}

#[test]
fn an_mqtt_client_speaks_and_listens_only_for_itself() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { tokens: true, edges: 1, ..config() }).await;
        let log_in = async |id: &str| {
            let output =
                cluster.ctl(&["token", "create", "--for", id, "--label", id], 0).await.expect("a token");
            let token = output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token");
            let mut client = Connection::log_in(cluster.mqtt(0), id, token).await.expect("a CONNACK");
            client.subscribe("/oneM2M/#", QoS::AtLeastOnce).await.expect("a SUBACK");
            let own = format!("/oneM2M/req/{id}/id-in/json");
            assert_eq!(request(&mut client, &own, &create(id, "cse-in", 2, ae(id))).await.1["rsc"], 2001);
            client
        };
        let mut sender = log_in("Ca").await;
        let mut other = log_in("Cb").await;
        let container = |from| create(from, "Cb", 3, json!({ "m2m:cnt": {} }));
        for (originator, from) in [("Ca", "Cb"), ("Cb", "Ca"), ("Cb", "Cb"), ("Ca", "CAdmin")] {
            let (_, response) =
                request(&mut sender, &format!("/oneM2M/req/{originator}/id-in/json"), &container(from)).await;
            assert_eq!(response["rsc"], 4106, "{originator} {from}: {response}");
        }
        // The name in a target does not entitle the subscriber to notify that AE.
        let mut own = async |request_primitive: Json| {
            let (_, response) = request(&mut sender, "/oneM2M/req/Ca/id-in/json", &request_primitive).await;
            assert_eq!(response["rsc"], 2001, "{response}");
        };
        own(create("Ca", "Ca", 3, json!({ "m2m:cnt": { "rn": "c" } }))).await;
        own(create("Ca", "Ca/c", 4, json!({ "m2m:cin": { "con": "first" } }))).await;
        own(create(
            "Ca",
            "Ca/c",
            23,
            json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": ["mqtt://broker/Cb"] } }),
        ))
        .await;
        let instance = create("Ca", "Ca/c", 4, json!({ "m2m:cin": { "con": "private" } })).to_string();
        sender.publish("/oneM2M/req/Ca/id-in/json", &instance, QoS::AtLeastOnce).await.expect("a PUBACK");
        while value_in(&receive(&mut sender).await.1) != "private" {}
        assert!(timeout(QUIET, other.receive()).await.is_err(), "Cb has received a message of Ca");
    });
}

#[test]
fn the_path_of_an_mqtt_target_is_a_topic_of_the_subscriber() {
    beside(LIMIT, || async {
        let onem2m_settings = "single_level_topics = true\n";
        let cluster = cluster(Config { tokens: true, onem2m_settings, ..config() }).await;
        let log_in = async |id: &str, edge| {
            let output = cluster.ctl(&["token", "create", "--for", id], 0).await.expect("a token is created");
            let token = output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token");
            let mut client = Connection::log_in(cluster.mqtt(edge), id, token).await.expect("a CONNACK");
            client.subscribe("/oneM2M/resp/#", QoS::AtLeastOnce).await.expect("a SUBACK");
            let own = format!("/oneM2M/req/{id}/id-in/json");
            assert_eq!(request(&mut client, &own, &create(id, "cse-in", 2, ae(id))).await.1["rsc"], 2001);
            client.subscribe("#", QoS::AtLeastOnce).await.expect("a SUBACK");
            (client, token.to_owned())
        };
        let (mut listener, token) = log_in("Ca", 1).await;
        let (mut other, _) = log_in("Cb", 0).await;
        let headers = format!("X-M2M-Origin: Ca\r\nX-M2M-RVI: 3\r\nAuthorization: Bearer {token}\r\n");
        let mut owner = Application::with_headers(&cluster.edges()[0], headers);
        let mut subscribe = async |container: &str, target: &str, nct: u8| {
            let parent = json!({ "m2m:cnt": { "rn": container } });
            owner.create("Ca", 3, &parent).await.expect("a response").expect(2001);
            let subscription = json!({ "m2m:sub": { "enc": { "net": [3] }, "nct": nct, "nu": [format!("mqtt://broker/{target}")] } });
            let code =
                owner.create(&format!("Ca/{container}"), 23, &subscription).await.expect("a response").code;
            store(&mut owner, &format!("Ca/{container}"), container).await;
            code
        };
        let mut next = async |wanted: &str| loop {
            let message = listener.receive().await.expect("a message");
            listener.acknowledge(&message).await.expect("the connection is open");
            if message.topic == wanted && message.payload.contains("m2m:sgn") {
                break serde_json::from_str::<Json>(&message.payload).expect("JSON");
            }
        };
        for (container, topic) in [("one", "site/alarms"), ("two", "alarms")] {
            assert_eq!(subscribe(container, topic, 1).await, 2001);
            assert_eq!(value_in(&next(topic).await), container);
        }
        assert_eq!(subscribe("invalid", "site/+/alarms", 1).await, 4000);
        assert_eq!(subscribe("foreign", "$apps/Cb/alarms", 1).await, 2001);
        assert!(timeout(QUIET, other.receive()).await.is_err(), "Ca has published to a topic of Cb");

        // The broker stores this notification in the container that the subscription watches.
        assert_eq!(subscribe("echo", "echo", 3).await, 2001);
        next("echo").await;
        assert!(timeout(QUIET, next("echo")).await.is_err(), "a notification has caused another one");

        // A receiver with the name of the topic is still notified.
        listener.subscribe("/oneM2M/req/id-in/alarms/json", QoS::AtLeastOnce).await.expect("a SUBACK");
        store(&mut owner, "Ca/two", "3").await;
        while listener.receive().await.expect("a message").topic != "/oneM2M/req/id-in/alarms/json" {}
    });
}

#[test]
fn the_acl_of_a_space_applies_to_the_topic_of_an_mqtt_target() {
    beside(LIMIT, || async {
        let mqtt_settings =
            "[[mqtt.spaces]]\nroot = 'site'\nmembers = ['Ca']\nacl = 'pattern readwrite alarms/%u'\n";
        let cluster = cluster(Config { tokens: true, mqtt_settings, ..config() }).await;
        let output = cluster.ctl(&["token", "create", "--for", "Ca"], 0).await.expect("a token is created");
        let token = output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token");
        let headers = format!("X-M2M-Origin: Ca\r\nX-M2M-RVI: 3\r\nAuthorization: Bearer {token}\r\n");
        let mut owner = Application::with_headers(&cluster.edges()[0], headers);
        owner.create("cse-in", 2, &ae("Ca")).await.expect("a response").expect(2001);
        owner.create("Ca", 3, &json!({ "m2m:cnt": { "rn": "c" } })).await.expect("a response").expect(2001);
        let mut listener = Connection::log_in(cluster.mqtt(1), "Ca", token).await.expect("a CONNACK");
        listener.subscribe("alarms/Ca", QoS::AtLeastOnce).await.expect("a SUBACK");
        for (topic, code) in [("alarms/Cb", 4103), ("alarms/Ca", 2001)] {
            let subscription =
                json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": [format!("mqtt://broker/{topic}")] } });
            owner.create("Ca/c", 23, &subscription).await.expect("a response").expect(code);
        }
        store(&mut owner, "Ca/c", "fire").await;
        let (topic, notification) = receive(&mut listener).await;
        assert_eq!((topic.as_str(), value_in(&notification)), ("alarms/Ca", "fire"));
    });
}

struct WebSocket(WebSocketStream<TcpStream>);

impl WebSocket {
    async fn connect(edge: &str, headers: &str) -> WebSocket {
        let mut stream = TcpStream::connect(edge).await.expect("the edge listens");
        let handshake = format!(
            "GET / HTTP/1.1\r\nHost: {edge}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: chat, oneM2M.json\r\n{headers}\r\n"
        );
        stream.write_all(handshake.as_bytes()).await.expect("the connection is open");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.expect("a response").into());
        }
        assert!(head.starts_with("HTTP/1.1 101 ") && head.contains(": oneM2M.json\r\n"), "{head}");
        assert!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        WebSocket(WebSocketStream::from_raw_socket(stream, Role::Client, None).await)
    }

    async fn send(&mut self, primitive: &Json) {
        self.0.send(Message::text(primitive.to_string())).await.expect("the connection is open");
    }

    async fn receive(&mut self) -> Json {
        loop {
            if let Message::Text(text) = self.0.next().await.expect("a message").expect("a valid frame") {
                return serde_json::from_str(&text).expect("JSON");
            }
        }
    }

    /// Receives a notification and responds to it.
    async fn respond(&mut self, code: u16) -> Json {
        let request = self.receive().await;
        self.send(&json!({ "rsc": code, "rqi": request["rqi"] })).await;
        request
    }
}

#[test]
fn a_websocket_is_the_route_to_its_application_at_any_edge() {
    beside(LIMIT, || async {
        let cluster = cluster(config()).await;
        let edges = cluster.edges();
        let mut device = WebSocket::connect(&edges[0], "").await;
        let registration = json!({ "m2m:ae": { "rn": "w", "api": "Ntest", "rr": false, "srv": ["3"] } });
        device.send(&create("C", "cse-in", 2, registration)).await;
        let id = device.receive().await["pc"]["m2m:ae"]["aei"].as_str().expect("an AE-ID").to_owned();
        let mut owner = Application::new(&edges[0], &id);
        // The receiver's status code reaches the sender of a NOTIFY.
        for edge in &edges[..2] {
            let mut sender = Application::new(edge, &id);
            for (code, expected) in [(2000, 2000), (5000, 5103)] {
                let (response, received) =
                    tokio::join!(sender.send("POST", &id, JSON, NOTIFICATION), device.respond(code));
                assert_eq!(response.expect("a response").code, expected, "{edge}");
                assert_eq!((&received["fr"], &received["pc"]["m2m:sgn"]["sur"]), (&json!(id), &json!("x")));
            }
        }
        let mut stranger = Application::new(&edges[1], "Cstranger");
        assert_eq!(stranger.send("POST", &id, JSON, NOTIFICATION).await.expect("a response").code, 4103);
        // Requests that are sent together are executed in order.
        device.send(&create(&id, &id, 3, json!({ "m2m:cnt": { "rn": "c" } }))).await;
        device
            .send(&create(&id, "cse-in/w/c", 23, json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": [id] } })))
            .await;
        for _ in 0..2 {
            assert_eq!(device.receive().await["rsc"], 2001);
        }
        for value in ["1", "2", "3", "4"] {
            store(&mut owner, "cse-in/w/c", value).await;
            assert_eq!(value_in(&device.respond(2000).await), value);
        }
        // The request that precedes the close is still executed.
        device.send(&create(&id, "cse-in/w/c", 4, json!({ "m2m:cin": { "con": "last" } }))).await;
        device.0.close(None).await.expect("the connection is open");
        while !device
            .0
            .next()
            .await
            .expect("a frame")
            .expect("the edge replies to the close frame")
            .is_close()
        {}
        let mut device = WebSocket::connect(&edges[1], &format!("X-M2M-Origin: {id}\r\n")).await;
        while value_in(&device.respond(2000).await) != "last" {}
    });
}

#[test]
fn large_messages_that_wait_for_a_thread_are_executed_in_order() {
    beside(LIMIT, || async {
        let cluster = cluster(config()).await;
        let edge = &cluster.edges()[0];
        let large = |number: usize| number.to_string().repeat(150_000);
        let clients = ["Ca", "Cb", "Cc"].map(async |id| {
            let container = format!("cse-in/{id}/c");
            let mut requests =
                vec![create(id, "cse-in", 2, ae(id)), create(id, id, 3, json!({ "m2m:cnt": { "rn": "c" } }))];
            let instances = (0..4).map(|number| json!({ "m2m:cin": { "con": large(number) } }));
            requests.extend(instances.map(|instance| create(id, &container, 4, instance)));
            let mut device = WebSocket::connect(edge, "").await;
            for (number, request) in requests.iter_mut().enumerate() {
                request["rqi"] = number.to_string().into();
                request["rcn"] = 0.into();
                device.send(request).await;
            }
            for request in &requests {
                let response = device.receive().await;
                assert_eq!(
                    (&response["rqi"], &response["rsc"]),
                    (&request["rqi"], &json!(2001)),
                    "{response}"
                );
            }
            device.send(&json!({ "op": 2, "fr": id, "to": container + "/la", "rqi": "r", "rvi": "3" })).await;
            assert!(device.receive().await["pc"]["m2m:cin"]["con"] == large(3));
        });
        join_all(clients).await;
    });
}
