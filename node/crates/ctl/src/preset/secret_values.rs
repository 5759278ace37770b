//! The options with which `banyan ctl preset` and `device set` take secret values.

use crate::CtlError;
use banyan_proto::v1::DeviceValue;
use banyan_registry::{secret_values, values};
use clap::Args;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};
use zeroize::Zeroizing;

#[derive(Args, Debug)]
pub(crate) struct SecretValues {
    /// A value that is stored encrypted, and that only the device receives; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = |text: &str| values::parse(text).map(secret_values::explicit))]
    secret: Vec<DeviceValue>,
    /// Like --secret, with the value in a file, so that it is not on the command line. `-` is standard input
    #[arg(long, value_name = "NAME=FILE", value_parser = values::parse)]
    secret_file: Vec<DeviceValue>,
}

impl SecretValues {
    /// Returns all secrets.
    pub(crate) fn read(self) -> Result<Vec<DeviceValue>, CtlError> {
        let mut secrets = self.secret;
        for DeviceValue { key, value: file, .. } in self.secret_file {
            let text = read_secret_file(Path::new(&file))?;
            secrets.push(secret_values::explicit(values::value(key, text.as_str())));
        }
        secrets.iter().try_for_each(secret_values::check).map_err(CtlError::NotPlaced)?;
        Ok(secrets)
    }
}

/// Returns the text of a file or of the standard input, without a byte order mark and the final line break.
pub(crate) fn read_secret_file(file: &Path) -> Result<Zeroizing<String>, CtlError> {
    let mut text = Zeroizing::new(String::new());
    let read = if file == Path::new("-") {
        io::stdin().read_to_string(&mut text)
    } else {
        File::open(file).and_then(|mut open| open.read_to_string(&mut text))
    };
    read.map_err(|source| CtlError::File { file: file.to_owned(), source })?;
    Ok(Zeroizing::new(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned()))
}
