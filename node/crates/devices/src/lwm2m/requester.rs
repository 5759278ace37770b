//! Sends requests to one device over one link, with timeouts that suit its network.

use super::traced;
use crate::common::trace::Trace;
use banyan_coap::{
    config::Coap,
    protocol::{Code, Link, LinkError, Message, TransferLimits, option},
};
use banyan_management::{
    common::Fault,
    lwm2m::{Format, Registration, ResourcePath, Resources},
};
use banyan_registry::profile::Profile;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Maximum size of a device's response.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// RFC 7252 4.8.2 allows 93 s for the acknowledgement alone.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The retransmission timeout until a round trip has been measured, which suits NB-IoT, and its bounds afterward.
const ACK_TIMEOUT: Duration = Duration::from_secs(10);
const ACK_TIMEOUT_MIN: Duration = Duration::from_secs(2);
const ACK_TIMEOUT_MAX: Duration = Duration::from_secs(12);
/// Time for which a request is repeated while the device responds with 5.03. Anjay does so for five minutes after an
/// interrupted block-wise transfer.
const BUSY_FOR: Duration = Duration::from_secs(330);
const BUSY_BACKOFF_MIN: Duration = Duration::from_millis(250);
const BUSY_BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Error that aborts a session. The next session does the remaining work.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error(transparent)]
    Device(#[from] LinkError),
    #[error("the device has moved or registered again")]
    Interrupted,
    #[error("{0}")]
    Tree(String),
}

/// The device's response to a request: its content or a fault.
pub(super) type Reply<T> = Result<Result<T, Fault>, SessionError>;

/// Returns the content of a `Result<T, Fault>`, or makes the calling function reply with the fault.
macro_rules! accepted {
    ($result:expr) => {
        match $result {
            Ok(content) => content,
            Err(fault) => return Ok(Err(fault)),
        }
    };
}
pub(super) use accepted;

/// What an edge has learned about a device from its responses.
#[derive(Clone, Copy)]
pub(super) struct Traits {
    ack_timeout: Duration,
    /// The Accept option of the first successful read; `Some(None)` if that read had none.
    pub(super) accepted_format: Option<Option<Format>>,
}

impl Default for Traits {
    fn default() -> Traits {
        Traits { ack_timeout: ACK_TIMEOUT, accepted_format: None }
    }
}

impl Traits {
    /// Returns a link with the device's retransmission timeout.
    pub(super) fn tune(&self, link: &Link, profile: &Profile) -> Link {
        link.with_ack_timeout(profile.ack_timeout.unwrap_or(self.ack_timeout))
    }

    /// Sets the timeout to twice the round trip. It grows slowly, because a late response may be due to a lost datagram.
    fn add_round_trip(&mut self, time: Duration) {
        self.ack_timeout = (2 * time).min(self.ack_timeout * 3 / 2).clamp(ACK_TIMEOUT_MIN, ACK_TIMEOUT_MAX);
    }
}

pub(super) struct Requester<'a> {
    settings: &'a Coap,
    pub(super) link: Link,
    /// The path prefix of the device's objects.
    pub(super) root: String,
    pub(super) is_version_1_0: bool,
    pub(super) is_version_1_2: bool,
    pub(super) profile: Arc<Profile>,
    pub(super) resources: Arc<Resources>,
    pub(super) traits: Traits,
    pub(super) last_heard: Instant,
    pub(super) interrupt: CancellationToken,
    pub(super) trace: Trace,
}

