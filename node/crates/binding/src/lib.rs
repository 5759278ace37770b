//! Re-exports that preserve this crate's paths from releases 0.1.0 to 0.3.0 (docs/decisions/0089).
//!
//! The code is in `banyan-net`, `banyan-http`, `banyan-coap` and `banyan-mqtt`. Nothing in the product depends on this crate, and
//! it gets no new names. [`mqtt`] also has the released types that the MQTT server no longer uses.

mod client;
pub mod mqtt;
mod renamed;

pub use banyan_http::Handler;
pub use banyan_net::{Acceptor, Budget, HalfOpen, NewConnection, Proxied, RequestRates, Share};

/// CoAP messages, transports and their mapping to HTTP.
pub mod coap {
    pub use banyan_coap::protocol::{
        Answer, Block, BlockStep, Blocks, Code, DtlsListener, FormatError, KeyFuture, Kind, Limits, Link,
        LinkError, Message, MessageCounters, OCTETS, PskLookup, PskOwner, Request, Server, Service, TEXT,
        TransferLimits, UNPROVED_BYTES_MAX,
    };
    pub use banyan_http::request::readings::store_senml as store_readings;

    /// Translation between CoAP and HTTP.
    pub mod mapping {
        pub use banyan_coap::protocol::mapping::{entity_tag, from_http, proxy_uri, to_http};
    }

    /// Option numbers.
    pub mod option {
        pub use banyan_coap::protocol::option::{
            ACCEPT, BLOCK1, BLOCK2, CONTENT_FORMAT, ECHO, ETAG, HOP_LIMIT, IF_MATCH, IF_NONE_MATCH,
            LOCATION_PATH, MAX_AGE, OBSERVE, PROXY_SCHEME, PROXY_URI, SIZE1, SIZE2, URI_HOST, URI_PATH,
            URI_PORT, URI_QUERY,
        };
    }
}

/// The interface to the component that responds to requests.
pub mod handler {
    pub use crate::renamed::handler::*;
    pub use banyan_http::handler::{
        EventId, Exchange, Handler, LineStream, Lines, ListingError, LiveContent, LiveEnd, LiveEvent,
        LiveSelection, LiveStream, NextLines, NoEventId, Page, Pages, SelectedLines, Selection, SentCallback,
    };
}

/// The HTTP server, client and mapping.
pub mod http {
    pub use crate::{
        client::{Client, Relay},
        renamed::http::*,
    };
    pub use banyan_http::{
        AnswerBody, Binding, BufferedBody, CORRELATION_ID, Caller, ClientConfig, Config, ConnectFuture, Hop,
        OutgoingChannelRequest, Reach, ReceivedChannelRequest, RequestBody, RequestDetails, RequestTap,
        Response, ResponseBody, SendError, Server, ServerConfig, Service, UPLINK_TIMEOUT, Uplink, asked,
        channel_response, http_status, refusal, request_notify, response, response_notify, sending_ended,
        serve, status_code,
    };
    pub use banyan_net::{AcceptFuture, Channel, PerSecond, Plain, RefusalCounters, Stream};
}

/// Identification of the requestingEntity.
pub mod identity {
    pub use crate::renamed::identity::*;
    pub use banyan_http::identity::{
        Claims, Credential, CredentialError, Credentials, Digest, Field, Identification, Identity,
        LookUpFuture, OpenMode, ResolveFuture, SclIdentity, SclRegistry, Secret, Texts, TokenClaim,
        TokenLookup, certificate_alias, device_key, device_password,
    };
    pub use banyan_net::Peer;
}

/// TLS with pre-shared keys for mId.
pub mod mid {
    pub use banyan_net::mid::{
        CONNECTION_LABEL, ConnectorConfig, KeyLookup, LEGACY_SUITE, Psk, PskConfig, PskConnector, PskError,
        SUITES, SUITES_1_3,
    };
}

/// mId sessions.
pub mod session {
    pub use crate::renamed::session::*;
    pub use banyan_net::session::{Connection, CreationGuard, Key, KeyOwner, Session};
}

/// TLS channels and key files.
pub mod tls {
    pub use crate::renamed::tls::*;
    pub use banyan_net::tls::{
        CertificateChannel, CertificateDer, Certificates, ClientConfig, ClientFiles, KeyFiles, OldSuites,
        Owners, ReloadingTls, ServerConfig, TlsError, client, has_nothing_in_common, public_client, server,
        unverified,
    };

    /// Fields of X.509 certificates.
    pub mod certificate {
        pub use crate::renamed::tls::certificate::*;
        pub use banyan_net::tls::certificate::{
            CertificateError, common_name, dns_names, expires, fingerprint, serial, sha256, uris,
        };
    }
}

/// WebSocket streams.
pub mod websocket {
    pub use banyan_net::websocket::{HandshakeError, WebSocket, accept, is_request};
}
