//! Header names with a fixed spelling, for peers that compare them case-sensitively.

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Extensions, Request, Response};
use http_body_util::Empty;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use std::{cell::Cell, convert::Infallible, future::ready, io::Cursor};

/// Makes HTTP/1.1 write some header names as given, instead of in title case.
#[derive(Clone, Debug)]
pub struct HeaderSpelling(Extensions);

impl HeaderSpelling {
    /// Creates the spelling of these names.
    ///
    /// hyper has no public type for it, but records the spelling of a request that it parses, so that a proxy can reuse it.
    pub fn new(names: &[&str]) -> HeaderSpelling {
        let head =
            names.iter().fold("GET / HTTP/1.1\r\n".to_owned(), |head, name| head + name + ": 1\r\n") + "\r\n";
        let recorded = Cell::new(Extensions::new());
        let service = service_fn(|request: Request<Incoming>| {
            recorded.set(request.into_parts().0.extensions);
            ready(Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())))
        });
        let stream = TokioIo::new(tokio::io::join(Cursor::new(head), tokio::io::sink()));
        let mut builder = http1::Builder::new();
        builder.preserve_header_case(true).half_close(true).header_read_timeout(None);
        // The first poll parses the request. The outcome of the connection is irrelevant.
        drop(builder.serve_connection(stream, service).now_or_never());
        HeaderSpelling(recorded.take())
    }

    /// Applies the spelling to the request or response with these extensions.
    pub fn apply(&self, extensions: &mut Extensions) {
        let own = std::mem::replace(extensions, self.0.clone());
        extensions.extend(own);
    }
}
