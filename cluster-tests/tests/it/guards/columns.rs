//! The columns of the matrix: each listener, combined with each access method that it offers.

use std::fmt;

use AccessMethod::*;
use Transport::{Dtls, Tcp, Tls, TlsCertificate, TlsPsk, Udp};

/// The kind of server that a listener belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Edge,
    Gateway,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Tcp,
    Tls,
    TlsPsk,
    TlsCertificate,
    Udp,
    Dtls,
}

/// An access method: how a client writes, reads or subscribes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessMethod {
    Http,
    Readings,
    InfluxWrite,
    InfluxSelect,
    InfluxShow,
    Deletion,
    Fleet,
    FleetEvents,
    Events,
    LongPoll,
    OneM2m,
    OneM2mPoll,
    /// oneM2M over HTTP, with a CSE as the originator.
    Mcc,
    OneM2mMqtt,
    /// A subscription with an `mqtt:` target.
    OneM2mMqttNotify,
    OneM2mWebSocket,
    /// A subscription whose target is the application of a WebSocket.
    OneM2mWebSocketNotify,
    MqttPublish,
    MqttSubscribe,
    MqttShare,
    WebSocketPublish,
    WebSocketSubscribe,
    Coap,
    CoapObserve,
    CoapOneM2m,
    LwM2m,
    /// A device in `coap.lwm2m_networks`, which only its endpoint name identifies.
    LwM2mKeyless,
    Tr069,
    OmaDm,
    Bootstrap,
    Stun,
    Admin,
}

const WEB: &[AccessMethod] =
    &[Http, Readings, Events, LongPoll, OneM2m, OneM2mPoll, Mcc, OneM2mWebSocket, OneM2mWebSocketNotify];
/// The further routes of readings share the code of the other listeners, so only one listener has columns for them.
const PLAIN_WEB: &[AccessMethod] = &[
    Http,
    Readings,
    InfluxWrite,
    InfluxSelect,
    InfluxShow,
    Deletion,
    Fleet,
    FleetEvents,
    Events,
    LongPoll,
    OneM2m,
    OneM2mPoll,
    Mcc,
    OneM2mWebSocket,
    OneM2mWebSocketNotify,
];
const ETSI: &[AccessMethod] = &[Http, Readings, Events, LongPoll];
const MQTT: &[AccessMethod] = &[MqttPublish, MqttSubscribe, MqttShare, WebSocketPublish, WebSocketSubscribe];
const EDGE_MQTT: &[AccessMethod] = &[
    MqttPublish,
    MqttSubscribe,
    MqttShare,
    WebSocketPublish,
    WebSocketSubscribe,
    OneM2mMqtt,
    OneM2mMqttNotify,
];
const COAP: &[AccessMethod] = &[Coap, CoapObserve, CoapOneM2m, LwM2m];
const PLAIN_COAP: &[AccessMethod] = &[Coap, CoapObserve, CoapOneM2m, LwM2m, LwM2mKeyless];
const GATEWAY_COAP: &[AccessMethod] = &[Coap, CoapObserve, LwM2m];

/// All listeners, by setting name. A test compares this table with the settings that the binaries print.
pub(crate) const LISTENERS: &[(Role, &str, Transport, &[AccessMethod])] = &[
    (Role::Edge, "listen", Tcp, PLAIN_WEB),
    (Role::Edge, "listen_tls", Tls, WEB),
    (Role::Edge, "mqtt.listen", Tcp, EDGE_MQTT),
    (Role::Edge, "mqtt.listen_tls", Tls, EDGE_MQTT),
    (Role::Edge, "coap.listen", Udp, PLAIN_COAP),
    (Role::Edge, "coap.listen_tcp", Tcp, PLAIN_COAP),
    (Role::Edge, "coap.listen_dtls", Dtls, COAP),
    (Role::Edge, "devices.listen", Tcp, &[Tr069, OmaDm]),
    (Role::Edge, "devices.listen_tls", Tls, &[Tr069, OmaDm]),
    (Role::Edge, "devices.listen_udp", Udp, &[Stun]),
    (Role::Edge, "mid.listen_psk", TlsPsk, ETSI),
    (Role::Edge, "mid.listen_tls", TlsCertificate, ETSI),
    (Role::Edge, "mid.listen_plain", Tcp, ETSI),
    (Role::Edge, "mid.listen_bootstrap", TlsCertificate, &[Bootstrap]),
    (Role::Edge, "admin", Tcp, &[Admin]),
    // A gateway runs the code of an edge, so most of its listeners have only one column for each protocol.
    (Role::Gateway, "listen", Tcp, ETSI),
    (Role::Gateway, "listen_tls", Tls, &[Http, OneM2m]),
    (Role::Gateway, "mqtt.listen", Tcp, &[MqttSubscribe, WebSocketPublish]),
    (Role::Gateway, "mqtt.listen_tls", Tls, &[MqttPublish]),
    (Role::Gateway, "coap.listen", Udp, GATEWAY_COAP),
    (Role::Gateway, "coap.listen_tcp", Tcp, GATEWAY_COAP),
    (Role::Gateway, "coap.listen_dtls", Dtls, GATEWAY_COAP),
    (Role::Gateway, "devices.listen", Tcp, &[Tr069]),
    (Role::Gateway, "devices.listen_tls", Tls, &[OmaDm]),
    (Role::Gateway, "devices.listen_udp", Udp, &[Stun]),
    (Role::Gateway, "admin", Tcp, &[Admin]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) role: Role,
    pub(crate) listener: &'static str,
    pub(crate) transport: Transport,
    pub(crate) way: AccessMethod,
}

