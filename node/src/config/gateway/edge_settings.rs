//! The edge's settings in a gateway's file, which has both kinds of keys at its top level.
//!
//! `#[serde(flatten)]` cannot read such a file: it accepts unknown keys and loses the line numbers of errors. Instead,
//! the edge's deserializer reads the file through [`EdgeKeys`], which takes the gateway's own keys out of it.

use super::Config;
use documented::DocumentedFields;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, IntoDeserializer, MapAccess, Visitor, value::MapAccessDeserializer},
    ser,
};
use std::{fmt, sync::LazyLock};

const EMBEDDED_NODE: &str = "its edge uses only the embedded node, and [nscl] configures the uplink";

/// Settings of an edge that can have no effect at a gateway, each with the reason.
const REJECTED: [(&str, &str); 6] = [
    ("nodes", EMBEDDED_NODE),
    ("plaintext", EMBEDDED_NODE),
    ("node_tls", EMBEDDED_NODE),
    ("tokens", "the cluster's tokens are not valid here, but [[credentials]] can list tokens"),
    ("mid", "other SCLs register at the NSCL"),
    ("console", "only the cluster's edges serve the console"),
];

/// All top-level keys of a gateway's file.
static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let own = Config::FIELD_NAMES.iter().filter(|key| **key != "edge");
    own.chain(banyan_edge::Config::FIELD_NAMES.iter().filter(|key| is_passed_on(key))).copied().collect()
});

/// Returns true if this field of the edge's settings comes directly from the gateway's file.
pub(super) fn is_passed_on(field: &str) -> bool {
    field != "further" && !Config::FIELD_NAMES.contains(&field) && rejection(field).is_none()
}

fn rejection(key: &str) -> Option<&'static str> {
    REJECTED.iter().find(|(rejected, _)| *rejected == key).map(|(_, reason)| *reason)
}

/// Serializes the settings of the edge that a gateway's file may contain.
pub(super) fn serialize<S: Serializer>(edge: &banyan_edge::Config, serializer: S) -> Result<S::Ok, S::Error> {
    let mut table = toml::Table::try_from(edge).map_err(ser::Error::custom)?;
    table.retain(|key, _| is_passed_on(key));
    table.serialize(serializer)
}

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Config, D::Error> {
        deserializer.deserialize_map(FileVisitor)
    }
}

struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = Config;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, file: A) -> Result<Config, A::Error> {
        let mut gateway = Config::default();
        let keys = EdgeKeys { file, gateway: &mut gateway };
        gateway.edge = banyan_edge::Config::deserialize(MapAccessDeserializer::new(keys))?;
        Ok(gateway)
    }
}

/// The entries of a file that belong to the edge. All other entries are stored in `gateway`.
struct EdgeKeys<'a, A> {
    file: A,
    gateway: &'a mut Config,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for EdgeKeys<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(KnownKey(key)) = self.file.next_key()? {
            macro_rules! read_own {
                ($($field:ident)*) => {{
                    // The pattern fails to compile if the list lacks a field.
                    let Config { $($field,)* edge: _ } = &mut *self.gateway;
                    match key.as_str() {
                        $(stringify!($field) => *$field = self.file.next_value()?,)*
                        _ => return seed.deserialize(key.into_deserializer()).map(Some),
                    }
                }};
            }
            read_own!(
                data listen admin metrics_name_binary scl_id scl_base public_uri authorities edition open plaintext_credentials
                announce_all management_program worker_threads nscl key device reach registration credentials coap
                policy storage delivery
            );
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.file.next_value_seed(seed)
    }
}

/// One of [`KEYS`]. A key is checked while it is deserialized, so that the error has the key's line number.
struct KnownKey(String);

impl<'de> Deserialize<'de> for KnownKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KnownKey, D::Error> {
        let key = String::deserialize(deserializer)?;
        if let Some(reason) = rejection(&key) {
            return Err(de::Error::custom(format!(
                "remove \"{key}\", which has no effect at a gateway: {reason}"
            )));
        }
        if !KEYS.contains(&key.as_str()) {
            return Err(de::Error::unknown_field(&key, KEYS.as_slice()));
        }
        Ok(KnownKey(key))
    }
}
