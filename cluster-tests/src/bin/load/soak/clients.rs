//! The clients of the soak test. Each client proceeds until the server holds state for it.

use std::any::Any;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use banyan_coap::protocol::{Code, option};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::sleep;

use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::coap;
use cluster_tests::http::{self, find};
use cluster_tests::mqtt::{self, Login, QoS};
use cluster_tests::onem2m::Application;
use cluster_tests::sse::EventStream;

const KEY: &str = "sesame";
const KEEP_ALIVE_S: u16 = 30;
/// maxNrOfInstances of the containers.
const INSTANCES_MAX: u64 = 10;
/// Total time for which a create is retried, and the delay between attempts.
const CREATED_WITHIN: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time allowed for a request to reach the edge when no response is expected.
const SENT_WITHIN: Duration = Duration::from_millis(200);

/// The state in which a client vanishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Kind {
    /// An HTTP connection after a response.
    HttpIdle,
    /// An HTTP request with half of its body.
    HttpUpload,
    /// A stream of server-sent events.
    LiveStream,
    /// A long poll of a notification channel.
    LongPoll,
    /// A long poll of a oneM2M polling channel.
    Onem2mPoll,
    /// An MQTT subscriber with a clean session.
    Mqtt,
    /// An MQTT subscriber with a persistent session.
    MqttPersistent,
    /// An MQTT subscriber over WebSocket.
    MqttWebSocket,
    /// A CoAP observer over UDP.
    CoapUdp,
    /// A CoAP observer over DTLS.
    CoapDtls,
    /// A CoAP observer over TCP.
    CoapTcp,
    /// An LwM2M device that has just registered.
    Lwm2m,
    /// A TR-069 session after its Inform.
    Tr069,
    /// An OMA DM session after its first message.
    OmaDm,
}

/// The socket of an established client.
type Established = Box<dyn Any>;

/// A device with its resources.
pub(super) struct FleetDevice {
    /// The id of the device's application, which is also a oneM2M AE.
    name: String,
    /// The path at which the device polls its notification channel.
    poll: String,
}

fn name_of(number: usize) -> String {
    format!("Csoak{number}")
}

/// Returns the edge's setting with the DTLS key of a device.
pub(super) fn key_setting(number: usize) -> String {
    let name = name_of(number);
    format!("[[coap.keys]]\nidentity = \"{name}\"\nkey = \"{KEY}\"\nentity = \"/m2m/applications/{name}\"\n")
}

impl FleetDevice {
    /// Creates the application of a device, with a container and channels.
    pub(super) async fn register(cluster: &Cluster, number: usize) -> Result<FleetDevice, String> {
        let name = name_of(number);
        let mut application = Application::new(&cluster.edges()[0], &name);
        for (parent, resource_type, resource) in [
            ("cse-in", 2, json!({ "m2m:ae": { "rn": name, "api": "Nsoak", "rr": false, "srv": ["3"] } })),
            (&name, 3, json!({ "m2m:cnt": { "rn": "data", "mni": INSTANCES_MAX } })),
            (&name, 15, json!({ "m2m:pch": { "rn": "inbox" } })),
        ] {
            let create = async || {
                let response = application.create(parent, resource_type, &resource).await?;
                Ok((response.status, response.text))
            };
            created(&resource.to_string(), create).await?;
        }
        let mut device = FleetDevice { name, poll: String::new() };
        let channel = "<m2m:notificationChannel xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"channel\">\
            <m2m:channelType>LONG_POLLING</m2m:channelType></m2m:notificationChannel>";
        let reply = device.create(cluster, "notificationChannels", channel).await?;
        let uri = body::element(&reply, "longPollingURI").and_then(|uri| uri.splitn(4, '/').nth(3));
        device.poll = format!("/{}", uri.ok_or_else(|| format!("no longPollingURI in {reply}"))?);
        device.store_value(cluster).await?;
        Ok(device)
    }

    pub(super) async fn store_value(&self, cluster: &Cluster) -> Result<(), String> {
        let instance = body::content_instance(None, &rand::random::<u32>().to_string());
        self.create(cluster, "containers/data/contentInstances", &instance).await.map(drop)
    }

    async fn create(&self, cluster: &Cluster, collection: &str, xml: &str) -> Result<String, String> {
        let path = format!("{}/{collection}", self.path());
        let mut device = cluster.device(&self.path());
        created(&path, async || {
            device.create(&path, xml).await.map(|reply| (reply.status, reply.text().to_owned()))
        })
        .await
    }

    fn path(&self) -> String {
        format!("/m2m/applications/{}", self.name)
    }