pub(crate) fn columns() -> impl Iterator<Item = Column> {
    LISTENERS.iter().flat_map(|&(role, listener, transport, ways)| {
        ways.iter().map(move |&way| Column { role, listener, transport, way })
    })
}

impl Column {
    /// Returns the column of an access method on the first listener that offers it, which has no TLS.
    pub(crate) fn first(role: Role, way: AccessMethod) -> Column {
        columns()
            .find(|column| column.role == role && column.way == way)
            .expect("a listener offers the method")
    }

    pub(crate) fn is_gateway(self) -> bool {
        self.role == Role::Gateway
    }

    pub(crate) fn is_mid(self) -> bool {
        self.listener.starts_with("mid.")
    }

    /// Returns true if a client uses the broker itself, as opposed to oneM2M's topics.
    pub(crate) fn is_mqtt(self) -> bool {
        MQTT.contains(&self.way)
    }

    /// Returns true if a client exchanges oneM2M primitives over one connection.
    pub(crate) fn has_primitives(self) -> bool {
        matches!(self.way, OneM2mMqtt | OneM2mMqttNotify | OneM2mWebSocket | OneM2mWebSocketNotify)
    }

    /// Returns true if a browser cannot act as the client.
    pub(crate) fn is_closed_to_browsers(self) -> bool {
        self.is_coap() || self.listener.starts_with("mqtt.") && !self.is_websocket()
    }

    /// Returns true for MQTT over a WebSocket.
    pub(crate) fn is_websocket(self) -> bool {
        matches!(self.way, WebSocketPublish | WebSocketSubscribe)
    }

    pub(crate) fn is_coap(self) -> bool {
        PLAIN_COAP.contains(&self.way)
    }

    pub(crate) fn is_lwm2m(self) -> bool {
        matches!(self.way, LwM2m | LwM2mKeyless)
    }

    pub(crate) fn is_onem2m(self) -> bool {
        self.has_primitives() || matches!(self.way, OneM2m | OneM2mPoll | Mcc | CoapOneM2m)
    }

    pub(crate) fn is_managed_device(self) -> bool {
        self.is_lwm2m() || matches!(self.way, Tr069 | OmaDm)
    }

    pub(crate) fn is_poll(self) -> bool {
        matches!(self.way, LongPoll | OneM2mPoll)
    }

    pub(crate) fn subscribes(self) -> bool {
        self.is_poll()
            || matches!(
                self.way,
                Events
                    | FleetEvents
                    | MqttSubscribe
                    | MqttShare
                    | WebSocketSubscribe
                    | CoapObserve
                    | OneM2mMqttNotify
                    | OneM2mWebSocketNotify
            )
    }

    /// Returns true if a client can request the latest value of a container.
    pub(crate) fn reads(self) -> bool {
        matches!(self.way, Http | Readings | OneM2m | Mcc | OneM2mMqtt | OneM2mWebSocket | Coap | CoapOneM2m)
    }

    /// Returns true if a client stores values in containers.
    pub(crate) fn stores(self) -> bool {
        self.reads() || self.is_lwm2m() || matches!(self.way, MqttPublish | WebSocketPublish)
    }

    /// Returns true if the handshake of the transport authenticates the client.
    pub(crate) fn authenticates_in_handshake(self) -> bool {
        matches!(self.transport, TlsPsk | TlsCertificate | Dtls)
    }

    /// Returns true if the source address is the only credential.
    pub(crate) fn authenticates_by_address(self) -> bool {
        (self.is_mid() || self.is_lwm2m()) && !self.authenticates_in_handshake()
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_gateway() { "gateway" } else { "edge" };
        f.pad(&format!("{role} {} {:?}", self.listener, self.way))
    }
}
