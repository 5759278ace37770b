//! The body of a POST to a container's readings: a batch that is stored as it is, or a file that is imported.

use super::{
    criteria::{once, pairs, refuse},
    readings::read_accepted,
    selection::time_in,
};
use banyan_codec::internal::{
    IMPORT_OPTIONS, declared_type, inherit_options, is_message, keeps_original, read_with_options,
    with_converted_readings,
};
use banyan_codec::readings::{
    Arrival, NewBatch, TimeZone,
    import::{Import, OptionSyntax, Options, senml_json},
};
use banyan_model::{Refusal, StatusCode, Timestamp};
use bytes::Bytes;

/// Maximum number of readings in an imported file. `banyan put` sends a larger file in several requests.
const READINGS_MAX: usize = 100_000;

/// ChirpStack adds this parameter to the URL of a webhook. It does not affect the readings.
const EVENT: &str = "event";

const SENML_CBOR: [&str; 2] = ["application/senml+cbor", "application/sensml+cbor"];
/// Unsupported encodings of SenML (RFC 8428, 12.3).
const UNSUPPORTED: [&str; 4] =
    ["application/senml+xml", "application/sensml+xml", "application/senml-exi", "application/sensml-exi"];

/// The parameters of a POST to readings.
#[derive(Clone)]
pub(crate) struct Parameters {
    pub(crate) options: Options,
    /// True to report what the body contains without storing it.
    pub(crate) is_dry_run: bool,
    pub(crate) now: Timestamp,
    /// The time at which another SCL accepted the request, if it stands in for the parameter `time`.
    accepted: Option<Timestamp>,
    /// True if converted readings can be stored beside the original bytes.
    allows_readings_type: bool,
}

/// A validated body.
pub(crate) enum Upload {
    /// One contentInstance.
    Batch(NewBatch, Bytes),
    /// A file, with its original bytes if they can be stored as one batch.
    File(Box<Import>, Option<(NewBatch, Bytes)>),
}

impl Parameters {
    /// Parses a query. `time-column`, `time_column` and `timeColumn` are the same parameter.
    pub(crate) fn read(query: &str, now: Timestamp) -> Result<Parameters, Refusal> {
        let mut options = Options::new(OptionSyntax::Query);
        options.readings_max = READINGS_MAX;
        let mut time = None;
        let mut is_dry_run = None;
        for pair in pairs(query) {
            let (name, value) = pair?;
            let is_named = |known: &str| {
                let letters = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
                name == known || letters(&name) == letters(known)
            };
            if name == "time" {
                once(&mut time, &name, value)?;
            } else if let Some(option) = IMPORT_OPTIONS.into_iter().find(|option| is_named(option)) {
                options.set(option, &value).map_err(|reason| refuse(&name, &reason))?;
            } else if is_named("dry-run") {
                let value = match value.as_str() {
                    "" | "true" | "1" => true,
                    "false" | "0" => false,
                    _ => return Err(refuse(&name, "expected true or false")),
                };
                once(&mut is_dry_run, &name, value)?;
            } else if name != EVENT {
                let names = IMPORT_OPTIONS.join(", ");
                return Err(refuse(&name, &format!("unknown parameter; expected time, {names} or dry-run")));
            }
        }
        let zone = options.zone.unwrap_or(TimeZone::UTC);
        options.time = time.map(|time| time_in("time", &time, now, zone)).transpose()?;
        Ok(Parameters {
            options,
            is_dry_run: is_dry_run.unwrap_or(false),
            now,
            accepted: None,
            allows_readings_type: false,
        })
    }

    /// Returns the parameters for a body in a container with these options.
    pub(crate) fn for_container(
        &self,
        options: Option<&str>,
        bytes: &[u8],
        allows_readings_type: bool,
    ) -> Result<Parameters, Refusal> {
        let mut parameters = Parameters { allows_readings_type, ..self.clone() };
        if let Some(options) = options {
            inherit_options(&mut parameters.options, options, bytes, allows_readings_type)?;
        }
        Ok(parameters)
    }

    /// Gives readings without a time the time at which another SCL accepted the request, unless the query has one.
    pub(crate) fn set_accepted(&mut self, accepted: Timestamp) {
        if self.options.time.is_none() {
            self.options.time = Some(accepted);
            self.accepted = Some(accepted);
        }
    }
}

impl Upload {
    /// Validates a body. `media_type` is the media type that was sent with it, if any.
    pub(crate) fn read(
        media_type: Option<&str>,
        bytes: &Bytes,
        parameters: &Parameters,
    ) -> Result<Upload, Refusal> {
        let Parameters { options, now, accepted, allows_readings_type, .. } = parameters;
        let essence = media_type.unwrap_or_default().split(';').next().unwrap_or_default().trim();
        let is_one_of = |types: &[&str]| types.iter().any(|known| essence.eq_ignore_ascii_case(known));
        if is_one_of(&UNSUPPORTED) {
            let info = format!(
                "Content-Type: readings in {essence} are not supported; send application/senml+json or \
                 application/senml+cbor, or store the content without readings at contentInstances"
            );
            return Err(Refusal::new(StatusCode::UnsupportedMediaType, info));
        }
        if is_one_of(&SENML_CBOR) {
            return Upload::read(Some("application/senml+json"), &senml_json(bytes)?.into(), parameters);
        }
        let media_type = if is_message(options) { declared_type(media_type, bytes) } else { media_type };
        if let Some(import) = Import::read(media_type, bytes, options, *now)? {
            let is_kept = *allows_readings_type && keeps_original(&import, options, bytes);
            let converted = || is_kept.then(|| with_converted_readings(&import, media_type, bytes))?;
            let batch = import.unchanged(media_type, bytes, *now).map(|(batch, _)| batch).or_else(converted);
            return Ok(Upload::File(Box::new(import), batch.map(|batch| (batch, bytes.clone()))));
        }
        let arrival = Arrival {
            at: *now,
            time: options.time,
            zone: options.zone.map(|zone| zone.offset_at(accepted.unwrap_or(*now))),
        };
        let read = |arrival| read_with_options(media_type, bytes, options, arrival);
        Ok(Upload::Batch(read_accepted(arrival, *accepted, read)?, bytes.clone()))
    }
}
