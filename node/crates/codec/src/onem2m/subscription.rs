//! Parses the structured attributes of a subscription and derives the values that the state machine needs.

use super::{
    Dialect,
    body::parsed,
    element::{Attributes, is_resource_type},
    values::{members, not_implemented, text},
};
use banyan_model::{
    Refusal, Representation, Value,
    onem2m::{event, extra, filter::Filter, id, monitor, rate_limit, series},
};
use serde_json::{Map, Value as Json, json};

/// Members of `enc` that are filter conditions.
const CONDITIONS: [&str; 11] = ["crb", "cra", "ms", "us", "sts", "stb", "exb", "exa", "sza", "szb", "fo"];
/// Maximum and default number of notifications in a batch.
const BATCH_MAX: i64 = 1_000;
/// Default batching delay in milliseconds.
const BATCH_DELAY: i64 = 60_000;
/// Maximum of `psn`.
const EARLIER_MAX: i64 = 100;
/// Maximum number of entries in `om`.
const MONITORS_MAX: usize = 8;
/// The bits of CREATE, RETRIEVE, UPDATE and DELETE in `ops`.
const MONITORED: i64 = 15;

impl Dialect<'_> {
    /// Validates a subscription and adds the attributes derived from `enc`, `bn` and `rl`.
    pub(super) fn subscription(
        &self,
        attributes: &Attributes<'_>,
        subscription: &mut Representation,
        is_new: bool,
    ) -> Result<(), Refusal> {
        let sent = |name: &str| attributes.get(name).map(|raw| parsed(name, raw)).transpose();
        if subscription.long("nct") == Some(4) {
            return Err(not_implemented("nct: 4"));
        }
        if let Some(criteria) = sent("enc")?.or(is_new.then_some(Json::Null)) {
            self.criteria(&criteria, subscription, is_new)?;
        }
        match extra::texts(subscription, extra::FORWARDING_TARGETS) {
            [one] if one.is_empty() || one.contains(char::is_whitespace) => {
                return Err(Refusal::attribute("nfu", "expected one address or URI without spaces"));
            }
            [_, _, ..] => return Err(not_implemented("nfu: more than one address")),
            _ => {}
        }
        match subscription.long(extra::EARLIER_EVENTS) {
            Some(count) if count > EARLIER_MAX => {
                return Err(Refusal::attribute("psn", format_args!("must be at most {EARLIER_MAX}")));
            }
            Some(_) if !event::asks_for(subscription, event::EventKind::ChildCreated) => {
                return Err(not_implemented("psn: for events other than new instances (net 3)"));
            }
            _ => {}
        }
        if let Some(mut batch) = sent("bn")? {
            let (size, delay) =
                if batch.is_null() { (Value::Empty, Value::Empty) } else { self.batch(&batch)? };
            subscription.set(extra::BATCH_SIZE, size);
            subscription.set(extra::BATCH_DELAY, delay);
            if batch.is_object() && batch.get("dur").is_none() {
                batch["dur"] = format!("PT{}S", BATCH_DELAY / 1_000).into();
                subscription.set("bn", Value::Text(batch.to_string()));
            }
        }
        if let Some(limit) = sent("rl")? {
            let limit = (!limit.is_null()).then(|| self.rate_limit(&limit)).transpose()?;
            let values = limit.map(|(count, length)| [count, length, length / count]);
            for (at, name) in [rate_limit::COUNT, rate_limit::LENGTH, extra::PAUSE].into_iter().enumerate() {
                subscription.set(name, values.map_or(Value::Empty, |values| Value::Long(values[at])));
            }
        }
        if is_new && self.is_old {
            subscription.set(extra::IS_OLD, Value::Bool(true));
        }
        Ok(())
    }

    fn criteria(
        &self,
        criteria: &Json,
        subscription: &mut Representation,
        is_new: bool,
    ) -> Result<(), Refusal> {
        let known = [&["net", "atr", "chty", "md", "om"][..], &CONDITIONS].concat();
        let mut criteria = if criteria.is_null() {
            Default::default()
        } else {
            members("enc", criteria, &known, &[])?.clone()
        };
        let monitors = criteria.get("om").map(|monitors| self.monitors(monitors)).transpose()?;
        let events = match criteria.get("net") {
            Some(_) if monitors.is_some() => {
                return Err(Refusal::attribute("enc", "om cannot be used together with net"));
            }
            None if monitors.is_some() => Vec::new(),
            Some(events) => self.numbers("net", events)?,
            // Most legacy clients were written for a server that reports new instances by default.
            None if self.is_old => vec![1, 3],
            None => vec![1],
        };
        match events.iter().find(|event| !matches!(event, 1..=5 | 7 | 8)) {
            Some(6) => return Err(not_implemented("net: 6")),
            Some(event) => {
                return Err(Refusal::attribute("net", format_args!("{event} is not a valid event type")));
            }
            None if events.is_empty() && monitors.is_none() => {
                return Err(Refusal::attribute("net", "must not be an empty list"));
            }
            None => {}
        }
        if events.contains(&monitor::APPROVAL.into()) {
            let is_plain = criteria.keys().all(|name| name == "net" || name == "atr");
            if !is_new
                || events.len() > 1
                || !is_plain
                || subscription.long("nct").is_some_and(|nct| nct != 2)
            {
                return Err(Refusal::attribute(
                    "enc",
                    "net 7 can be set only in a CREATE, with nct 2, and without other events or criteria except atr",
                ));
            }
            subscription.set("nct", Value::Long(2));
        } else if !self.is_old && subscription.long("nct") == Some(2) && events != [1] {
            return Err(Refusal::attribute(
                "nct",
                "2 (modified attributes) can only be used with net 1 (update)",
            ));
        }
        self.missing_data(&events, &criteria, subscription)?;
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
        match monitors {
            Some(monitors) => subscription.set(monitor::MONITORS, Value::List(monitors)),
            None => drop(criteria.insert("net".to_owned(), json!(events))),
        }
        subscription.set("enc", Value::Text(Json::Object(criteria).to_string()));
        Ok(())
    }

    /// Returns the entries of `om` in the form of [`monitor::MONITORS`].
    fn monitors(&self, monitors: &Json) -> Result<Vec<String>, Refusal> {
        let monitors = self.items("om", monitors)?;
        if !(1..=MONITORS_MAX).contains(&monitors.len()) {
            return Err(Refusal::attribute("om", format_args!("must have 1 to {MONITORS_MAX} entries")));
        }
        let stored = |monitor: &Json| {
            // ACME names the originator `org`.
            let monitor = members("om", monitor, &["ops", "or", "org"], &[])?;
            if monitor.contains_key("or") && monitor.contains_key("org") {
                return Err(Refusal::attribute("om", "org is another name for or; send only one of them"));
            }
            let originator = monitor.get("or").or(monitor.get("org")).map(|sent| {
                let entity = id::entity(self.scl, self.names, text("or", sent)?);
                let entity = entity.ok_or_else(|| Refusal::attribute("or", "is not an AE-ID or CSE-ID"))?;
                Ok::<_, Refusal>(id::originator(self.scl, &entity.0))
            });
            let bits = match monitor.get("ops").map(|bits| self.number("ops", bits)).transpose()? {
                None if originator.is_none() => {
                    return Err(Refusal::attribute("om", "each entry needs ops or or"));
                }
                None => MONITORED,
                Some(bits @ 1..=MONITORED) => bits,
                Some(16..=63) => return Err(not_implemented("ops: 16 (notify) and 32 (discover) in om")),
                Some(_) => return Err(Refusal::attribute("ops", "must be from 1 to 63")),
            };
            Ok(format!("{bits} {}", originator.transpose()?.unwrap_or_default()))
        };
        monitors.iter().map(stored).collect()
    }

    /// Adds the threshold and the window of a subscription to missing data.
    fn missing_data(
        &self,
        events: &[i64],
        criteria: &Map<String, Json>,
        subscription: &mut Representation,
    ) -> Result<(), Refusal> {
        let is_wanted = events.contains(&series::EVENT.into());
        match (criteria.get("md"), subscription.long("nct")) {
            (None, Some(5)) if !is_wanted => {
                Err(Refusal::attribute("nct", "5 (missing data) can only be used with net 8"))
            }
            (None, _) if !is_wanted => Ok(()),
            (Some(window), None | Some(5)) if is_wanted && events.len() == 1 && criteria.len() == 2 => {
                let window = members("md", window, &["num", "dur"], &[])?;
                let needed =
                    |name| window.get(name).ok_or_else(|| Refusal::attribute(name, "is missing in md"));
                let threshold = self.number("num", needed("num")?)?;
                if !(1..=series::LISTED_MAX as u64).contains(&threshold.unsigned_abs()) {
                    return Err(Refusal::attribute(
                        "md",
                        format_args!("num must be from 1 to {}", series::LISTED_MAX),
                    ));
                }
                let length = self.millis("dur", needed("dur")?)?;
                if length == 0 {
                    return Err(Refusal::attribute("md", "dur must be longer than zero"));
                }
                subscription.set(series::THRESHOLD, Value::Long(threshold));
                subscription.set(series::WINDOW_LENGTH, Value::Long(length));
                subscription.set(series::WINDOW, Value::Empty);
                subscription.set("nct", Value::Long(5));
                Ok(())
            }
            _ => Err(Refusal::attribute(
                "enc",
                r#"a subscription to missing data has nct 5 and only these criteria: {"net": [8], "md": {"num": 2, "dur": "PT10S"}}"#,
            )),
        }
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

    /// Returns the number of notifications in a window, and the window's length in milliseconds.
    fn rate_limit(&self, limit: &Json) -> Result<(i64, i64), Refusal> {
        let limit = members("rl", limit, &["mnn", "tww"], &[])?;
        let needed = |name| limit.get(name).ok_or_else(|| Refusal::attribute(name, "is missing in rl"));
        let length = self.millis("tww", needed("tww")?)?;
        match self.number("mnn", needed("mnn")?)? {
            0 => Err(Refusal::attribute("mnn", "must be greater than 0")),
            count => Ok((count, length)),
        }
    }
}
