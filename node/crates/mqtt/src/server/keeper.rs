//! Keeps the persistent session of one connection up to date in the tree. The module `kept` defines the stored form: a
//! *document* with the subscriptions, and an *amendment* with the changes since the document was written.

use super::{
    kept::{AMENDED_FROM, Amendment, Document, ForeignWrite, KeptSubscription, SessionLocation, Watch},
    subscriptions::{Opened, Subscriptions},
};
use crate::protocol::MessageRefusal;
use futures_util::future::{BoxFuture, FutureExt};
use std::{
    collections::HashSet,
    future::pending,
    time::{Duration, Instant},
};
use tokio::time::{sleep_until, timeout};

/// Interval between saves while messages are being acknowledged. If the edge crashes, the messages of this interval are
/// redelivered.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// Interval at which the document's expirationTime is extended.
const RENEW_EVERY: Duration = Duration::from_secs(60 * 60);
/// Time for an older connection at another edge to publish its will.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct SessionStore {
    place: SessionLocation,
    pub(super) session_expiry: Duration,
    /// The connection that this one has replaced.
    before: Option<u64>,
    /// `None` until a document exists.
    watch: Option<Watch>,
    saving: Option<BoxFuture<'static, Saved>>,
    saved_at: Instant,
    kept_at: Option<Instant>,
    /// The number of messages that the client had acknowledged when the latest document was built.
    settled: u64,
    /// Revision of the latest document.
    revision: u64,
    /// The number of subscriptions in the latest document, or 0 if the stored document may differ from it.
    document_size: usize,
    /// Filters whose subscriptions have changed since the latest document.
    changed_filters: HashSet<String>,
    /// True if there is a change that is in neither the document nor its amendment.
    has_changed: bool,
    /// True if the container of the amendment expires no earlier than the document.
    is_amendment_kept: bool,
    /// Subscriptions that are confirmed once they are stored.
    unconfirmed: Vec<Opened>,
}

/// The outcome of storing a document or an amendment.
struct Saved {
    is_amendment: bool,
    watch: Option<Watch>,
    confirmed: Vec<Opened>,
    result: Result<(), MessageRefusal>,
}

/// An event of a persistent session.
pub(super) enum SessionStoreEvent {
    /// Storing these subscriptions has succeeded or failed.
    Saved(Vec<Opened>, Result<(), MessageRefusal>),
    SaveDue,
    /// The client has connected at another edge.
    Replaced,
}

/// The session with which a connection starts.
pub(super) struct Resumed {
    /// `None`: the session ends with the connection.
    pub(super) keeper: Option<SessionStore>,
    pub(super) subscriptions: Vec<KeptSubscription>,
}

/// Takes over a client's session, once an older connection on another edge has closed.
pub(super) async fn resume(place: SessionLocation, is_clean: bool, session_expiry: Duration) -> Resumed {
    let mut keeper = SessionStore {
        place,
        session_expiry,
        before: None,
        watch: None,
        saving: None,
        saved_at: Instant::now(),
        kept_at: None,
        settled: 0,
        revision: 0,
        document_size: 0,
        changed_filters: HashSet::new(),
        has_changed: false,
        is_amendment_kept: false,
        unconfirmed: Vec::new(),
    };
    let mut subscriptions = Vec::new();
    if let Some(mut document) = keeper.place.read().await {
        if is_clean {
            document.subscriptions.clear();
        }
        subscriptions = keeper.take_over(document).await;
        if is_clean {
            subscriptions.clear();
        }
        if session_expiry.is_zero() {
            keeper.place.delete().await;
        }
    }
    Resumed { keeper: (!session_expiry.is_zero()).then_some(keeper), subscriptions }
}

