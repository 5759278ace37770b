//! The link of an imported device, whose host encodes the name of its scl (docs/decisions/0147).

use crate::{Path, announce::scl_path};
use data_encoding::BASE32_DNSSEC;

/// The domain of the hosts that encode the name of an scl.
const DEVICE_DOMAIN: &str = "banyan-scl.invalid";
/// Maximum length of a label in a host name.
const LABEL_BYTES_MAX: usize = 63;

/// Returns the link whose host encodes the name of an scl.
pub(crate) fn of_device(name: &str) -> String {
    // Host names ignore case, and the names of scls do not.
    let mut labels = BASE32_DNSSEC.encode(name.as_bytes());
    for at in (LABEL_BYTES_MAX..labels.len()).step_by(LABEL_BYTES_MAX).rev() {
        labels.insert(at, '.');
    }
    format!("http://{labels}.{DEVICE_DOMAIN}/m2m")
}

/// Returns the scl that the host of a URI in its normal form encodes. It may not exist, or may have another link.
pub(crate) fn named_scl(uri: &str) -> Option<Path> {
    let host = uri.strip_prefix("http://")?.split('/').next()?;
    let labels = host.strip_suffix(DEVICE_DOMAIN)?.strip_suffix('.')?;
    let name = String::from_utf8(BASE32_DNSSEC.decode(labels.replace('.', "").as_bytes()).ok()?).ok()?;
    crate::path::is_sound(&name).then(|| scl_path(&name))
}
