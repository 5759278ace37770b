//! A device's password and pre-shared key.

use crate::{
    device,
    password_hash::{PasswordHash, Scheme},
};
use aws_lc_rs::{digest, rand};
use banyan_proto::v1::{self, DeviceSecret};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

const GENERATED_BYTES: usize = 16;
const PASSWORD_BYTES_MAX: usize = 256;
/// Maximum length of a pre-shared key in bytes (RFC 4279, section 5.3).
const KEY_BYTES_MAX: usize = 64;
/// Minimum length of a token. Its digest is not keyed, so a short token could be guessed from a backup.
const TOKEN_CHARACTERS_MIN: usize = 16;

/// Returns a random key, whose hexadecimal digits are the password.
///
/// # Errors
/// The operating system's random number generator failed.
pub fn generate() -> Result<DeviceSecret, String> {
    let mut key = vec![0; GENERATED_BYTES];
    rand::fill(&mut key).map_err(|_| "failed to generate random numbers")?;
    Ok(DeviceSecret { password: HEXLOWER.encode(&key), key: key.into(), hash: String::new() })
}

/// Returns the secret with a password, a key in hexadecimal, or both. One alone serves as the other, too. Returns `None`
/// if both are empty.
///
/// # Errors
/// The reason why the secret cannot be used, which does not quote it.
pub fn parse(password: &str, key_hex: &str) -> Result<Option<DeviceSecret>, String> {
    if password.len() > PASSWORD_BYTES_MAX || password.contains(char::is_control) {
        return Err(format!(
            "the password is longer than {PASSWORD_BYTES_MAX} bytes or has a control character"
        ));
    }
    let key = match (password, key_hex) {
        ("", "") => return Ok(None),
        (_, "") => password.as_bytes().to_vec(),
        _ => key(key_hex)?,
    };
    let password = if password.is_empty() { HEXLOWER.encode(&key) } else { password.to_owned() };
    Ok(Some(DeviceSecret { password, key: key.into(), hash: String::new() }))
}

/// Like [`parse`], for a line of a file, which may instead have the hash of the password, in either place. `scheme`
/// applies to a hash that does not name its own.
pub(crate) fn parse_imported(
    (password, key_hex): (&str, &str),
    (hash, salt, scheme): (&str, &str, Option<Scheme>),
) -> Result<Option<DeviceSecret>, String> {
    // With a scheme, a column of passwords holds hashes, as in the export of EMQX 4.
    let is_hash = PasswordHash::is_hash(password) || scheme.is_some();
    let hash = match (password, hash) {
        (_, "") if !is_hash || password.is_empty() => return parse(password, key_hex),
        (hash, "") | ("", hash) if key_hex.is_empty() => hash,
        _ => return Err("a device with a password hash cannot also have a password or a key".to_owned()),
    };
    let hash = match scheme {
        _ if PasswordHash::is_hash(hash) => hash.to_owned(),
        Some(scheme) => scheme.stored_form(hash, salt)?,
        None => {
            return Err("the hash does not name its algorithm; pass the broker's settings, as in --hash sha256:suffix".to_owned());
        }
    };
    PasswordHash::parse(&hash)?;
    Ok(Some(DeviceSecret { hash, ..DeviceSecret::default() }))
}

/// Returns the user that has a PSK identity: the identity itself if it is a valid user name, and otherwise `hex:` followed
/// by its bytes in hexadecimal.
pub fn user_of_identity(identity: &[u8]) -> String {
    match str::from_utf8(identity) {
        Ok(text) if text.is_empty() || device::may_be_login(text) => text.to_owned(),
        _ => format!("hex:{}", HEXLOWER.encode(identity)),
    }
}

/// Returns the PSK identity of a user. This reverses [`user_of_identity`].
pub fn identity_of_user(user: &str) -> Vec<u8> {
    let binary = user.strip_prefix("hex:").and_then(|hex| HEXLOWER.decode(hex.as_bytes()).ok());
    binary.filter(|identity| user_of_identity(identity) == user).unwrap_or_else(|| user.into())
}

/// Returns the user of a device that has either a user or a PSK identity in hexadecimal.
pub(crate) fn parse_user(user: &str, identity_hex: &str) -> Result<String, String> {
    if identity_hex.is_empty() {
        return Ok(user.to_owned());
    }
    let identity = HEXLOWER_PERMISSIVE
        .decode(digits(identity_hex).as_bytes())
        .map_err(|_| "identity_hex must consist of pairs of hexadecimal digits")?;
    let parsed = user_of_identity(&identity);
    if !device::may_be_login(&parsed) {
        return Err("a binary identity in the registry must be 1 to 62 bytes long".to_owned());
    }
    if !user.is_empty() && user != parsed {
        return Err("the user differs from identity_hex; delete one of them".to_owned());
    }
    Ok(parsed)
}

fn digits(hex: &str) -> String {
    hex.strip_prefix("0x").or(hex.strip_prefix("0X")).unwrap_or(hex).replace([' ', ':', '-'], "")
}

fn key(hex: &str) -> Result<Vec<u8>, String> {
    let digits = digits(hex);
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(
            "the key is not hexadecimal; convert it, or import it in the column `password` if it is text"
                .to_owned(),
        );
    }
    match HEXLOWER_PERMISSIVE.decode(digits.as_bytes()) {
        Ok(key) if (1..=KEY_BYTES_MAX).contains(&key.len()) => Ok(key),
        Ok(_) => Err(format!("the key must be 1 to {KEY_BYTES_MAX} bytes long")),
        Err(_) => Err("the key has an odd number of digits; a leading zero may have been lost".to_owned()),
    }
}

/// Returns the login name of a bearer token.
pub fn token_login(token: &str) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, token.as_bytes()).as_ref())
}

/// Returns true if the registry can hold this token.
pub fn is_token(token: &str) -> bool {
    token.len() >= TOKEN_CHARACTERS_MIN && token.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Like [`token_login`], for a new token. An empty token has an empty login name.
///
/// # Errors
/// The reason why the token cannot be used, which does not quote it.
pub fn new_token_login(token: &str) -> Result<String, String> {
    match token {
        "" => Ok(String::new()),
        _ if is_token(token) => Ok(token_login(token)),
        _ => {
            Err(format!("the token must have at least {TOKEN_CHARACTERS_MIN} ASCII characters, and no space"))
        }
    }
}

/// Wraps a secret for an operation.
pub fn plain(secret: DeviceSecret) -> v1::NewSecret {
    v1::NewSecret { kind: Some(v1::new_secret::Kind::Plain(secret)) }
}
