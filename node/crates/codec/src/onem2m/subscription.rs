//! Parses the structured attributes of a subscription and derives the values that the state machine needs.

use super::{
    Dialect,
    body::parsed,
    element::{Attributes, is_resource_type},
    values::{duration, members, not_implemented, text},
};
use banyan_model::{
    Refusal, Representation, Value,
    onem2m::{extra, filter::Filter},
};
use serde_json::{Value as Json, json};
use std::time::Duration;

/// Members of `enc` that are filter conditions.
const CONDITIONS: [&str; 11] = ["crb", "cra", "ms", "us", "sts", "stb", "exb", "exa", "sza", "szb", "fo"];
/// Maximum and default number of notifications in a batch.
const BATCH_MAX: i64 = 1_000;
/// Default batching delay in milliseconds.
const BATCH_DELAY: i64 = 60_000;

/// Returns the rate limit of a stored subscription, as the number of notifications in a time window.
pub fn rate_limit(subscription: &Representation) -> Option<(u64, Duration)> {
    let limit: Json = serde_json::from_str(subscription.text("rl")?).ok()?;
    // The limit was validated when it was stored, possibly in a legacy form.
    let count = limit["mnn"].as_u64().or_else(|| limit["mnn"].as_str()?.trim().parse().ok())?;
    let seconds = || limit["tww"].as_u64().or_else(|| limit["tww"].as_str()?.trim().parse().ok());
    let window = limit["tww"].as_str().and_then(duration).or_else(|| seconds().map(Duration::from_secs))?;
    Some((count, window))
}

impl Dialect<'_> {
    /// Validates a subscription and adds the attributes derived from `enc`, `bn` and `rl`.
    pub(super) fn subscription(
        &self,
        attributes: &Attributes<'_>,
        subscription: &mut Representation,
        is_new: bool,
    ) -> Result<(), Refusal> {
        let sent = |name: &str| attributes.get(name).map(|raw| parsed(name, raw)).transpose();
        if let Some(content @ 4..) = subscription.long("nct") {
            return Err(not_implemented(&format!("nct: {content}")));
        }
        if let Some(criteria) = sent("enc")?.or(is_new.then_some(Json::Null)) {
            self.criteria(&criteria, subscription)?;
        }
        if let Some(batch) = sent("bn")? {
            let (size, delay) =
                if batch.is_null() { (Value::Empty, Value::Empty) } else { self.batch(&batch)? };
            subscription.set(extra::BATCH_SIZE, size);
            subscription.set(extra::BATCH_DELAY, delay);
        }
        if let Some(limit) = sent("rl")? {
            subscription.set(extra::PAUSE, if limit.is_null() { Value::Empty } else { self.pause(&limit)? });
        }
        if is_new && self.is_old {
            subscription.set(extra::IS_OLD, Value::Bool(true));
        }
        Ok(())
    }

    fn criteria(&self, criteria: &Json, subscription: &mut Representation) -> Result<(), Refusal> {
        let known = [&["net", "atr", "chty"][..], &CONDITIONS].concat();
        let mut criteria = if criteria.is_null() {
            Default::default()
        } else {
            members("enc", criteria, &known, &["om", "md"])?.clone()
        };
        let events = match criteria.get("net") {
            Some(events) => self.numbers("net", events)?,
            // Most legacy clients were written for a server that reports new instances by default.
            None if self.is_old => vec![1, 3],
            None => vec![1],
        };
        match events.iter().find(|event| !(1..=4).contains(*event)) {
            Some(event @ 5..=8) => return Err(not_implemented(&format!("net: {event}"))),
            Some(event) => {
                return Err(Refusal::attribute("net", format_args!("{event} is not a valid event type")));
            }
            None if events.is_empty() => return Err(Refusal::attribute("net", "must not be an empty list")),
            None => {}
        }
        if !self.is_old && subscription.long("nct") == Some(2) && events != [1] {
            return Err(Refusal::attribute(
                "nct",
                "2 (modified attributes) can only be used with net 1 (update)",
            ));
        }
        let mut conditions = Vec::new();
        for (name, value) in criteria.iter().filter(|(name, _)| CONDITIONS.contains(&name.as_str())) {
            let value = if value.is_number() { value.to_string() } else { text(name, value)?.to_owned() };
            if value == "0" && (name == "sts" || name == "szb") {
                return Err(Refusal::attribute(
                    "enc",
                    format_args!("{name}: nothing is below 0; expected 1 or more"),
                ));
            }
            conditions.push((name.clone(), value));
        }
        let child_types = criteria.get("chty").map_or(Ok(Vec::new()), |types| self.numbers("chty", types))?;
        if let Some(number) = child_types.iter().find(|number| !is_resource_type(**number)) {
            return Err(Refusal::attribute("enc", format_args!("chty: {number} is not a resource type")));
        }
        conditions.extend(child_types.iter().map(|number| ("ty".to_owned(), number.to_string())));
        let filter = Filter::new(conditions)?;
        let conditions = filter.parameters().iter().map(|(name, value)| format!("{name}={value}")).collect();
        let watched = criteria.get("atr").map_or(Ok(Vec::new()), |names| self.texts("atr", names))?;
        let list = |texts: Vec<String>| if texts.is_empty() { Value::Empty } else { Value::List(texts) };
        subscription.set(extra::EVENTS, Value::Long(events.iter().fold(0, |bits, event| bits | 1 << event)));
        subscription.set(extra::CRITERIA, list(conditions));
        subscription.set(extra::WATCHED, list(watched));
        criteria.insert("net".to_owned(), json!(events));
        subscription.set("enc", Value::Text(Json::Object(criteria).to_string()));
        Ok(())
    }

    /// Returns the size of a batch and its delay.
    fn batch(&self, batch: &Json) -> Result<(Value, Value), Refusal> {
        let batch = members("bn", batch, &["num", "dur"], &[])?;
        let size = batch.get("num").map_or(Ok(BATCH_MAX), |size| self.number("num", size))?;
        if !(1..=BATCH_MAX).contains(&size) {
            return Err(Refusal::attribute("num", format_args!("{size} is out of range (1 to {BATCH_MAX})")));
        }
        let delay = batch.get("dur").map_or(Ok(BATCH_DELAY), |delay| self.millis("dur", delay))?;
        Ok((Value::Long(size), Value::Long(delay)))
    }

    /// Returns the interval between notifications that satisfies a rate limit.
    fn pause(&self, limit: &Json) -> Result<Value, Refusal> {
        let limit = members("rl", limit, &["mnn", "tww"], &[])?;
        let needed = |name| limit.get(name).ok_or_else(|| Refusal::attribute(name, "is missing in rl"));
        let pause = self.millis("tww", needed("tww")?)?.checked_div(self.number("mnn", needed("mnn")?)?);
        pause.map(Value::Long).ok_or_else(|| Refusal::attribute("mnn", "must be greater than 0"))
    }
}