    /// Connects to an edge from the address `source`.
    pub(super) async fn establish(
        &self,
        kind: Kind,
        source: IpAddr,
        cluster: &Cluster,
        edge: usize,
    ) -> io::Result<Established> {
        let listener = match kind {
            Kind::HttpIdle | Kind::HttpUpload | Kind::LiveStream | Kind::LongPoll | Kind::Onem2mPoll => {
                cluster.edges()[edge].clone()
            }
            Kind::Mqtt | Kind::MqttPersistent | Kind::MqttWebSocket => cluster.mqtt(edge).to_owned(),
            Kind::CoapUdp | Kind::Lwm2m => cluster.coap(edge).udp.clone(),
            Kind::CoapDtls => cluster.coap(edge).dtls.clone(),
            Kind::CoapTcp => cluster.coap(edge).tcp.clone(),
            Kind::Tr069 | Kind::OmaDm => cluster.managed_devices(edge).to_owned(),
        };
        let server: SocketAddr = listener.parse().map_err(io::Error::other)?;
        let connect = async || {
            let socket = TcpSocket::new_v4()?;
            socket.bind((source, 0).into())?;
            socket.connect(server).await
        };
        let name = &self.name;
        let head =
            |line: String, headers: &str| format!("{line} HTTP/1.1\r\nhost: {server}\r\n{headers}\r\n");
        let from = format!("from: {}\r\n", self.path());
        let readings = format!("{}/containers/data/readings", self.path());
        let post = |media_type: &str, user: &str, body: String| {
            let login = BASE64_STANDARD.encode(format!("{user}:{KEY}"));
            let headers = format!(
                "authorization: Basic {login}\r\ncontent-type: {media_type}\r\ncontent-length: {}\r\n",
                body.len()
            );
            head("POST /".to_owned(), &headers) + &body
        };
        match kind {
            Kind::HttpIdle => exchange(connect().await?, head(format!("GET {readings}"), &from)).await,
            Kind::HttpUpload => {
                let request = head(format!("POST {readings}"), &format!("{from}content-length: 20000\r\n"));
                leave_unanswered(connect().await?, request + &"1".repeat(10_000)).await
            }
            Kind::LiveStream => {
                let request =
                    head(format!("GET {readings}"), &format!("{from}accept: text/event-stream\r\n"));
                let events = EventStream::open(connect().await?, request.as_bytes()).await?;
                if events.status == 200 { Ok(Box::new(events)) } else { Err(io::Error::other(events.head)) }
            }
            Kind::LongPoll => {
                leave_unanswered(connect().await?, head(format!("GET {}", self.poll), &from)).await
            }
            Kind::Onem2mPoll => {
                let headers = format!("x-m2m-origin: {name}\r\nx-m2m-ri: 1\r\nx-m2m-rvi: 3\r\n");
                leave_unanswered(connect().await?, head(format!("GET /cse-in/{name}/inbox/pcu"), &headers))
                    .await
            }
            Kind::Mqtt | Kind::MqttPersistent => {
                let is_persistent = kind == Kind::MqttPersistent;
                // A new id each time, so that the edge cannot rely on the next connection to replace this one.
                let client_id = if is_persistent { name.clone() } else { format!("{name}-{source}") };
                let login = Login { client_id: &client_id, is_persistent, keep_alive_s: KEEP_ALIVE_S };
                let mut connection = mqtt::Connection::open(connect().await?, login).await?;
                connection.subscribe(&format!("{name}/#"), QoS::AtLeastOnce).await?;
                Ok(Box::new(connection))
            }
            Kind::MqttWebSocket => {
                let upgrade = "connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                    sec-websocket-key: c29ha3Nvb2tzb2Frc29haw==\r\nsec-websocket-protocol: mqtt\r\n";
                let mut stream = connect().await?;
                send_until(&mut stream, head("GET /mqtt".to_owned(), upgrade).as_bytes(), b"\r\n\r\n")
                    .await?;
                let login = Login {
                    client_id: &format!("{name}-{source}-ws"),
                    is_persistent: false,
                    keep_alive_s: KEEP_ALIVE_S,
                };
                send_until(&mut stream, &frame(&login.to_packet()), &[0x20, 2, 0, 0]).await?;
                let subscribe = mqtt::Connection::subscribe_packet(&format!("{name}/#"), QoS::AtLeastOnce);
                send_until(&mut stream, &frame(&subscribe), &[0x90, 3, 0, 1, 1]).await?;
                Ok(Box::new(stream))
            }
            Kind::CoapUdp => self.observe(coap::Client::udp(source, server).await?).await,
            Kind::CoapDtls => {
                self.observe(coap::Client::dtls(source, server, name, KEY.as_bytes()).await?).await
            }
            Kind::CoapTcp => self.observe(coap::Client::tcp(source, server).await?).await,
            Kind::Lwm2m => {
                register_lwm2m(coap::Client::udp(source, server).await?, &format!("{name}-lwm2m")).await
            }
            Kind::Tr069 => {
                let user = format!("{name}-tr069");
                exchange(connect().await?, post("text/xml", &user, inform(&user))).await
            }
            Kind::OmaDm => {
                let user = format!("{name}-dm");
                exchange(
                    connect().await?,
                    post("application/vnd.syncml.dm+xml", &user, first_dm_message(&user, server)),
                )
                .await
            }
        }
    }

    async fn observe(&self, mut client: coap::Client) -> io::Result<Established> {
        let target = format!(
            "{}/containers/data/contentInstances/latest/content?RequestingEntity={}",
            self.path(),
            self.name
        );
        let mut request = coap::request(Code::GET, &target);
        request.set_number(option::OBSERVE, 0);
        let response = client.send(request).await?;
        if response.value(option::OBSERVE).is_none() {
            return Err(io::Error::other(format!("{} without Observe", response.code)));
        }
        Ok(Box::new(client))
    }
}

