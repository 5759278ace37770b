//! The topics below `$SYS/broker`, with the names that Mosquitto uses. They describe this edge.

use super::Service;
use std::time::Duration;

/// Interval at which subscribers get new values.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// Returns the topics with their current values.
pub(super) fn values(service: &Service) -> [(&'static str, String); 9] {
    let clients = service.clients.count().to_string();
    let received = service.metrics.messages.total().to_string();
    let sent = service.metrics.deliveries.sent.get().to_string();
    let dropped = service.metrics.deliveries.given_up.get() + service.metrics.deliveries.too_long.get();
    [
        ("$SYS/broker/version", format!("banyan version {}", env!("CARGO_PKG_VERSION"))),
        ("$SYS/broker/uptime", format!("{} seconds", service.started.elapsed().as_secs())),
        ("$SYS/broker/clients/connected", clients.clone()),
        ("$SYS/broker/clients/active", clients),
        ("$SYS/broker/messages/received", received.clone()),
        ("$SYS/broker/messages/sent", sent.clone()),
        ("$SYS/broker/publish/messages/received", received),
        ("$SYS/broker/publish/messages/sent", sent),
        ("$SYS/broker/publish/messages/dropped", dropped.to_string()),
    ]
}