impl<'a> Requester<'a> {
    pub(super) fn new(
        settings: &'a Coap,
        link: Link,
        registration: &Registration,
        profile: Arc<Profile>,
        resources: Arc<Resources>,
    ) -> Requester<'a> {
        Requester {
            settings,
            link,
            root: registration.root.clone(),
            is_version_1_0: registration.version.starts_with("1.0"),
            is_version_1_2: registration.version.starts_with("1.2"),
            profile,
            resources,
            traits: Traits::default(),
            last_heard: Instant::now(),
            interrupt: CancellationToken::new(),
            trace: Trace::default(),
        }
    }

    pub(super) fn limits(&self) -> TransferLimits {
        limits(self.settings, &self.profile)
    }

    pub(super) fn message(&self, code: Code, path: &ResourcePath) -> Message {
        message(code, &self.root, path)
    }

    /// Sends a request without options or a payload.
    pub(super) async fn call(&mut self, code: Code, path: &ResourcePath) -> Reply<Message> {
        self.send(self.message(code, path)).await
    }

    /// Fails unless the device responds.
    pub(super) async fn check_awake(&mut self) -> Result<(), SessionError> {
        self.send_once(self.message(Code::GET, &ResourcePath::of(&[3, 0, 0])), None).await.map(drop)
    }

    /// Sends a request, and repeats it while the device is busy.
    pub(super) async fn send(&mut self, request: Message) -> Reply<Message> {
        let start = Instant::now();
        let mut backoff = BUSY_BACKOFF_MIN;
        loop {
            match self.send_once(request.clone(), None).await {
                Ok(Err(fault))
                    if has_code(&fault, &[Code::SERVICE_UNAVAILABLE]) && start.elapsed() < BUSY_FOR => {}
                // Wakaama ignores methods that it does not know.
                Err(SessionError::Device(LinkError::Silent))
                    if matches!(request.code, Code::FETCH | Code::IPATCH) =>
                {
                    self.check_awake().await?;
                    return Ok(Err(unknown_outcome(
                        "the device responds to a read, but not to this composite operation",
                    )));
                }
                reply => return reply,
            }
            self.interrupt.run_until_cancelled(sleep(backoff)).await;
            backoff = BUSY_BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Sends a request. With an `offset`, the payload is sent from there on, and the offset follows the acknowledged blocks.
    pub(super) async fn send_once(&mut self, request: Message, offset: Option<&mut usize>) -> Reply<Message> {
        let method = banyan_coap::protocol::method_name(request.code).unwrap_or("request to");
        let path = format!("/{}", request.texts(option::URI_PATH).join("/"));
        let line = format!("{method} {path}");
        let bytes = request.payload.len();
        self.trace.add_sent(&format!("{line}, {bytes} bytes"));
        let link = self.traits.tune(&self.link, &self.profile);
        let limits = self.limits();
        let start = Instant::now();
        let exchange = Box::pin(async {
            match offset {
                Some(offset) => link.upload_from(request, offset, limits).await,
                None => link.exchange(request, limits).await,
            }
        });
        let response =
            match self.interrupt.run_until_cancelled(exchange).await.ok_or(SessionError::Interrupted)? {
                Err(error @ (LinkError::Blocks(_) | LinkError::Rejected)) => {
                    return Ok(Err(invalid(format!("{line}: {error}"))));
                }
                response => response?,
            };
        self.last_heard = Instant::now();
        if bytes.max(response.payload.len()) <= limits.block_bytes {
            self.traits.add_round_trip(start.elapsed());
        }
        if !self.trace.change_numbers.is_empty() {
            let below_root = path.strip_prefix(self.root.trim_end_matches('/')).unwrap_or(&path);
            self.trace.add_received(&traced::response(below_root, &response));
        }
        if response.code.is_success() {
            return Ok(Ok(response));
        }
        Ok(Err(Fault { code: response.code.to_string(), text: format!("the device rejected {line}") }))
    }
}

pub(super) fn limits(settings: &Coap, profile: &Profile) -> TransferLimits {
    TransferLimits {
        block_bytes: profile.block_bytes.unwrap_or(settings.block_bytes),
        answer_bytes_max: RESPONSE_BYTES_MAX,
        timeout: profile.response_timeout.unwrap_or(RESPONSE_TIMEOUT),
    }
}

/// Returns a request for a path below a device's root.
pub(super) fn message(code: Code, root: &str, path: &ResourcePath) -> Message {
    let mut request = Message::new(code);
    for segment in format!("{root}{path}").split('/').filter(|segment| !segment.is_empty()) {
        request.add(option::URI_PATH, segment.to_owned());
    }
    request
}

pub(super) fn has_code(fault: &Fault, codes: &[Code]) -> bool {
    codes.iter().any(|code| fault.code == code.to_string())
}

/// Returns the fault for a request that was not sent, or for a response that cannot be parsed.
pub(super) fn invalid(text: impl AsRef<str>) -> Fault {
    Fault { code: Code::BAD_REQUEST.to_string(), text: printable(text.as_ref()) }
}

/// Returns the fault for a request that the device may have executed.
pub(super) fn unknown_outcome(why: &str) -> Fault {
    Fault { code: "9002".to_owned(), text: format!("outcome unknown: {why}") }
}

/// Removes the characters that XML does not allow.
pub(super) fn printable(text: &str) -> String {
    let is_allowed = |c: &char| {
        matches!(c, '\t' | '\n' | '\r') || !c.is_control() && !matches!(c, '\u{fffe}' | '\u{ffff}')
    };
    text.chars().filter(is_allowed).collect()
}
