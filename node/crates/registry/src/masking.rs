//! Removes secret values from what a device sends back: faults, traces, and the parameters that it reports.

use crate::{profile, wildcards};
use banyan_proto::v1;
use serde_json::Value;

/// The text that is shown instead of a secret.
pub const MASK: &str = "***";
/// Length from which a secret is searched in other text. A shorter one occurs by chance, and its masks would reveal it.
const SEARCHED_BYTES_MIN: usize = 4;
/// Length from which the start of a secret is masked too, because error messages shorten what they quote.
const PREFIX_BYTES_MIN: usize = 8;

/// The secrets of one device.
#[derive(Clone, PartialEq, Default)]
pub struct SecretMask {
    /// The names of the parameters, which may have wildcards.
    names: Vec<String>,
    /// The values as they are, and as JSON and XML escape them.
    texts: Vec<String>,
}

impl std::fmt::Debug for SecretMask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretMask").field("names", &self.names).finish_non_exhaustive()
    }
}

impl From<&v1::OpenedSecrets> for SecretMask {
    fn from(opened: &v1::OpenedSecrets) -> SecretMask {
        let mut mask = SecretMask::default();
        mask.names.extend(opened.values.iter().map(|secret| secret.key.clone()));
        opened.texts.iter().for_each(|text| mask.add_text(text));
        mask
    }
}

impl SecretMask {
    /// Returns the mask for the decrypted values of a session.
    pub fn of<'a>(values: impl Iterator<Item = &'a v1::DeviceValue>) -> SecretMask {
        let mut mask = SecretMask::default();
        for secret in values.filter(|value| value.is_secret) {
            let bootstrapped =
                secret.key.strip_prefix(profile::PREFIX).and_then(|key| key.strip_prefix("bootstrap"));
            mask.names.push(bootstrapped.unwrap_or(&secret.key).to_owned());
            mask.add_text(&secret.value);
        }
        mask
    }

    fn add_text(&mut self, text: &str) {
        if text.len() < SEARCHED_BYTES_MIN {
            return;
        }
        let json = Value::from(text).to_string();
        let xml = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let with_quotes = xml.replace('"', "&quot;").replace('\'', "&apos;");
        for form in [text, &json[1..json.len() - 1], &xml, &with_quotes] {
            if !self.texts.iter().any(|known| known == form) {
                self.texts.push(form.to_owned());
            }
        }
    }

    /// Returns the names of the secret parameters.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns true if the parameter with this full name holds a secret.
    pub fn hides(&self, name: &str) -> bool {
        self.names.iter().any(|pattern| wildcards::covers(pattern, name))
    }

    /// Returns true if a text has a whole secret that is too long to occur by chance.
    pub fn is_in(&self, text: &str) -> bool {
        self.texts.iter().any(|secret| secret.len() >= PREFIX_BYTES_MIN && text.contains(secret))
    }

    /// Returns a text with masks in place of the secrets that it quotes.
    pub fn apply(&self, text: &str) -> String {
        let mut masked = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let quoted = |secret: &String| {
                let common = secret.bytes().zip(rest.bytes()).take_while(|(one, other)| one == other).count();
                (common >= secret.len().min(PREFIX_BYTES_MIN)).then(|| rest.ceil_char_boundary(common))
            };
            let length = self.texts.iter().filter_map(quoted).max();
            match length {
                Some(_) => masked.push_str(MASK),
                None => masked.push(first),
            }
            rest = &rest[length.unwrap_or(first.len_utf8())..];
        }
        masked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{secret_values::explicit, values::value};

    #[test]
    fn a_secret_is_masked_when_it_is_escaped_or_shortened() {
        let values = [
            explicit(value("Device.PPP.*.Key", "r&d\"horse-bättery")),
            explicit(value("pin", "1")),
            value("a", "plain"),
        ];
        let mask = SecretMask::of(values.iter());
        for (text, expected) in [
            ("9007 bad r&d\"horse-bättery, plain", "9007 bad ***, plain"),
            ("<V>r&amp;d&quot;horse-bättery</V>", "<V>***</V>"),
            (r#"invalid: "r&d\"horse-b..." in line 1"#, r#"invalid: "***..." in line 1"#),
            ("r&d\"horse-bö r&d", "*** r&d"),
        ] {
            assert_eq!(mask.apply(text), expected);
        }
        assert!(mask.hides("Device.PPP.2.Key") && mask.hides("pin") && !mask.hides("a"));
    }
}
