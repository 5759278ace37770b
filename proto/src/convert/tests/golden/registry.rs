//! The records of the device registry.

use super::{AT, DIGEST, message};
use crate::v1;

#[test]
fn registry_records_are_written_byte_for_byte() {
    message("registry.device", &device());
    message("registry.login", &v1::LoginPointer { device: "box-7".to_owned(), at_ms: AT.0 });
    message("registry.notice", &notice());
    let session = v1::DtlsSession {
        key: Some(v1::DtlsSessionKey { ip: DIGEST, entity: 1, id: 2 }),
        port: 3,
        holder: 4,
        version: 5,
        received: 6,
        receive_limit: 7,
        send_limit: 8,
        expires_ms: AT.0,
        listener: 9,
        local_ip: DIGEST,
        secrets: None,
        sealed: "sealed".into(),
        cluster: 10,
        was_taken: true,
        established_ms: 15,
        identity: 16,
    };
    message("registry.dtls", &session);
    let event = v1::DeviceEvent {
        cause: v1::DeviceEventCause::WrongSecret.into(),
        detail: "detail".to_owned(),
        source: "192.0.2.1".to_owned(),
        edge: "edge-0".to_owned(),
        first_ms: AT.0 - 1,
        last_ms: AT.0,
        count: 2,
    };
    message("registry.history", &v1::DeviceHistory { created_ms: AT.0 - 2, events: vec![event] });
    let result = v1::CampaignResult {
        campaign: "firmware-2".to_owned(),
        state: v1::CampaignState::Failed.into(),
        device_created_ms: AT.0 - 2,
        command: "download".to_owned(),
        attempt: 3,
        failures: 2,
        round: 1,
        fault: "9010".to_owned(),
        at_ms: AT.0,
        undelivered: 1,
    };
    message("registry.result", &result);
    message(
        "registry.tally",
        &v1::CampaignTally { running: -1, succeeded: 2, failed: 3, skipped: 4, changes: 5 },
    );
    message(
        "registry.secret",
        &v1::DeviceSecret { password: "text".to_owned(), key: DIGEST, hash: String::new() },
    );
    let preset = v1::Preset {
        name: "time".to_owned(),
        conditions: vec!["model=HG-1".to_owned()],
        percent: 10,
        values: values("Device.Time.NTPServer1"),
    };
    message("registry.presets", &v1::Presets { version: AT.0, presets: vec![preset], ..Default::default() });
    let audit = v1::AuditRecord {
        at_ms: AT.0,
        actor: Some(v1::Actor { name: "ada".to_owned(), source: "192.0.2.1".to_owned() }),
        action: "device block".to_owned(),
        target: "target".to_owned(),
        detail: "detail".to_owned(),
        failure: "failure".to_owned(),
        devices: vec!["box-7".to_owned()],
        id: 0x0123_4567_89ab_cdef,
        device_count: 1,
    };
    message("registry.audit", &audit);
    let access = v1::DeviceAccess { version: AT.0, is_blocked: true, entity: "/m2m/scls/box-7".to_owned() };
    message("keys.device_access", &access);
}

pub(super) fn notice() -> v1::DeviceNotice {
    v1::DeviceNotice {
        name: "plug".to_owned(),
        id: "applications/plug".to_owned(),
        entity: "/m2m/applications/plug".to_owned(),
        version: AT.0,
        is_blocked: true,
        closes: true,
        revokes_added_keys: true,
        revokes_all: true,
        accepts: true,
    }
}

fn device() -> v1::DeviceRecord {
    let secret = |sealed: &'static str| Some(v1::SealedSecret { sealed: sealed.into(), digest: DIGEST });
    let [user, certificate, token] = ["user", "certificate", "token"].map(str::to_owned);
    v1::DeviceRecord {
        name: "box-7".to_owned(),
        protocol: "tr069".to_owned(),
        logins: Some(v1::DeviceLogins { user, certificate, token, ..Default::default() }),
        current: secret("current"),
        next: secret("next"),
        factory: secret("factory"),
        sends_next: true,
        imported: DIGEST,
        is_blocked: true,
        is_deleted: true,
        version: AT.0,
        labels: values("label"),
        facts: values("fact"),
        overrides: values("override"),
        reported: values("reported"),
        applied: vec![v1::AppliedPreset {
            preset: "time".to_owned(),
            digest: 7,
            fault: "9007".to_owned(),
            at_ms: AT.0 - 1,
        }],
        published: 8,
        created_ms: AT.0 - 2,
        deleted_ms: 0,
        contact_ms: AT.0 - 3,
        imported_facts: 0,
        reported_texts: Vec::new(),
        secrets: Vec::new(),
        enrollment: None,
        connects_rarely: false,
        bootstrap: None,
        online_ms: 0,
    }
}

fn values(key: &str) -> Vec<v1::DeviceValue> {
    vec![v1::DeviceValue { key: key.to_owned(), value: "value".to_owned(), ..Default::default() }]
}
