//! A TCP proxy between the edges and the node, which a test can cut.

use std::net::SocketAddr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) struct Link {
    pub(super) address: SocketAddr,
    is_cut: watch::Sender<bool>,
    _task: JoinSet<()>,
}

impl Link {
    pub(super) async fn start(node: SocketAddr) -> Link {
        let listener = TcpListener::bind((node.ip(), 0)).await.expect("the loopback has a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let (is_cut, state) = watch::channel(false);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                let (client, _) = listener.accept().await.expect("the listener accepts");
                let mut state = state.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = state.wait_for(|is_cut| *is_cut) => {}
                        // An error closes both connections, which is how the peers learn of it.
                        _ = forward(client, node) => {}
                    }
                });
            }
        });
        Link { address, is_cut, _task: task }
    }

    /// Closes all connections, and keeps closing new ones until [`Link::restore`].
    pub(crate) fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    pub(crate) fn restore(&self) {
        self.is_cut.send_replace(false);
    }
}

async fn forward(mut client: TcpStream, node: SocketAddr) -> std::io::Result<()> {
    let mut server = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
