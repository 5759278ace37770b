//! The CoAP binding (TS 102 921 Annex D, oneM2M TS-0008): UDP, DTLS and TCP
//! (docs/standard/bindings.md 8).
//!
//! In reading order: [`Message`] and [`option`] define the format. A [`Link`] sends requests to one peer. The
//! [`Server`] deduplicates requests, handles block-wise transfers and calls a [`Service`]; `udp`, [`DtlsListener`] and
//! `tcp` are its transports. [`mapping`] translates to and from HTTP, so that both bindings have the same rules.
//!
//! Invariants: a source whose address is not verified gets at most [`UNPROVED_BYTES_MAX`] bytes per message; every
//! table is bounded; no input causes a panic.

mod answer;
mod frame;
mod link_error;
mod message;
pub mod option;
mod psk_owner;
mod tcp_connection;

mod link;
mod matching;
mod proof;
mod transfer;

mod arrival_order;
mod blocks;
mod replies;
mod server;

mod dtls;
mod socket;
mod tcp;
mod udp;

mod formats;
pub mod mapping;
mod outgoing;

pub use answer::Answer;
pub use blocks::{Block, Blocks, Step as BlockStep};
pub(crate) use dtls::{
    CertificateLookup, CertificateOwner, DtlsCounters, DtlsOptions, HandshakeFailure, LoginError,
    SessionStore,
};
pub use dtls::{DtlsListener, KeyFuture, PskLookup};
pub use formats::{OCTETS, TEXT};
pub use link::Link;
pub use link_error::LinkError;
pub use message::{Code, FormatError, Kind, Message, method_name};
pub use outgoing::CoapTransport;
pub use proof::UNPROVED_BYTES_MAX;
pub use psk_owner::PskOwner;
pub use server::{Limits, MessageCounters, Request, Server, Service};
pub use socket::{DatagramPath, DatagramSocket};
pub use transfer::TransferLimits;
