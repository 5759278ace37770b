//! Classifies the payload of every published message: its content type, the format of its readings, and their times.
//!
//! Readings are decoded when they are queried, so a payload is parsed here only if it can have timestamps, can exceed the
//! size of a batch, or is a Sparkplug B message. No payload is rejected: a bridge would resend it and block all later messages.

mod births;
mod sparkplug_topic;

use banyan_codec::internal::may_have_times;
use banyan_codec::readings::{
    Arrival, READINGS_MAX,
    sparkplug::{self, Definitions},
};
use banyan_http::request::readings::{guess_media_type, now};
use banyan_model::{StatusCode, readings::MeasuredSpan};
use births::Births;
use bytes::Bytes;
use sparkplug_topic::{MessageKind, SparkplugTopic};

/// Maximum length of a content type that the resource tree accepts.
const CONTENT_TYPE_BYTES_MAX: usize = 1_024;

/// Classifies the messages of one connection, in the order in which they were published.
#[derive(Default)]
pub(super) struct Classifier {
    births: Births,
}

/// The properties of the instance that stores a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Classification {
    /// The publisher's content type if the resource tree accepts it, and otherwise the detected type.
    pub(super) content_type: String,
    /// The media type for decoding the readings if it is not `content_type`. It is empty if there are no readings, and
    /// can be much longer than a content type.
    pub(super) readings_type: Option<String>,
    /// The time span of the readings, if they have their own timestamps.
    pub(super) span: Option<MeasuredSpan>,
    /// True if the payload is stored without readings, because it has more than a batch may have.
    pub(super) has_too_many_readings: bool,
}

impl Classification {
    fn untimed(content_type: &str, readings_type: &str) -> Classification {
        let readings_type = (readings_type != content_type).then(|| readings_type.to_owned());
        Classification {
            content_type: content_type.to_owned(),
            readings_type,
            span: None,
            has_too_many_readings: false,
        }
    }

    /// Parses a payload for the times of its readings. A payload that is not a valid batch has none.
    fn parse(content_type: &str, readings_type: &str, payload: &[u8]) -> Classification {
        let arrival = Arrival { at: now(), time: None, zone: None };
        match banyan_codec::internal::read_message(Some(readings_type), payload, arrival) {
            Ok(batch) => {
                Classification { span: batch.span, ..Self::untimed(content_type, &batch.media_type) }
            }
            Err(refusal) if refusal.status == StatusCode::PayloadTooLarge => {
                Classification { has_too_many_readings: true, ..Self::untimed(content_type, "") }
            }
            Err(_) => Classification::untimed(content_type, readings_type),
        }
    }
}

impl Classifier {
    /// Returns the topic of the birth message that is needed to classify a message, unless that birth message is known.
    pub(super) fn missing_birth(&self, topic: &str) -> Option<String> {
        let data = SparkplugTopic::parse(topic).filter(|data| data.kind == MessageKind::Data)?;
        self.births.get(topic).is_none().then(|| data.birth_topic())
    }

    /// Records the newest stored message of a topic that [`Self::missing_birth`] returned, or that there is none.
    pub(super) fn learn_birth(&mut self, birth_topic: &str, payload: Option<&[u8]>) {
        if let Some(birth) = SparkplugTopic::parse(birth_topic) {
            self.births
                .insert(birth.data_topic(), payload.and_then(Definitions::of_birth).unwrap_or_default());
        }
    }

    /// Classifies a message. `has_readings` is false if the operator has disabled readings for its topic.
    pub(super) fn classify(
        &mut self,
        topic: &str,
        content_type: Option<&str>,
        payload: &Bytes,
        has_readings: bool,
    ) -> Classification {
        let declared = content_type.filter(|content_type| is_acceptable(content_type));
        let sparkplug_topic = SparkplugTopic::parse(topic);
        let kind = sparkplug_topic.as_ref().map(|topic| topic.kind);
        let has_readings = has_readings && !payload.is_empty() && kind != Some(MessageKind::DeathOrCommand);
        let sparkplug_type = match sparkplug_topic {
            Some(birth) if birth.kind == MessageKind::Birth => {
                self.replace_birth(&birth, has_readings.then_some(payload))
            }
            Some(_) if has_readings => {
                self.births.get(topic).unwrap_or(&Definitions::default()).media_type_for(payload)
            }
            _ => None,
        };
        if let Some(readings_type) = sparkplug_type {
            let content_type = declared.unwrap_or(sparkplug::MEDIA_TYPE);
            return Classification::parse(content_type, &readings_type, payload);
        }
        let content_type = declared.unwrap_or_else(|| guess_media_type(payload));
        if !has_readings {
            return Classification::untimed(content_type, "");
        }
        if content_type == "application/json" && is_owntracks(payload) {
            let parsed = Classification::parse(content_type, banyan_codec::internal::OWNTRACKS, payload);
            if parsed.span.is_some() {
                return parsed;
            }
        }
        if may_have_times(content_type, payload) || sparkplug::is_media_type(content_type) {
            return Classification::parse(content_type, content_type, payload);
        }
        // A reading takes at least one byte, so a shorter payload cannot have too many.
        if payload.len() > READINGS_MAX {
            let parsed = Classification::parse(content_type, content_type, payload);
            if parsed.has_too_many_readings {
                return parsed;
            }
        }
        Classification::untimed(content_type, content_type)
    }

    /// Replaces the definitions of a node or device, and returns the media type of a valid birth message. The previous
    /// definitions are obsolete even if the new payload is invalid or is not parsed.
    fn replace_birth(&mut self, birth: &SparkplugTopic<'_>, payload: Option<&Bytes>) -> Option<String> {
        let Some(payload) = payload else {
            self.births.remove(&birth.data_topic());
            return None;
        };
        let definitions = Definitions::of_birth(payload);
        let media_type = definitions.is_some().then(|| sparkplug::MEDIA_TYPE.to_owned());
        self.births.insert(birth.data_topic(), definitions.unwrap_or_default());
        media_type
    }
}

/// Returns the topic for the retained copy of an NBIRTH or DBIRTH message, or `None` for any other topic.
pub(super) fn certificate_topic(topic: &str) -> Option<String> {
    let is_birth = SparkplugTopic::parse(topic)?.kind == MessageKind::Birth;
    is_birth.then(|| format!("$sparkplug/certificates/{topic}"))
}

/// Returns true if a content type is not blank and the resource tree accepts it. MQTT allows longer content types, and a
/// message must not be rejected for having one.
fn is_acceptable(content_type: &str) -> bool {
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    content_type.len() <= CONTENT_TYPE_BYTES_MAX
        && !content_type.trim().is_empty()
        && !content_type.contains(|c: char| c.is_control() || is_noncharacter(c))
}

/// Returns true for a message of OwnTracks that has a time.
fn is_owntracks(json: &[u8]) -> bool {
    json.first() == Some(&b'{')
        && [&b"\"tst\":"[..], b"\"_type\":"].iter().all(|name| memchr::memmem::find(json, name).is_some())
}

#[cfg(test)]
mod tests;
