//! The bodies of notifications (docs/standard/onem2m/procedures.md 4).

use super::{Dialect, JsonReader, represent::parse, verbatim};
use banyan_model::{
    Path, Representation,
    onem2m::{
        event::{Event, EventKind, EventResource},
        extra,
        id::resource_id,
        monitor, series,
    },
};
use serde_json::{Value as Json, json};

impl Dialect<'_> {
    /// Builds the notification for `events`: `m2m:agn` for a batch, otherwise `m2m:sgn` for the first event.
    ///
    /// JSON that a client stored is parsed, which rounds long numbers. Deliveries use [`Dialect::verbatim_notification`].
    pub fn notification(&self, events: &[Event], is_batch: bool) -> Json {
        self.of_events(events, is_batch, parse)
    }

    /// Like [`Dialect::notification`], but client JSON is kept as placeholders for [`verbatim::to_text`].
    pub fn verbatim_notification(&self, events: &[Event], is_batch: bool) -> Json {
        self.of_events(events, is_batch, verbatim::wrap)
    }

    fn of_events(&self, events: &[Event], is_batch: bool, read: JsonReader) -> Json {
        // With `ln`, the queue keeps a whole batch only in order to count it.
        let is_latest_only = events.last().is_some_and(|event| extra::is_set(&event.subscription, "ln"));
        let events = if is_latest_only { &events[events.len() - 1..] } else { events };
        let mut notifications = events.iter().map(|event| self.of_event(event, read));
        if is_batch {
            json!({ "m2m:agn": { "m2m:sgn": notifications.collect::<Vec<_>>() } })
        } else {
            json!({ "m2m:sgn": notifications.next() })
        }
    }

    /// Builds the verification request, which checks that a target accepts a subscription's notifications.
    pub fn verification(&self, subscription: &Path, root_name: Option<&str>, creator: &str) -> Json {
        json!({ "m2m:sgn": { "sur": self.reference(subscription, root_name), "vrq": true, "cr": creator } })
    }

    /// Builds the request to approve an UPDATE with this body (`net` 7).
    pub fn approval_request(&self, subscription: &Path, root_name: Option<&str>, changes: Json) -> Json {
        let mut event = json!({ "net": monitor::APPROVAL });
        event["rep"] = changes;
        json!({ "m2m:sgn": { "sur": self.reference(subscription, root_name), "nev": event } })
    }

    fn of_event(&self, event: &Event, read: JsonReader) -> Json {
        let subscription = &event.subscription;
        let root_name = subscription.text(extra::ROOT_NAME);
        let mut notification = json!({ "sur": self.reference(&self.path_of(subscription), root_name) });
        if let Some(creator) = subscription.text("cr") {
            notification["cr"] = creator.into();
        }
        if let Some(target) = extra::texts(subscription, extra::FORWARDING_TARGETS).first() {
            notification["nfu"] = target.as_str().into();
        }
        let EventResource::View(view) = &event.resource else {
            notification["sud"] = true.into();
            return notification;
        };
        if view.get(series::WINDOW).is_some() {
            let times = self.times(view, series::WINDOW);
            let report = json!({ "m2m:tsn": { "mdc": times.len(), "mdlt": times } });
            notification["nev"] = json!({ "net": series::EVENT, "rep": report });
            return notification;
        }
        let representation = match (subscription.long("nct"), self.represent(view, read)) {
            (Some(3), _) | (_, None) => {
                json!({ "m2m:uri": self.reference(&self.path_of(view), view.text(extra::NAME).or(root_name)) })
            }
            (content, Some((_, name, mut attributes))) => {
                if content == Some(2) && event.kind == EventKind::Updated {
                    attributes.retain(|name, _| event.changed.contains(name) || name == "lt" || name == "st");
                    for name in &event.changed {
                        attributes.entry(name).or_insert(Json::Null);
                    }
                }
                json!({ name: attributes })
            }
        };
        notification["nev"] =
            match (subscription.long(monitor::OPERATION), subscription.text(monitor::ORIGINATOR)) {
                (None, _) => json!({ "net": event.kind.number(), "rep": representation }),
                (Some(_), None) => json!({ "net": monitor::EMPTY_READ, "rep": representation }),
                (Some(operation), Some(originator)) => {
                    json!({ "net": 0, "om": { "op": operation, "or": originator }, "rep": representation })
                }
            };
        notification
    }

    /// Legacy clients get a structured address, because they extract the container name from the subscription's
    /// address.
    fn reference(&self, path: &Path, root_name: Option<&str>) -> String {
        if self.is_old {
            self.structured_address(path, root_name)
        } else {
            format!("/{}/{}", self.names.id, resource_id(path))
        }
    }

    fn path_of(&self, view: &Representation) -> Path {
        view.text(extra::ADDRESS).and_then(|address| self.scl.local_path(address)).unwrap_or_default()
    }
}
