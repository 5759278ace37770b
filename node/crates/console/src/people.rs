//! The users who may sign in.
//!
//! Only password digests stay in memory. They use a random per-process key, so they are useless outside the process,
//! and they are compared in constant time.

use crate::{
    ConfigError,
    proxy::{self, Proxy},
};
use aws_lc_rs::{hmac, rand::SystemRandom};
use serde::Deserialize;
use std::{collections::BTreeMap, fs, path::Path, sync::Arc};
use zeroize::Zeroizing;

/// Minimum password length in characters. A shorter password could be guessed despite the throttle.
const PASSWORD_MIN: usize = 12;

/// A user who may sign in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Person {
    pub(crate) name: String,
    /// True if the user may not change anything.
    pub(crate) read_only: bool,
}

/// The users who may sign in.
pub struct People {
    key: hmac::Key,
    entries: BTreeMap<String, (hmac::Tag, Arc<Person>)>,
    /// The authenticating proxy, if there is one.
    pub(crate) proxy: Option<Proxy>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    people: Vec<Entry>,
    proxy: Option<proxy::Settings>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    password: Zeroizing<String>,
    #[serde(default)]
    read_only: bool,
}

impl People {
    pub(crate) fn read(file: &Path, read_only: bool) -> Result<People, ConfigError> {
        let text = fs::read_to_string(file).map(Zeroizing::new);
        let text = text.map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
        let File { people, proxy } = toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            ConfigError::Parse { file: file.to_owned(), line: before.matches('\n').count() + 1 }
        })?;
        let wrong = |why| Err(ConfigError::Person { file: file.to_owned(), why });
        let Ok(key) = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()) else {
            return wrong("failed to generate a random key".to_owned());
        };
        let mut entries = BTreeMap::new();
        for Entry { name, password, read_only: reads } in people {
            if name.is_empty() || name.chars().any(char::is_control) {
                return wrong("a name is empty or contains control characters".to_owned());
            }
            if password.chars().count() < PASSWORD_MIN {
                return wrong(format!("the password of {name} is shorter than {PASSWORD_MIN} characters"));
            }
            let person = Person { name: name.clone(), read_only: reads || read_only };
            if entries.insert(name.clone(), (hmac::sign(&key, password.as_bytes()), person.into())).is_some()
            {
                return wrong(format!("{name} is listed twice"));
            }
        }
        match proxy.map(|settings| Proxy::new(settings, read_only)).transpose() {
            Ok(None) if entries.is_empty() => wrong("no users are listed; add a [[people]] entry".to_owned()),
            Ok(proxy) => Ok(People { key, entries, proxy }),
            Err(why) => wrong(why),
        }
    }

    /// Returns the user with this name and password.
    pub(crate) fn find(&self, name: &str, password: &str) -> Option<Arc<Person>> {
        let entry = self.entries.get(name);
        // An unknown name must take as long as a wrong password.
        let (tag, _) = entry.or(self.entries.values().next())?;
        let is_right = hmac::verify(&self.key, password.as_bytes(), tag.as_ref()).is_ok();
        entry.filter(|_| is_right).map(|(_, person)| Arc::clone(person))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<People, String> {
        let dir = tempfile::tempdir().expect("writable");
        let file = dir.path().join("people.toml");
        fs::write(&file, text).expect("writable");
        People::read(&file, false).map_err(|error| {
            let message = error.to_string();
            message.strip_prefix(&file.display().to_string()).map(str::to_owned).unwrap_or(message)
        })
    }

    #[test]
    fn a_password_belongs_to_one_name() {
        let people = read(
            "[[people]]\nname = \"ada\"\npassword = \"a long way home\"\n\
             [[people]]\nname = \"bob\"\npassword = \"over the hills\"\nread_only = true",
        )
        .expect("sound");
        let find = |name, password| people.find(name, password).map(|person| person.read_only);
        assert_eq!(find("ada", "a long way home"), Some(false));
        assert_eq!(find("bob", "over the hills"), Some(true));
        for (name, password) in [
            ("ada", "over the hills"),
            ("bob", ""),
            ("eve", "a long way home"),
            ("", ""),
            ("ada ", "a long way home"),
        ] {
            assert_eq!(find(name, password), None, "{name} {password}");
        }
    }

    #[test]
    fn an_invalid_file_is_rejected_without_revealing_a_password() {
        for (text, expected) in [
            ("[[people]]\nname = \"ada\"\npassword = hush", ", line 3: expected [[people]]"),
            (
                "[[people]]\nname = \"ada\"\npassword = \"hush hush hush\"\ncolour = 1",
                ", line 4: expected [[people]]",
            ),
            ("[[people]]\nname = \"ada\"\npassword = \"hush\"", ": the password of ada is shorter than 12"),
            ("[[people]]\nname = \"\"\npassword = \"hush hush hush\"", ": a name is empty"),
            ("people = []", ": no users are listed"),
            (
                "[[people]]\nname = \"ada\"\npassword = \"hush hush hush\"\n\
                 [[people]]\nname = \"ada\"\npassword = \"hush hush hush\"",
                ": ada is listed twice",
            ),
        ] {
            let error = read(text).map(drop).expect_err(text);
            assert!(error.starts_with(expected) && !error.contains("hush"), "{text}\nsays {error:?}");
        }
    }
}
