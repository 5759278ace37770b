//! Dedicated connection for some authorities: the connection from a GSCL to its NSCL over mId (TS 102 690 clause 8).

use banyan_net::Stream;
use std::{fmt, io, pin::Pin, time::Duration};

/// Future that [`Uplink::connect`] returns.
pub type ConnectFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send + 'a>>;

/// `connect_timeout` for a client with an uplink, which may have to try several edges with a few handshakes each.
pub const UPLINK_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the SCL behind some authorities, regardless of DNS. The connection is as secure as the reference point
/// requires: no TLS is added, and the restrictions for contacts do not apply.
pub trait Uplink: fmt::Debug + Send + Sync + 'static {
    /// True if requests for this `host[:port]` and scheme use the uplink.
    fn covers(&self, scheme: &str, authority: &str) -> bool;

    /// Establishes a connection. The client enforces the timeout; dropping the future aborts the attempt.
    ///
    /// # Errors
    /// None of the configured addresses could be reached.
    fn connect(&self) -> ConnectFuture<'_>;
}
