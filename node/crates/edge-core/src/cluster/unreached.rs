//! Subscribers that this edge failed to notify. A request from such a subscriber shows that it is back, so the nodes
//! with pending notifications for it retry immediately instead of after their backoff. A successful delivery shows this
//! only for the same server: the subscriber's other contacts may be gone.

use banyan_model::Uri;
use banyan_proto::v1::{EdgeToNode, edge_to_node::What};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::atomic::{AtomicUsize, Ordering},
};
use tokio::sync::mpsc;

/// Maximum number of tracked subscribers. Notifications for any others wait for the node's next retry.
const SUBSCRIBERS_MAX: usize = 10_000;

/// Maximum number of servers tracked for one subscriber.
const SERVERS_MAX: usize = 16;

/// The streams of the nodes with pending notifications, by subscriber.
#[derive(Debug, Default)]
pub struct UnreachedSubscribers {
    nodes: Mutex<HashMap<String, Vec<PendingNode>>>,
    /// Read on every request, and usually 0.
    count: AtomicUsize,
}

/// A node with pending notifications, and the server to which a delivery failed.
#[derive(Debug)]
struct PendingNode {
    server: String,
    stream: mpsc::Sender<EdgeToNode>,
}

impl UnreachedSubscribers {
    /// Records the failed delivery of a notification that came from the stream `node`.
    pub(crate) fn add(&self, subscriber: &str, contact: &str, node: &mpsc::Sender<EdgeToNode>) {
        let mut nodes = self.nodes.lock();
        if nodes.len() >= SUBSCRIBERS_MAX && !nodes.contains_key(subscriber) {
            nodes.retain(|_, owing_nodes| owing_nodes.iter().any(|node| !node.stream.is_closed()));
            if nodes.len() >= SUBSCRIBERS_MAX {
                return;
            }
        }
        let server = server(contact);
        let owing_nodes = nodes.entry(subscriber.to_owned()).or_default();
        owing_nodes.retain(|other| !other.stream.is_closed());
        let is_known =
            owing_nodes.iter().any(|other| other.server == server && other.stream.same_channel(node));
        if !is_known && owing_nodes.len() < SERVERS_MAX {
            owing_nodes.push(PendingNode { server: server.to_owned(), stream: node.clone() });
        }
        self.count.store(nodes.len(), Ordering::Relaxed);
    }

    /// Reports that the subscriber sent a request.
    pub fn report_request(&self, subscriber: &str) {
        self.inform_nodes(subscriber, |_| true);
    }

    /// Reports that the subscriber accepted a notification at this contact.
    pub(crate) fn report_delivery(&self, subscriber: &str, contact: &str) {
        let server = server(contact);
        self.inform_nodes(subscriber, |node| node.server == server);
    }

    fn inform_nodes(&self, subscriber: &str, is_recipient: impl Fn(&PendingNode) -> bool) {
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        let recipients: Vec<PendingNode> = {
            let mut nodes = self.nodes.lock();
            let Some(owing_nodes) = nodes.get_mut(subscriber) else { return };
            let recipients = owing_nodes.extract_if(.., |node| is_recipient(node)).collect();
            if owing_nodes.is_empty() {
                nodes.remove(subscriber);
            }
            self.count.store(nodes.len(), Ordering::Relaxed);
            recipients
        };
        for node in recipients {
            // If the stream is full or closed, the hint is dropped: the node retries on its own.
            let _ =
                node.stream.try_send(EdgeToNode { what: Some(What::SubscriberBack(subscriber.to_owned())) });
        }
    }
}

fn server(contact: &str) -> &str {
    Uri::parse(contact).map_or(contact, |contact| contact.origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_pending_notifications_are_informed_once_that_the_subscriber_is_back() {
        let unreached = UnreachedSubscribers::default();
        let (first, mut of_first) = mpsc::channel(4);
        let (second, mut of_second) = mpsc::channel(4);
        for node in [&first, &first, &second] {
            unreached.add("/m2m/applications/display", "http://display/n", node);
        }
        unreached.report_request("/m2m/applications/meter");
        assert!(of_first.try_recv().is_err());
        unreached.report_request("/m2m/applications/display");
        unreached.report_request("/m2m/applications/display");
        for of_node in [&mut of_first, &mut of_second] {
            let message = of_node.try_recv().expect("a frame").what;
            assert_eq!(message, Some(What::SubscriberBack("/m2m/applications/display".to_owned())));
            assert!(of_node.try_recv().is_err(), "once");
        }
    }

    #[test]
    fn a_delivery_to_one_server_triggers_no_retry_for_another() {
        let unreached = UnreachedSubscribers::default();
        let (node, mut of_node) = mpsc::channel(4);
        unreached.add("display", "http://gone:1/n", &node);
        unreached.report_delivery("display", "http://here:1/n");
        assert!(of_node.try_recv().is_err());
        unreached.report_delivery("display", "http://gone:1/other");
        assert!(of_node.try_recv().is_ok());
        assert_eq!(unreached.count.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn closed_streams_free_capacity_for_other_subscribers() {
        let unreached = UnreachedSubscribers::default();
        let (node, of_node) = mpsc::channel(1);
        for number in 0..=SUBSCRIBERS_MAX {
            unreached.add(&number.to_string(), "", &node);
        }
        assert_eq!(unreached.count.load(Ordering::Relaxed), SUBSCRIBERS_MAX);
        drop(of_node);
        let (node, _of_node) = mpsc::channel(1);
        unreached.add("one more", "", &node);
        assert_eq!(unreached.count.load(Ordering::Relaxed), 1);
    }
}
