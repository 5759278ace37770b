//! The values that `banyan init` and `banyan ctl gateway add` insert into their settings templates.

use crate::CtlError;
use banyan_net::tls;
use serde_json::Value;
use std::{fs, io, net::IpAddr, path::Path};

/// The usual ports (docs/operations.md).
pub(crate) const HTTPS_PORT: u16 = 8443;
pub(crate) const BOOTSTRAP_PORT: u16 = 8444;
pub(crate) const MID_PORT: u16 = 8445;
/// The settings directory of the systemd services.
pub(crate) const SERVICE_SETTINGS: &str = "/etc/banyan";
/// CA certificates that Debian trusts.
const PUBLIC_ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The addresses on which a machine listens, without ports.
pub(crate) struct Interfaces {
    /// For clients and other machines.
    pub(crate) public: String,
    /// For health checks and metrics.
    pub(crate) admin: String,
}

impl Interfaces {
    /// Returns the addresses of a dedicated machine, or those of processes that have only the loopback address `local`.
    pub(crate) fn new(local: Option<&str>) -> Interfaces {
        Interfaces {
            public: local.unwrap_or("0.0.0.0").to_owned(),
            admin: local.unwrap_or("127.0.0.1").to_owned(),
        }
    }
}

/// Parses a host name or IP address without a port. The value is also used as a directory name.
pub(crate) fn host(text: &str) -> Result<String, &'static str> {
    let is_name = text.split('.').all(|label| {
        let takes = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !label.is_empty() && label.bytes().all(takes)
    });
    if is_name || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("must be a host name or IP address, without a port")
    }
}

/// Parses an IPv4 loopback address.
pub(crate) fn loopback(text: &str) -> Result<String, &'static str> {
    match text.parse() {
        Ok(IpAddr::V4(address)) if address.is_loopback() => Ok(text.to_owned()),
        _ => Err("must be a loopback address, such as 127.0.0.2"),
    }
}

/// Returns `host:port`.
pub(crate) fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Escapes text for a quoted TOML string, which accepts JSON escapes.
pub(crate) fn escaped(text: &str) -> String {
    let string = Value::from(text).to_string();
    string[1..string.len() - 1].to_owned()
}

/// Returns a TOML array of strings, without duplicates.
pub(crate) fn array(items: impl IntoIterator<Item = String>) -> String {
    let mut strings = Vec::new();
    for string in items.into_iter().map(|item| Value::from(item).to_string()) {
        if !strings.contains(&string) {
            strings.push(string);
        }
    }
    format!("[{}]", strings.join(", "))
}

/// Returns the line for `egress.trusted`: the file `own` in the escaped directory `home`, or else the public CAs.
pub(crate) fn trusted(home: &str, own: Option<&str>) -> String {
    match own {
        Some(file) => format!("trusted = \"{home}/{file}\""),
        // Where the systemd services are installed, their package provides `PUBLIC_ROOTS`.
        None if home == SERVICE_SETTINGS || Path::new(PUBLIC_ROOTS).exists() => {
            format!("trusted = \"{PUBLIC_ROOTS}\"")
        }
        None => format!("#trusted = \"{PUBLIC_ROOTS}\""),
    }
}

/// Reads CA certificates, of which other machines get a copy.
pub(crate) fn read_ca(file: &Path) -> Result<String, CtlError> {
    let failed = |source| CtlError::File { file: file.to_owned(), source };
    let text = fs::read_to_string(file).map_err(failed)?;
    if text.contains("PRIVATE KEY") {
        let why = format!("{} contains a private key; use a file with only CA certificates", file.display());
        return Err(CtlError::NotPlaced(why));
    }
    tls::client(file, None).map_err(|error| failed(io::Error::other(error)))?;
    Ok(text)
}

/// Quotes a path for the shell if necessary.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "-_./".contains(letter));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
