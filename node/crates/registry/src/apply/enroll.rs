//! Enrollment: a TR-069 device authenticates with its vendor's common login until it has used its own password.

use super::{closing, is};
use crate::Protocol;
use banyan_proto::v1::{self, PutMode};

/// Makes `common` valid for a device, and `own` the password that it receives. Returns what the key group must learn.
pub(super) fn enroll(
    record: &mut v1::DeviceRecord,
    common: v1::SealedSecret,
    own: Option<v1::SealedSecret>,
    mode: PutMode,
) -> Result<v1::DeviceNotice, String> {
    if Protocol::stored(&record.protocol) != Protocol::Tr069 {
        return Err("only a TR-069 device can be enrolled".to_owned());
    }
    let is_import = mode == PutMode::Import;
    if is(record.enrollment.as_ref(), &common.digest) || is_import && record.imported == common.digest {
        return Ok(v1::DeviceNotice::default());
    }
    if is_import && (record.current.is_some() || record.next.is_some()) {
        return Err(
            "the device already has another secret; to enroll it again, import with --rotate".to_owned()
        );
    }
    // The current password stays valid, and so does one that the device may already have received.
    if !record.sends_next {
        record.next = Some(own.ok_or("the device's own password is missing")?);
        record.sends_next = true;
    }
    record.imported.clone_from(&common.digest);
    record.enrollment = Some(common);
    Ok(closing())
}
