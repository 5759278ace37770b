//! Command and control: an operator writes a command to a container, and the subscribed device is notified. A request
//! is complete when the notification arrives.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use http_body_util::{BodyExt, Empty};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::pace::Worker;
use crate::work::{Container, HttpWorker, Work, limited};
use cluster_tests::body;
use cluster_tests::device::Device;
use cluster_tests::fake::Server;

/// maxNrOfInstances of the containers for commands.
const COMMANDS_MAX: u64 = 100;
const NOTIFY_WITHIN: Duration = Duration::from_secs(30);
/// Delay after a failed command, which may still be executed.
const AFTER_FAILURE: Duration = Duration::from_secs(1);

/// In-process devices that have subscribed to their commands.
pub(crate) struct Devices {
    /// Receives the notifications for all devices.
    _server: Server,
    edges: Vec<String>,
    containers: Vec<Container>,
    arrived: Arc<[watch::Sender<u64>]>,
}

impl Devices {
    /// Creates `count` devices, each with its own application. `address` is the local address at which the edges can
    /// reach the devices.
    ///
    /// # Errors
    /// The cluster returns an unexpected response.
    pub(crate) async fn subscribed(
        count: usize,
        edges: &[String],
        address: &str,
        name: &str,
        content_bytes: usize,
    ) -> Result<Devices, String> {
        let arrived: Arc<[watch::Sender<u64>]> = (0..count).map(|_| watch::Sender::new(0)).collect();
        let counted = Arc::clone(&arrived);
        let server = Server::start_at(address, move |request| {
            let counted = Arc::clone(&counted);
            async move {
                let device = request.uri().path().trim_start_matches('/').parse().ok();
                // An incomplete notification is not counted, because the edge resends it.
                if request.into_body().collect().await.is_ok()
                    && let Some(device) = device.and_then(|device: usize| counted.get(device))
                {
                    device.send_modify(|arrived| *arrived += 1);
                }
                Response::new(Empty::<Bytes>::new())
            }
        })
        .await;
        let mut containers = Vec::with_capacity(count);
        for device in 0..count {
            let container =
                limited(&edges[0], &format!("{name}-{device}"), COMMANDS_MAX, content_bytes).await?;
            let owner = container.path.trim_end_matches("/containers/data");
            let subscriptions = format!("{}/contentInstances/subscriptions", container.path);
            let contact = format!("http://{}/{device}", server.authority);
            // An earlier run with the same name may have left a subscription to a different port.
            let mut subscriber = Device::new([edges[0].as_str()], owner);
            let reply = subscriber.delete(&format!("{subscriptions}/device")).await;
            reply.map_err(|error| format!("DELETE {subscriptions}/device: {error}"))?;
            let reply = subscriber.create(&subscriptions, &body::subscription("device", &contact)).await;
            match reply.map_err(|error| format!("POST {subscriptions}: {error}"))?.status {
                201 => {}
                status => return Err(format!("POST {subscriptions}: {status}")),
            }
            containers.push(container);
        }
        // The first notification carries the current content of the container.
        for device in arrived.iter() {
            let mut notified = device.subscribe();
            let first = timeout(NOTIFY_WITHIN, notified.wait_for(|arrived| *arrived > 0)).await;
            if first.is_err() {
                return Err(format!(
                    "no notification arrived at {address}; check that the edges can reach --contact"
                ));
            }
        }
        Ok(Devices { _server: server, edges: edges.to_owned(), containers, arrived })
    }

    /// Returns `count` operators, one per device.
    pub(crate) fn operators(&self, count: usize, seed: u64) -> Vec<Operator> {
        let all = self.containers.iter().zip(self.arrived.iter()).take(count).enumerate();
        all.flat_map(|(at, (container, arrived))| {
            let edge = std::slice::from_ref(&self.edges[at % self.edges.len()]);
            let containers: Rc<[Container]> = Rc::from([container.clone()]);
            let workers = HttpWorker::many(edge, &containers, Work::Create, 1, seed.wrapping_add(at as u64));
            let arrived = arrived.subscribe();
            let expected = *arrived.borrow();
            workers.into_iter().map(move |worker| Operator { worker, arrived: arrived.clone(), expected })
        })
        .collect()
    }
}

/// An operator that sends commands to one device sequentially.
pub(crate) struct Operator {
    worker: HttpWorker,
    arrived: watch::Receiver<u64>,
    expected: u64,
}

impl Worker for Operator {
    async fn step(&mut self) -> Result<(), String> {
        if let Err(why) = self.worker.step().await {
            sleep(AFTER_FAILURE).await;
            self.expected = *self.arrived.borrow();
            return Err(why);
        }
        self.expected += 1;
        let expected = self.expected;
        let notified = timeout(NOTIFY_WITHIN, self.arrived.wait_for(|arrived| *arrived >= expected));
        if notified.await.is_ok() {
            return Ok(());
        }
        self.expected = *self.arrived.borrow();
        Err("notification timeout".to_owned())
    }
}