/// Sends a create request, retrying while the cluster is busy, and returns the response body.
async fn created(
    what: &str,
    mut create: impl AsyncFnMut() -> Result<(u16, String), http::Error>,
) -> Result<String, String> {
    let until = Instant::now() + CREATED_WITHIN;
    loop {
        match create().await.map_err(|error| format!("{what}: {error}"))? {
            (201, body) => return Ok(body),
            (503, _) if Instant::now() < until => sleep(RETRY_DELAY).await,
            (status, body) => return Err(format!("{what}: {status} {body}")),
        }
    }
}

/// Sends an HTTP request that must succeed.
async fn exchange(stream: TcpStream, request: String) -> io::Result<Established> {
    let mut connection = http::Connection::over(stream);
    let response = connection.send(request.as_bytes(), false).await.map_err(io::Error::other)?;
    if response.status != 200 {
        return Err(io::Error::other(format!(
            "{} {}",
            response.status,
            String::from_utf8_lossy(response.body)
        )));
    }
    Ok(Box::new(connection))
}

/// Sends a request to which the edge must not respond yet.
async fn leave_unanswered(mut stream: TcpStream, request: String) -> io::Result<Established> {
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    tokio::select! {
        () = sleep(SENT_WITHIN) => Ok(Box::new(stream)),
        _ = stream.read_buf(&mut response) => Err(io::Error::other(format!("unexpected early response: {}", response.escape_ascii()))),
    }
}

/// Sends bytes, and reads until the response contains the expected ones.
async fn send_until(stream: &mut TcpStream, bytes: &[u8], expected: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    let mut response = Vec::new();
    while find(&response, expected).is_none() {
        if stream.read_buf(&mut response).await? == 0 {
            return Err(io::Error::other(format!(
                "connection closed after receiving {}",
                response.escape_ascii()
            )));
        }
    }
    Ok(())
}

/// Returns a short binary WebSocket frame. Its mask is zero, which leaves the payload unchanged.
fn frame(payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).ok().filter(|length| *length < 126).expect("a short packet");
    [&[0x82, 0x80 | length, 0, 0, 0, 0], payload].concat()
}

async fn register_lwm2m(mut client: coap::Client, endpoint: &str) -> io::Result<Established> {
    const LINK_FORMAT: u32 = 40;
    let mut request = coap::request(Code::POST, &format!("/rd?ep={endpoint}&lt=60&lwm2m=1.1"));
    request.set_number(option::CONTENT_FORMAT, LINK_FORMAT);
    request.payload = "</1/0>,</3/0>,</3303/0>".into();
    match client.send(request).await?.code {
        Code::CREATED => Ok(Box::new(client)),
        code => Err(io::Error::other(format!("LwM2M registration failed with {code}"))),
    }
}

fn inform(serial: &str) -> String {
    format!(
        "<soap:Envelope xmlns:soap=\"http://schemas.xmlsoap.org/soap/envelope/\" xmlns:cwmp=\"urn:dslforum-org:cwmp-1-0\">\
         <soap:Header><cwmp:ID soap:mustUnderstand=\"1\">1</cwmp:ID></soap:Header><soap:Body><cwmp:Inform>\
         <DeviceId><Manufacturer>ACME</Manufacturer><OUI>00D09E</OUI><ProductClass>Box</ProductClass>\
         <SerialNumber>{serial}</SerialNumber></DeviceId>\
         <Event><EventStruct><EventCode>2 PERIODIC</EventCode><CommandKey/></EventStruct></Event>\
         <MaxEnvelopes>1</MaxEnvelopes><CurrentTime>2026-01-01T00:00:00Z</CurrentTime><RetryCount>0</RetryCount>\
         <ParameterList><ParameterValueStruct><Name>Device.DeviceInfo.SoftwareVersion</Name><Value>1</Value>\
         </ParameterValueStruct></ParameterList></cwmp:Inform></soap:Body></soap:Envelope>"
    )
}

fn first_dm_message(user: &str, server: SocketAddr) -> String {
    let login = BASE64_STANDARD.encode(format!("{user}:{KEY}"));
    let session: u16 = rand::random();
    format!(
        "<SyncML xmlns=\"SYNCML:SYNCML1.2\"><SyncHdr><VerDTD>1.2</VerDTD><VerProto>DM/1.2</VerProto>\
         <SessionID>{session}</SessionID><MsgID>1</MsgID><Target><LocURI>http://{server}/</LocURI></Target>\
         <Source><LocURI>{user}</LocURI></Source><Cred><Meta><Format xmlns=\"syncml:metinf\">b64</Format>\
         <Type xmlns=\"syncml:metinf\">syncml:auth-basic</Type></Meta><Data>{login}</Data></Cred></SyncHdr>\
         <SyncBody><Alert><CmdID>1</CmdID><Data>1201</Data></Alert><Final/></SyncBody></SyncML>"
    )
}
