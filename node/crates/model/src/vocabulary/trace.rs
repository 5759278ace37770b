//! W3C trace context. It follows a traced request into the log and the outbox, so that a notification can be correlated
//! with the request that caused it.

pub use crate::renamed::trace::*;

use std::{fmt, str::FromStr};

/// A recorded span of a trace. Untraced requests have none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Trace {
    /// Id of the whole trace; never 0.
    pub id: u128,
    /// Id of the span; never 0.
    pub step: u64,
}

/// The text is not a valid `traceparent`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a valid traceparent header")]
pub struct InvalidTraceparent;

impl Trace {
    /// Encodes the trace for storage.
    pub fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..16].copy_from_slice(&self.id.to_be_bytes());
        bytes[16..].copy_from_slice(&self.step.to_be_bytes());
        bytes
    }

    /// Decodes a stored trace; `None` if the bytes are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Trace> {
        let (id, step) = bytes.split_first_chunk::<16>()?;
        let trace = Trace { id: u128::from_be_bytes(*id), step: u64::from_be_bytes(step.try_into().ok()?) };
        (trace.id != 0 && trace.step != 0).then_some(trace)
    }
}

/// Writes a `traceparent` header with the flag "sampled".
impl fmt::Display for Trace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "00-{:032x}-{:016x}-01", self.id, self.step)
    }
}

/// Parses every version of the header, as the recommendation requires, and ignores its flags.
impl FromStr for Trace {
    type Err = InvalidTraceparent;

    fn from_str(text: &str) -> Result<Trace, InvalidTraceparent> {
        let mut fields = text.split('-');
        let mut field = |digits: usize| {
            let is_digit = |digit: u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
            fields
                .next()
                .filter(|field| field.len() == digits && field.bytes().all(is_digit))
                .ok_or(InvalidTraceparent)
        };
        let version = field(2)?;
        let id = field(32)?;
        let step = field(16)?;
        let _ = field(2)?;
        let trace = Trace {
            id: u128::from_str_radix(id, 16).map_err(|_| InvalidTraceparent)?,
            step: u64::from_str_radix(step, 16).map_err(|_| InvalidTraceparent)?,
        };
        let is_sound = match version {
            "ff" => false,
            "00" => fields.next().is_none(),
            _ => true,
        };
        (is_sound && trace.id != 0 && trace.step != 0).then_some(trace).ok_or(InvalidTraceparent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_round_trips() {
        let header = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let trace: Trace = header.parse().unwrap();
        assert_eq!(trace.to_string(), header);
        assert_eq!(Trace::from_bytes(&trace.to_bytes()), Some(trace));
        let unsampled = header.replace("-01", "-00").parse();
        assert_eq!(unsampled, Ok(trace), "the sampled flag is ignored");
        assert_eq!(header.replacen("00-", "cc-", 1).replace("-01", "-01-more").parse(), Ok(trace));
    }

    #[test]
    fn an_invalid_header_is_rejected() {
        let sound = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        for wrong in [
            "",
            "00",
            &sound[..54],
            &sound.to_uppercase(),
            &sound.replacen("00-", "ff-", 1),
            &format!("{sound}-more"),
            &sound.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
            &sound.replace("b7ad6b7169203331", &"0".repeat(16)),
            &sound.replace("b7ad", "+7ad"),
        ] {
            assert_eq!(wrong.parse::<Trace>(), Err(InvalidTraceparent), "{wrong}");
        }
        assert_eq!(Trace::from_bytes(&[1; 23]), None);
        assert_eq!(Trace::from_bytes(&[0; 24]), None);
    }
}
