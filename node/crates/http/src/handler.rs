//! Interface to the component that handles primitives: the edge's forwarder, or a fake in a test.

pub use crate::request::{
    fleet::{FleetSelection, RowSelection},
    live::{EventId, LiveSelection, NoEventId},
    selection::Selection,
};

use crate::Hop;
use banyan_codec::readings::{FleetRows, Reading, Summary};
use banyan_model::{
    Path, Refusal, Representation, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp,
    value::{NamedReference, Struct},
};
use banyan_net::Peer;
use futures_util::{Stream, stream::BoxStream};
use std::{
    pin::Pin,
    task::{Context, Poll},
};

/// Handles requests. Dropping the future (the peer disconnected) must be harmless; a write may or may not have
/// happened.
pub trait Handler: Send + Sync + 'static {
    /// Handles one request. The implementation enforces a timeout, and reports rejections and overload as responses.
    fn handle(&self, request: RequestPrimitive) -> impl Future<Output = ResponsePrimitive> + Send;

    /// Returns the next hop of a request for another SCL. `uri` is absolute, or a path whose first segment is the id of
    /// an SCL.
    fn route(&self, uri: String) -> impl Future<Output = Result<Hop, Refusal>> + Send {
        let _ = uri;
        async { Err(Refusal::not_found()) }
    }

    /// Like [`Handler::route`], but also returns the hop's URI at each of its SCL's other points of contact.
    fn route_with_alternatives(
        &self,
        uri: String,
    ) -> impl Future<Output = Result<(Hop, Vec<String>), Refusal>> + Send {
        async { Ok((self.route(uri).await?, Vec::new())) }
    }

    /// Returns false if it is certain that no registered SCL has the address of `uri`, which is absolute.
    fn is_claimed(&self, uri: String) -> impl Future<Output = bool> + Send {
        async { !matches!(self.route(uri).await, Err(refusal) if refusal.status == StatusCode::NotFound) }
    }

    /// Sends a requestNotify through a communicationChannel and returns the matching responseNotify.
    fn through(
        &self,
        channel: Path,
        message: Struct,
        correlation_id: String,
    ) -> impl Future<Output = Result<Struct, Refusal>> + Send {
        let _ = (channel, message, correlation_id);
        async { Err(Refusal::not_found()) }
    }

    /// Returns a correlationID that is unique among the requests in channels.
    fn correlation_id(&self) -> String {
        String::new()
    }

    /// Like [`Handler::handle`], but also receives the peer and can request confirmation that the response was sent.
    fn exchange(&self, request: RequestPrimitive, peer: &Peer) -> impl Future<Output = Exchange> + Send {
        let _ = peer;
        async { self.handle(request).await.into() }
    }

    /// Queries the readings of a container. `request` is their RETRIEVE; this function adds the query for the nodes.
    fn readings(
        &self,
        request: RequestPrimitive,
        selection: Selection,
    ) -> impl Future<Output = Result<SelectedLines, ResponsePrimitive>> + Send {
        let _ = (request, selection);
        async { Err(Refusal::not_found().into()) }
    }

    /// Queries the readings of many containers. `request` is the RETRIEVE of the readings of the resource above them.
    /// If the selection is invalid, the result is its error, unless the request is forwarded to an application.
    fn fleet(
        &self,
        request: RequestPrimitive,
        selection: Result<FleetSelection, Refusal>,
    ) -> impl Future<Output = Result<FleetStream, ResponsePrimitive>> + Send {
        let _ = selection;
        async { Err(self.handle(request).await) }
    }

    /// Opens a live stream of a container's new instances. `request` is the RETRIEVE of its readings or
    /// contentInstances; it determines the form of the stream, and the response if no stream is opened.
    fn watch(
        &self,
        request: RequestPrimitive,
        selection: LiveSelection,
    ) -> impl Future<Output = Result<LiveStream, ResponsePrimitive>> + Send {
        let _ = (request, selection);
        async { Err(Refusal::not_found().into()) }
    }
}

/// The rows of many containers, which are fetched as the connection consumes them.
pub type FleetStream = BoxStream<'static, Result<Vec<FleetRows>, ListingError>>;

/// Readings, or summaries of readings, in time order.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Lines {
    Readings(Vec<Reading>),
    Summaries(Vec<Summary>),
}

