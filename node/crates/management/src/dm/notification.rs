//! Package 0: a notification that makes a device start a session.

use super::login::{Account, decode_nonce, hash, hash_of_body, secret};

/// Version 1.1 of the notification, in tenths.
const VERSION: u64 = 11;
/// The device does not prompt its user.
const IN_BACKGROUND: u64 = 1;
const BY_SERVER: u64 = 1;

/// Returns a notification for an SMS, a push message or a datagram. The session that follows has the given identifier.
///
/// The server's identifier is truncated to 255 bytes.
pub fn notification(account: &Account, session: u16) -> Vec<u8> {
    let id = account.server_id.as_bytes();
    let id = &id[..id.len().min(255)];
    let header =
        VERSION << 54 | IN_BACKGROUND << 52 | BY_SERVER << 51 | u64::from(session) << 8 | id.len() as u64;
    let trigger = [&header.to_be_bytes()[..], id].concat();
    let secret = secret(&account.server_id, &account.server_password);
    let digest =
        hash(&[secret.as_bytes(), &decode_nonce(&account.next_nonce), hash_of_body(&trigger).as_bytes()]);
    [&digest[..], &trigger].concat()
}
