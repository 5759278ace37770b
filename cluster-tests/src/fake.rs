//! Common part of the mock HTTP servers: a loopback listener that serves until it is dropped.

use std::convert::Infallible;
use std::io::ErrorKind;

use http::{Request, Response};
use hyper::body::{Body, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::cluster::free_ports;

/// A running server; it stops when dropped, together with its connections.
#[derive(Debug)]
pub struct Server {
    /// `host:port`.
    pub authority: String,
    task: JoinHandle<()>,
}

impl Server {
    /// Listens on a loopback port that no recent server has used, and passes every request to the given handler.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn start<A, F, B>(response: A) -> Server
    where
        A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: std::error::Error + Send + Sync> + Send + 'static,
    {
        Server::start_at("127.0.0.1", response).await
    }

    /// Like [`Server::start`], on another address of this machine.
    ///
    /// # Panics
    /// The address is not local, or no port is free.
    pub async fn start_at<A, F, B>(address: &str, answer: A) -> Server
    where
        A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: std::error::Error + Send + Sync> + Send + 'static,
    {
        // The kernel would soon reuse the port of a dropped server, whose address the cluster under test may still
        // remember.
        let listener = loop {
            match TcpListener::bind((address, free_ports(1)[0])).await {
                // Another test process was faster.
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                listener => break listener.expect("the address is local"),
            }
        };
        let authority = listener.local_addr().expect("a bound listener has an address").to_string();
        let task = tokio::spawn(async move {
            // The connections close when this task is dropped.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let answer = answer.clone();
                connections.spawn(async move {
                    let service = service_fn(move |request| {
                        let response = answer(request);
                        async move { Ok::<_, Infallible>(response.await) }
                    });
                    // Client disconnects are harmless here.
                    let _ = Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(stream), service)
                        .await;
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Server { authority, task }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}