/// The lines that a client has selected.
#[derive(Debug)]
pub struct SelectedLines {
    /// The first lines, in parts.
    pub first: Vec<Lines>,
    /// The remaining lines, if there are any.
    pub rest: Option<LineStream>,
    /// Selects the next page, if the limit was reached and more lines exist.
    pub next: Option<NextLines>,
}

/// The fields of a [`Selection`] that change for the next page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct NextLines {
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub newest: Option<u64>,
    pub skip: u64,
}

/// Lines that are fetched as the connection consumes them.
pub struct LineStream(Pin<Box<dyn Stream<Item = Result<Lines, ListingError>> + Send>>);

impl LineStream {
    /// Wraps a stream of lines.
    pub fn new(lines: impl Stream<Item = Result<Lines, ListingError>> + Send + 'static) -> LineStream {
        LineStream(Box::pin(lines))
    }
}

impl Stream for LineStream {
    type Item = Result<Lines, ListingError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl std::fmt::Debug for LineStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LineStream")
    }
}

/// A new instance in a live stream.
#[derive(Clone, PartialEq, Debug)]
pub struct LiveEvent {
    /// The instance after which the stream resumes.
    pub id: EventId,
    /// Number of preceding instances that were deleted before they could be read.
    pub missed: u64,
    /// `None` if the instance contains nothing that the client selected.
    pub content: Option<LiveContent>,
}

/// Form of a new instance.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs)]
pub enum LiveContent {
    Readings(Vec<Reading>),
    Instance(Representation),
}

/// The reason why a live stream closed. A client that reconnects resumes after the last event.
#[derive(Clone, PartialEq, Debug)]
pub enum LiveEnd {
    /// The client may no longer read the container, or the container was deleted.
    Refused(Refusal),
    /// The stream failed with this error.
    Broken(String),
}

/// New instances that are fetched as the connection consumes them. The stream ends without an error when the edge
/// stops.
pub struct LiveStream(Pin<Box<dyn Stream<Item = Result<LiveEvent, LiveEnd>> + Send>>);

impl LiveStream {
    /// Wraps a stream of events.
    pub fn new(events: impl Stream<Item = Result<LiveEvent, LiveEnd>> + Send + 'static) -> LiveStream {
        LiveStream(Box::pin(events))
    }
}

impl Stream for LiveStream {
    type Item = Result<LiveEvent, LiveEnd>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl std::fmt::Debug for LiveStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LiveStream")
    }
}

/// A response, with its callback and remaining pages.
#[derive(Debug)]
pub struct Exchange {
    /// The response.
    pub response: ResponsePrimitive,
    /// Called when the whole response has been handed to the connection, if it is a success.
    pub handed: Option<SentCallback>,
    /// Remaining pages of a response whose lists are incomplete (`ResponsePrimitive::next`). They are fetched as the
    /// connection consumes them.
    pub rest: Option<Pages>,
}

/// The remaining pages of a listing.
pub struct Pages(Pin<Box<dyn Stream<Item = Result<Page, ListingError>> + Send>>);

/// Further entries of one list in a collection. Lists arrive in document order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// Name of the list attribute.
    pub list: String,
    /// The list's next entries.
    pub entries: Vec<NamedReference>,
}

/// A listing that could not be completed. The document stays incomplete, and the connection is closed so that the
/// client notices.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("listing aborted: {0}")]
pub struct ListingError(pub String);

impl Pages {
    /// Wraps a stream of pages.
    pub fn new(pages: impl Stream<Item = Result<Page, ListingError>> + Send + 'static) -> Pages {
        Pages(Box::pin(pages))
    }
}

impl Stream for Pages {
    type Item = Result<Page, ListingError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pages")
    }
}

impl From<ResponsePrimitive> for Exchange {
    fn from(response: ResponsePrimitive) -> Exchange {
        Exchange { response, handed: None, rest: None }
    }
}

/// Callback for a response that was handed to the connection. Must not block.
pub struct SentCallback(Box<dyn FnOnce() + Send>);

impl SentCallback {
    /// Wraps a function, which is called at most once.
    pub fn new(callback: impl FnOnce() + Send + 'static) -> SentCallback {
        SentCallback(Box::new(callback))
    }

    /// Runs the callback.
    pub fn call(self) {
        (self.0)();
    }
}

impl std::fmt::Debug for SentCallback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SentCallback")
    }
}
