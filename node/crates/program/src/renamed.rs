//! Functions of release 0.2.0 that the binaries no longer use.

use crate::setting_variables::override_file;
use serde::de::DeserializeOwned;
use std::{fs, path::Path};

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "replaced by the module `settings`")]
pub fn read<T: DeserializeOwned>(file: Option<&Path>, prefix: &str) -> Result<Option<T>, String> {
    let text = file.map(fs::read_to_string).transpose().map_err(|error| error.to_string())?;
    override_file(&text.unwrap_or_default(), prefix)
}