impl SessionStore {
    async fn take_over(&mut self, document: Document) -> Vec<KeptSubscription> {
        let Document { connection, is_connected, mut subscriptions, .. } = document;
        let mut watch = match self.place.watch().await {
            Ok(watch) => watch,
            Err(refusal) => {
                tracing::debug!(why = refusal.why, "failed to resume an MQTT session");
                return Vec::new();
            }
        };
        // The new document is marked as not connected, so that if this attempt fails, the next one need not wait for
        // this connection to close.
        let own = Document {
            connection: self.place.connection,
            is_connected: false,
            subscriptions: subscriptions.clone(),
            revision: 0,
        };
        if let Err(refusal) = self.place.write(&own).await {
            tracing::debug!(why = refusal.why, "failed to resume an MQTT session");
            return Vec::new();
        }
        // The edge of the older connection may have crashed.
        if is_connected && let Ok(newest) = timeout(CLOSE_TIMEOUT, watch.ended(connection)).await {
            subscriptions = newest;
        }
        self.before = Some(connection);
        self.watch = Some(watch);
        self.has_changed = true;
        subscriptions
    }

    /// Waits for the next event. `settled` is the number of messages that the client has acknowledged.
    pub(super) async fn next(&mut self, settled: u64) -> SessionStoreEvent {
        let due_at = self.due_at(settled);
        let SessionStore { saving, watch, before, .. } = self;
        let saved = async {
            match saving {
                Some(saving) => saving.await,
                None => pending().await,
            }
        };
        let intrusion = async {
            match watch {
                Some(watch) => watch.intrusion(*before).await,
                None => pending().await,
            }
        };
        let due = async {
            match due_at {
                Some(due_at) => sleep_until(due_at.into()).await,
                None => pending().await,
            }
        };
        tokio::select! {
            saved = saved => self.finish_saving(saved),
            intrusion = intrusion => match intrusion {
                ForeignWrite::Replaced => SessionStoreEvent::Replaced,
                ForeignWrite::Overwritten => {
                    self.document_size = 0;
                    self.has_changed = true;
                    SessionStoreEvent::SaveDue
                }
            },
            () = due => SessionStoreEvent::SaveDue,
        }
    }

    fn finish_saving(
        &mut self,
        Saved { is_amendment, watch, confirmed, result }: Saved,
    ) -> SessionStoreEvent {
        self.saving = None;
        self.watch = self.watch.take().or(watch);
        if result.is_err() {
            self.document_size = 0;
            if is_amendment {
                // A quota may forbid the amendment's container, so fall back to storing the whole document, which needs
                // no extra container.
                self.is_amendment_kept = false;
                self.has_changed = true;
                self.unconfirmed.extend(confirmed);
                return SessionStoreEvent::SaveDue;
            }
        }
        SessionStoreEvent::Saved(confirmed, result)
    }

    /// Returns the time of the next save, or `None` while a save is in progress or none is needed.
    fn due_at(&self, settled: u64) -> Option<Instant> {
        if self.saving.is_some() {
            return None;
        }
        if self.has_changed {
            return Some(self.saved_at);
        }
        let kept_until = self.kept_at.map(|kept_at| kept_at + RENEW_EVERY);
        let is_outdated = settled != self.settled || !self.changed_filters.is_empty();
        let progress = is_outdated.then(|| self.saved_at + SAVE_EVERY);
        kept_until.into_iter().chain(progress).min()
    }

    /// Records new subscriptions, which are confirmed once they are stored.
    pub(super) fn subscribe(&mut self, mut opened: Opened) {
        self.has_changed = true;
        self.changed_filters.extend(std::mem::take(&mut opened.filters));
        self.unconfirmed.push(opened);
    }

    /// Records that a subscription was removed.
    pub(super) fn unsubscribe(&mut self, filter: String) {
        self.has_changed = true;
        self.changed_filters.insert(filter);
    }

    /// Returns true if a save is due.
    pub(super) fn is_due(&self, settled: u64) -> bool {
        self.due_at(settled).is_some_and(|due_at| due_at <= Instant::now())
    }

