//! Gives an LwM2M device a bootstrap key, and a key for its server if it has none.

use super::{is, sealed};
use crate::Protocol;
use banyan_proto::v1::{self, PutMode};

/// Returns true if the edges must check the device's credentials again.
pub(super) fn set_bootstrap_key(
    record: &mut v1::DeviceRecord,
    new: v1::BootstrapKey,
    mode: PutMode,
) -> Result<bool, String> {
    let key = sealed(new.key)?.ok_or("the bootstrap key is missing")?;
    if record.current.is_none() && record.next.is_none() {
        record.current = Some(sealed(new.generated)?.ok_or("the key for the server is missing")?);
    }
    if is(record.bootstrap.as_ref(), &key.digest) {
        return Ok(false);
    }
    if record.bootstrap.is_some() && mode == PutMode::Import {
        return Err(
            "the device already has another bootstrap key; to replace it, import with --rotate".to_owned()
        );
    }
    record.bootstrap = Some(key);
    Ok(true)
}

/// Checks a record after all of its changes.
pub(super) fn check_bootstrap_key(record: &v1::DeviceRecord) -> Result<(), String> {
    let Some(logins) = record.logins.as_ref().filter(|_| record.bootstrap.is_some()) else { return Ok(()) };
    if Protocol::stored(&record.protocol) != Protocol::Lwm2m {
        return Err("only an LwM2M device can have a bootstrap key".to_owned());
    }
    if logins.bootstrap == *if logins.user.is_empty() { &record.name } else { &logins.user } {
        return Err(
            "the bootstrap identity must differ from the device's identity, which is its name by default"
                .to_owned(),
        );
    }
    Ok(())
}
