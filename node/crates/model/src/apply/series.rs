//! The instances of a timeSeries, and its missing data (docs/decisions/0106).

use super::{
    subscription::event,
    writer::{CommandContext, SUBSCRIPTIONS},
};
use crate::{
    Content, Path, Refusal, Representation, ResourceType, StatusCode, Timestamp, TreeView, Value, envelope,
    onem2m::{
        event::{EventKind, asks_for_number},
        series::{self, Detection, LISTED_MAX},
        view,
    },
    readings::MeasuredSpan,
    record::Resource,
    repetition,
};

/// Maximum number of notifications that a subscription gets for the times that are found missing in one step. More are
/// found together only after an outage or a restore.
const NOTIFICATIONS_MAX: usize = 10;

type Extras = Vec<(&'static str, Value)>;

/// Rejects a timeSeriesInstance whose `dgt` is taken, and otherwise records its arrival. `generated` is that time.
pub(super) fn admit<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    instance: &Representation,
    generated: Timestamp,
) -> Result<Result<(), Refusal>, V::Error> {
    let sent = instance.text("dgt").unwrap_or_default();
    let is_same = |(name, value): &(&str, Value)| {
        *name == "dgt" && matches!(value, Value::Text(own) if microseconds(own) == microseconds(sent))
    };
    let simultaneous = repetition::measured_at(&writer.tree(), path, generated)?;
    if simultaneous.iter().any(|other| envelope::attributes(other).iter().any(is_same)) {
        return Ok(Err(Refusal::new(
            StatusCode::Conflict,
            format!("dgt: the series already has an instance for {sent}"),
        )));
    }
    update(writer, path, Some(generated))
}

/// Like [`admit`], for an MQTT message. Returns the attributes that make it a timeSeriesInstance.
pub(super) fn admit_message<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    content: &Content,
    span: Option<MeasuredSpan>,
) -> Result<Result<Extras, Refusal>, V::Error> {
    let mut instance = Representation::new(ResourceType::ContentInstance);
    let span = match series::adopt(&mut instance, span) {
        Ok(span) => span,
        Err(error) => return Ok(Err(error)),
    };
    // A client repeats a message whose acknowledgement it has not received.
    if repetition::newest(&writer.tree(), path, span, content)?.is_some() {
        return Ok(Err(Refusal::new(StatusCode::NotModified, "the series already has this message")));
    }
    Ok(admit(writer, path, &instance, span.first)?.map(|()| instance.attributes))
}

/// Reports the missing data of a timeSeries whose timer was due at `at`. Returns false if there is no such timer.
pub(super) fn detect<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    at: Timestamp,
) -> Result<bool, V::Error> {
    let due = writer.tree().inspect(path, |own| series::due(&own.representation))?.flatten();
    Ok(due == Some(at) && update(writer, path, None)?.is_ok())
}

/// Handles the times that are due first, so that the result does not depend on when the leader's timer fires.
fn update<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    generated: Option<Timestamp>,
) -> Result<Result<(), Refusal>, V::Error> {
    let Some(mut detection) =
        writer.tree().inspect(path, |own| Detection::of(&own.representation))?.flatten()
    else {
        return Ok(Ok(()));
    };
    let Some(mut resource) = writer.tree().resource(path)? else { return Ok(Ok(())) };
    let missing = detection.advance(writer.at);
    if let Some(Err(refusal)) = generated.map(|generated| detection.record(generated)) {
        return Ok(Err(refusal));
    }
    detection.store(&mut resource.representation, &missing);
    writer.put_resource(resource.clone())?;
    if !missing.is_empty() && resource.subscriptions > 0 {
        let view = view::reduced(&view::of_resource(&writer.tree(), resource)?, &[]);
        for subscription in writer.tree().children(&path.child(SUBSCRIPTIONS))? {
            report(writer, subscription, &view, &missing)?;
        }
    }
    Ok(Ok(()))
}

/// Adds missing times to the window of a subscription, and notifies it of each one from its threshold on. A window starts
/// with its first time, so its end needs no timer.
fn report<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    mut subscription: Resource,
    view: &Representation,
    missing: &[i64],
) -> Result<(), V::Error> {
    let terms = &mut subscription.representation;
    let (true, Some(threshold), Some(length)) = (
        asks_for_number(terms, series::EVENT),
        terms.long(series::THRESHOLD),
        terms.long(series::WINDOW_LENGTH),
    ) else {
        return Ok(());
    };
    let mut window = series::times(terms, series::WINDOW);
    let mut reports = Vec::new();
    for (index, time) in missing.iter().enumerate() {
        if window.first().is_some_and(|start| !(0..length).contains(&(time - start))) {
            window.clear();
        }
        if window.len() == LISTED_MAX {
            // The first time is the start of the window.
            window.remove(1);
        }
        window.push(*time);
        if window.len() as u64 >= threshold.unsigned_abs() && missing.len() - index <= NOTIFICATIONS_MAX {
            let mut report = view.clone();
            series::set_times(&mut report, series::WINDOW, &window, LISTED_MAX);
            reports.push(report);
        }
    }
    series::set_times(terms, series::WINDOW, &window, LISTED_MAX);
    let path = subscription.path.clone();
    writer.put_resource(subscription)?;
    for report in reports {
        // A notification may be the subscription's last.
        let Some(subscription) = writer.tree().resource(&path)? else { break };
        event::notify(writer, subscription, EventKind::Updated, &report, &[])?;
    }
    Ok(())
}

/// Returns the digits of a time below its milliseconds, without trailing zeros.
fn microseconds(time: &str) -> &str {
    let fraction = time.split_once([',', '.']).map_or("", |(_, fraction)| fraction);
    fraction.get(3..).unwrap_or_default().trim_end_matches(['0', 'Z'])
}