    /// Starts to store the session: only the recent changes if that is much cheaper, otherwise the whole document.
    pub(super) fn save(&mut self, subscriptions: &mut Subscriptions, settled: u64) {
        // Each amendment repeats the earlier changes. The total cost is lowest if it stays near the square root of the document.
        let is_small = self.changed_filters.len() <= self.document_size.isqrt();
        let is_recent = self.saved_at.elapsed() < SAVE_EVERY;
        if self.has_changed && self.document_size >= AMENDED_FROM && is_small && is_recent {
            self.save_amendment(subscriptions.kept_for(&self.changed_filters, settled));
        } else {
            self.save_document(subscriptions.kept(settled), settled);
        }
    }

    fn save_amendment(&mut self, replacements: Vec<KeptSubscription>) {
        self.has_changed = false;
        let confirmed = std::mem::take(&mut self.unconfirmed);
        let is_kept = std::mem::replace(&mut self.is_amendment_kept, true);
        let amendment = Amendment {
            connection: self.place.connection,
            revision: self.revision,
            filters: self.changed_filters.clone(),
            replacements,
        };
        let place = self.place.clone();
        let session_expiry = self.session_expiry;
        let saving = async move {
            let result = place.amend(&amendment).await;
            if !is_kept && result.is_ok() {
                place.keep_amendment(session_expiry).await;
            }
            Saved { is_amendment: true, watch: None, confirmed, result }
        };
        self.saving = Some(saving.boxed());
    }

    fn save_document(&mut self, subscriptions: Vec<KeptSubscription>, settled: u64) {
        let now = Instant::now();
        let keeps = self.kept_at.is_none_or(|kept_at| kept_at + RENEW_EVERY <= now);
        if keeps {
            self.kept_at = Some(now);
            self.is_amendment_kept = false;
        }
        self.saved_at = now;
        self.settled = settled;
        self.revision += 1;
        self.document_size = subscriptions.len();
        self.changed_filters = HashSet::new();
        self.has_changed = false;
        let confirmed = std::mem::take(&mut self.unconfirmed);
        let has_watch = self.watch.is_some();
        let document = Document {
            connection: self.place.connection,
            is_connected: true,
            subscriptions,
            revision: self.revision,
        };
        let place = self.place.clone();
        let session_expiry = self.session_expiry;
        let saving = async move {
            let watch = if has_watch { Ok(None) } else { place.watch().await.map(Some) };
            let watch = match watch {
                Ok(watch) => watch,
                Err(refusal) => {
                    return Saved { is_amendment: false, watch: None, confirmed, result: Err(refusal) };
                }
            };
            let result = place.write(&document).await;
            if keeps && result.is_ok() {
                place.keep(session_expiry, true).await;
            }
            Saved { is_amendment: false, watch, confirmed, result }
        };
        self.saving = Some(saving.boxed());
    }

    /// Stores the session after the connection has closed, so that the next connection resumes from there.
    pub(super) async fn leave(&mut self, subscriptions: Vec<KeptSubscription>) {
        if let Some(saving) = self.saving.take() {
            let saved = saving.await;
            self.watch = self.watch.take().or(saved.watch);
        }
        if self.watch.is_none() && subscriptions.is_empty() {
            return;
        }
        if self.session_expiry.is_zero() {
            return self.place.delete().await;
        }
        let document =
            Document { connection: self.place.connection, is_connected: false, subscriptions, revision: 0 };
        match self.place.write(&document).await {
            Ok(()) => self.place.keep(self.session_expiry, false).await,
            Err(refusal) => tracing::debug!(why = refusal.why, "failed to store an MQTT session"),
        }
    }

    /// Waits until the client has connected at another edge.
    pub(super) async fn replaced(&mut self) {
        match &mut self.watch {
            Some(watch) => while watch.intrusion(self.before).await != ForeignWrite::Replaced {},
            None => pending().await,
        }
    }

    /// Notifies the client's new edge that the older connection has closed.
    pub(super) async fn hand_over(self, subscriptions: Vec<KeptSubscription>) {
        if let Err(refusal) = self.place.record_closed(subscriptions).await {
            tracing::debug!(why = refusal.why, "failed to hand over an MQTT session to another edge");
        }
    }
}
