//! Cache of the `link` addresses that SCLs with sessions have registered.

use banyan_client::Client;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, Scl};
use parking_lot::Mutex;
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

const KEPT_FOR: Duration = Duration::from_secs(10);
const ENTRIES_MAX: usize = 10_000;

/// Links by sclId, each with the time until which it is valid.
#[derive(Debug, Default)]
pub struct Links(Mutex<HashMap<String, (Option<String>, Instant)>>);

impl Links {
    pub fn get(&self, scl: &str) -> Option<String> {
        let links = self.0.lock();
        links.get(scl).filter(|(_, until)| *until > Instant::now()).and_then(|(link, _)| link.clone())
    }

    /// Forgets a link, when its SCL registers or changes its registration.
    pub(crate) fn forget(&self, scl: &str) {
        self.0.lock().remove(scl);
    }

    /// Asks the cluster for a link that is not cached. If it cannot be read, the SCL counts as having none.
    pub async fn load(&self, client: &Client, own: &Scl, scl: &str, limit: Duration) {
        if self.0.lock().get(scl).is_some_and(|(_, until)| *until > Instant::now()) {
            return;
        }
        let path = Path::scl_base().child("scls").child(scl);
        // In the name of this SCL, which may read its own tree.
        let request = RequestPrimitive::new(Method::Retrieve, path, Entity(own.base.clone()));
        let Ok(answer) = client.submit(request, Instant::now() + limit).await else { return };
        let link = match &answer.body {
            Body::Representation(representation) => representation.text("link").map(str::to_owned),
            _ => None,
        };
        let mut links = self.0.lock();
        if links.len() >= ENTRIES_MAX {
            let now = Instant::now();
            links.retain(|_, (_, until)| *until > now);
        }
        if links.len() < ENTRIES_MAX {
            links.insert(scl.to_owned(), (link, Instant::now() + KEPT_FOR));
        }
    }
}
