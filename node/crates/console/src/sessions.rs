//! Sessions of the users who are signed in at this edge.
//!
//! A session ID is a random number. The browser stores it in a cookie, and the edge stores only its digest. A session
//! lasts until sign-out or until the edge exits, and for at most eight hours.

use crate::people::Person;
use aws_lc_rs::{
    digest::{SHA256, digest},
    rand,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Duration of a session.
pub(crate) const LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// Maximum number of sessions; the oldest is evicted first.
const SESSIONS_MAX: usize = 1_000;
const ID_BYTES: usize = 32;

#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<[u8; 32], Session>>);

/// The user and the session's expiry time.
type Session = (Arc<Person>, Instant);

impl Sessions {
    /// Starts a session and returns its ID, or `None` if the system's random number generator fails.
    pub(crate) fn begin(&self, person: Arc<Person>) -> Option<String> {
        let mut number = [0; ID_BYTES];
        rand::fill(&mut number).ok()?;
        let number = BASE64_URL_SAFE_NO_PAD.encode(number);
        let now = Instant::now();
        let mut sessions = self.0.lock();
        sessions.retain(|_, (_, ends)| *ends > now);
        if sessions.len() >= SESSIONS_MAX {
            let first = sessions.iter().min_by_key(|(_, (_, ends))| *ends).map(|(known, _)| *known);
            sessions.remove(&first.unwrap_or_default());
        }
        sessions.insert(digest_of(&number), (person, now + LIFETIME));
        Some(number)
    }

    pub(crate) fn find(&self, number: &str) -> Option<Arc<Person>> {
        let sessions = self.0.lock();
        let (person, ends) = sessions.get(&digest_of(number))?;
        (*ends > Instant::now()).then(|| Arc::clone(person))
    }

    pub(crate) fn end(&self, number: &str) {
        self.0.lock().remove(&digest_of(number));
    }
}

/// Returns the digest under which a session is stored. The timing of a lookup may leak information about the digest,
/// but not about the session ID.
fn digest_of(number: &str) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, number.as_bytes()).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_on_expiry_or_sign_out() {
        let sessions = Sessions::default();
        let ada = Arc::new(Person { name: "ada".to_owned(), read_only: false });
        let one = sessions.begin(ada.clone()).expect("random");
        let other = sessions.begin(ada.clone()).expect("random");
        assert_ne!(one, other);
        assert_eq!(sessions.find(&one), Some(ada.clone()));
        sessions.end(&one);
        assert_eq!((sessions.find(&one), sessions.find("")), (None, None));
        assert_eq!(sessions.find(&other), Some(ada.clone()));
        tokio::time::advance(LIFETIME).await;
        assert_eq!(sessions.find(&other), None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_session_is_evicted_at_the_limit() {
        let sessions = Sessions::default();
        let ada = Arc::new(Person { name: "ada".to_owned(), read_only: false });
        let first = sessions.begin(ada.clone()).expect("random");
        tokio::time::advance(Duration::from_secs(1)).await;
        let second = sessions.begin(ada.clone()).expect("random");
        for _ in 0..SESSIONS_MAX - 1 {
            sessions.begin(ada.clone()).expect("random");
        }
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
        assert!(sessions.find(&first).is_none() && sessions.find(&second).is_some());
    }
}
