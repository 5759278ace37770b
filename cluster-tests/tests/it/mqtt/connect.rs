//! The content of a CONNECT.

use banyan_testkit::mqtt::{packet, text, variable_integer};

use super::client::Client;

/// The password of every user in the tests.
pub(super) const PASSWORD: &str = "sesame";

/// A CONNECT. The default is MQTT 5 with a clean session, and without keep-alive, will or credentials.
#[derive(Clone, Debug, Default)]
pub(super) struct Connect {
    client_id: String,
    is_version_3: bool,
    session_expiry_s: Option<u32>,
    receive_max: Option<u16>,
    keep_alive_s: u16,
    /// The topic and the payload.
    will: Option<[String; 2]>,
    will_delay_s: Option<u32>,
    /// The user name and the password.
    login: Option<[String; 2]>,
}

impl Connect {
    pub(super) fn new(client_id: &str) -> Connect {
        Connect { client_id: client_id.to_owned(), ..Connect::default() }
    }

    /// Selects MQTT 3.1.1.
    pub(super) fn version_3(self) -> Connect {
        Connect { is_version_3: true, ..self }
    }

    /// Resumes or starts a session that outlasts the test.
    pub(super) fn persistent(self) -> Connect {
        self.session_expiry(3_600)
    }

    /// Resumes or starts a session that expires this long after the connection has closed.
    pub(super) fn session_expiry(self, seconds: u32) -> Connect {
        Connect { session_expiry_s: Some(seconds), ..self }
    }

    pub(super) fn receive_max(self, messages: u16) -> Connect {
        Connect { receive_max: Some(messages), ..self }
    }

    pub(super) fn keep_alive(self, seconds: u16) -> Connect {
        Connect { keep_alive_s: seconds, ..self }
    }

    /// Sets a retained will with QoS 1.
    pub(super) fn will(self, topic: &str, payload: &str) -> Connect {
        Connect { will: Some([topic, payload].map(str::to_owned)), ..self }
    }

    pub(super) fn will_delay(self, seconds: u32) -> Connect {
        Connect { will_delay_s: Some(seconds), ..self }
    }

    /// Authenticates with [`PASSWORD`].
    pub(super) fn user(self, user: &str) -> Connect {
        self.login(user, PASSWORD)
    }

    pub(super) fn login(self, user: &str, password: &str) -> Connect {
        Connect { login: Some([user, password].map(str::to_owned)), ..self }
    }

    /// Connects, and asserts that the server accepts the connection.
    pub(super) async fn open(&self, address: &str) -> Client {
        self.try_open(address).await.unwrap_or_else(|code| panic!("{self:?} gets CONNACK {code:#x}"))
    }

    /// Connects. The error is the reason code of the CONNACK.
    pub(super) async fn try_open(&self, address: &str) -> Result<Client, u8> {
        self.send(address, b"").await.connack().await
    }

    /// Sends `prefix` and the CONNECT, without waiting for the CONNACK.
    pub(super) async fn send(&self, address: &str, prefix: &[u8]) -> Client {
        let mut client = Client::open(address, &self.client_id, self.is_version_3).await;
        client.send(&[prefix, &self.to_packet()].concat()).await;
        client
    }

    pub(super) fn to_packet(&self) -> Vec<u8> {
        let mut flags = if self.session_expiry_s.is_some() { 0 } else { 0x02 };
        let expiry = self.session_expiry_s.map(|seconds| [&[0x11][..], &seconds.to_be_bytes()].concat());
        let receive_max = self.receive_max.map(|messages| [&[0x21][..], &messages.to_be_bytes()].concat());
        let mut rest = self.properties(expiry.into_iter().chain(receive_max).flatten().collect());
        rest.extend(text(&self.client_id));
        if let Some(will) = &self.will {
            flags |= 0x2c;
            let delay = self.will_delay_s.map(|seconds| [&[0x18][..], &seconds.to_be_bytes()].concat());
            rest.extend(self.properties(delay.unwrap_or_default()));
            rest.extend(will.iter().flat_map(|field| text(field)));
        }
        if let Some(login) = &self.login {
            flags |= 0xc0;
            rest.extend(login.iter().flat_map(|field| text(field)));
        }
        let version = if self.is_version_3 { 4 } else { 5 };
        packet(0x10, &[&text("MQTT"), &[version, flags], &self.keep_alive_s.to_be_bytes(), &rest])
    }

    fn properties(&self, properties: Vec<u8>) -> Vec<u8> {
        if self.is_version_3 { Vec::new() } else { [variable_integer(properties.len()), properties].concat() }
    }
}
