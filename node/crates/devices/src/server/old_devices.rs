//! Logs why devices fail the TLS handshake. The log is the only place where an operator can see this.

use banyan_net::{AcceptFuture, Channel, tls::has_nothing_in_common};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::net::TcpStream;
use tracing::warn;

/// Minimum time between log messages for one address, because port scanners connect constantly.
const LOG_INTERVAL: Duration = Duration::from_secs(3_600);
/// Maximum number of addresses that are logged within that time.
const SOURCES_MAX: usize = 100;

/// The channel of `devices.listen_tls`.
#[derive(Debug)]
pub(super) struct DeviceTls {
    channel: Arc<dyn Channel>,
    /// True if legacy cipher suites are accepted.
    is_old: bool,
    log_times: Mutex<HashMap<IpAddr, Instant>>,
}

impl DeviceTls {
    pub(super) fn new(channel: Arc<dyn Channel>, is_old: bool) -> DeviceTls {
        DeviceTls { channel, is_old, log_times: Mutex::default() }
    }

    /// Returns true if a failure from this address should be logged now.
    fn should_log(&self, source: IpAddr) -> bool {
        let mut log_times = self.log_times.lock();
        log_times.retain(|_, since| since.elapsed() < LOG_INTERVAL);
        if log_times.len() >= SOURCES_MAX || log_times.contains_key(&source) {
            return false;
        }
        log_times.insert(source, Instant::now());
        true
    }
}

impl Channel for DeviceTls {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(async move {
            let accepted = self.channel.accept(socket, address).await;
            if let Err(failure) = &accepted
                && has_nothing_in_common(failure)
                && self.should_log(address.ip())
            {
                if self.is_old {
                    warn!(source = %address, %failure, "device offers no accepted cipher suite")
                } else {
                    warn!(
                        source = %address, %failure,
                        "device offers no accepted cipher suite; set devices.old_suites = true to accept legacy suites"
                    )
                }
            }
            accepted
        })
    }

    fn shakes_hands(&self) -> bool {
        self.channel.shakes_hands()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_net::Plain;

    #[test]
    fn an_address_is_logged_once() {
        let tls = DeviceTls::new(Arc::new(Plain), false);
        let source = |last| IpAddr::from([192, 0, 2, last]);
        assert!(tls.should_log(source(1)) && !tls.should_log(source(1)) && tls.should_log(source(2)));
        let count = (0..=255).filter(|last| tls.should_log(source(*last))).count();
        assert_eq!(count, SOURCES_MAX - 2);
    }
}
