//! The indexes and the removal of stored DTLS sessions. The edge's tests check the rules for their holders.

use super::*;
use crate::dtls::{self, search};

const IP: &[u8] = &[1; 16];

impl Shard {
    fn store_session(
        &mut self,
        ip: &[u8],
        (entity, id): (u64, u64),
        port: u32,
        expires_ms: i64,
    ) -> RegistryStatus {
        let key = Some(v1::DtlsSessionKey { ip: ip.to_vec().into(), entity, id });
        let version = self.now_ms.cast_unsigned() + 1;
        self.put_session(
            v1::DtlsSession { key, port, expires_ms, version, ..Default::default() },
            "",
            id as i64,
        )
    }

    fn put_session(
        &mut self,
        session: v1::DtlsSession,
        identity: &'static str,
        established_ms: i64,
    ) -> RegistryStatus {
        let secrets =
            Some(v1::DtlsSecrets { identity: identity.into(), established_ms, ..Default::default() });
        let mut session = v1::DtlsSession { secrets, sealed: "keys".into(), ..session };
        dtls::take_secrets(&mut session);
        self.run("", Kind::Dtls(Box::new(v1::DtlsChange { session: Some(session), ..Default::default() })))
            .status()
    }

    fn session_ids(&self, query: v1::DtlsQuery) -> Vec<u64> {
        let mut query = v1::DtlsQuery { ip: IP.into(), ..query };
        let mut ids = Vec::new();
        loop {
            let page = search(&self.memory, &query).unwrap();
            ids.extend(page.sessions.into_iter().map(|session| session.key.unwrap().id));
            query.after = page.last;
            if query.after.is_none() {
                return ids;
            }
        }
    }
}

#[test]
fn sessions_are_found_by_port_by_entity_and_in_pages() {
    let mut shard = Shard::default();
    for id in 0..600 {
        shard.store_session(IP, (id, id), id as u32, i64::MAX);
    }
    shard.store_session(&[2; 16], (7, 700), 7, i64::MAX);
    assert_eq!(shard.store_session(IP, (7, 7), 9, i64::MAX), RegistryStatus::Changed);
    assert_eq!(shard.session_ids(v1::DtlsQuery { ports: vec![7, 9], ..Default::default() }), [7, 9]);
    assert_eq!(shard.session_ids(v1::DtlsQuery { ports: vec![7], ..Default::default() }), [0; 0]);
    assert_eq!(shard.session_ids(v1::DtlsQuery { entity: Some(7), ..Default::default() }), [7]);
    assert_eq!(shard.session_ids(v1::DtlsQuery::default()), Vec::from_iter(0..600));
}

#[test]
fn a_new_session_removes_its_predecessor_at_the_port_and_expired_ones_of_other_addresses() {
    let mut shard = Shard::default();
    shard.store_session(IP, (1, 1), 5, i64::MAX);
    shard.store_session(IP, (2, 2), 5, 100);
    shard.store_session(IP, (1, 3), 5, i64::MAX);
    assert_eq!(shard.session_ids(v1::DtlsQuery::default()), [3, 2]);
    shard.now_ms = 100;
    let neighbor = (0_u128..).map(u128::to_be_bytes).find(|ip| dtls::slot(ip) == dtls::slot(IP)).unwrap();
    shard.store_session(&neighbor, (4, 4), 5, i64::MAX);
    assert_eq!(shard.session_ids(v1::DtlsQuery::default()), [3]);
}

#[test]
fn a_session_that_is_stored_late_or_has_another_identity_removes_no_other() {
    let mut shard = Shard::default();
    for (id, identity, established_ms) in [(1, "meter", 20), (2, "meter", 10), (3, "bootstrap", 30)] {
        let key = Some(v1::DtlsSessionKey { ip: IP.into(), entity: 1, id });
        let session = v1::DtlsSession { key, expires_ms: i64::MAX, ..Default::default() };
        shard.put_session(session, identity, established_ms);
    }
    assert_eq!(shard.session_ids(v1::DtlsQuery::default()), [1, 2, 3]);
}
