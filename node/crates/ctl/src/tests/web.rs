//! A small HTTP server that passes every request to a handler function.

use banyan_net::tls::ServerConfig;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{rt, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use std::{convert::Infallible, sync::Arc};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_rustls::TlsAcceptor;

/// A server that runs until it is dropped.
pub(crate) struct Web {
    /// `127.0.0.1:port`.
    pub(crate) address: String,
    serving: JoinHandle<()>,
}

impl Drop for Web {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

pub(crate) async fn serve<A>(tls: Option<Arc<ServerConfig>>, response: A) -> Web
where
    A: Fn(&Request<String>) -> (u16, String) + Send + Sync + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let tls = tls.map(TlsAcceptor::from);
    let response = Arc::new(response);
    let serving = tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let tls = tls.clone();
            let response = response.clone();
            tokio::spawn(async move {
                match tls {
                    None => converse(TokioIo::new(stream), &response).await,
                    // A client that does not trust this server reports that itself.
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => converse(TokioIo::new(stream), &response).await,
                        Err(error) => println!("no TLS: {error}"),
                    },
                }
            });
        }
    });
    Web { address, serving }
}

async fn converse<A>(stream: impl rt::Read + rt::Write + Unpin, answer: &Arc<A>)
where
    A: Fn(&Request<String>) -> (u16, String) + Send + Sync + 'static,
{
    let service = service_fn(|request: Request<hyper::body::Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let (status, said) = answer(&Request::from_parts(head, String::from_utf8(body.into()).unwrap()));
        let response = Response::builder().status(status).body(Full::new(Bytes::from(said))).unwrap();
        Ok::<_, Infallible>(response)
    });
    // A client may close the connection once it has its response.
    if let Err(error) = http1::Builder::new().serve_connection(stream, service).await {
        println!("a connection ended: {error}");
    }
}
