//! Background work of the key group's leader: creates the data key, rewraps it with a newer key-encryption key, and
//! removes expired records.

use super::{Inner, KeysError, audit::Event, ledger::SWEEP_MAX, storage_keys};
use crate::{clock, write_gate::WriteGate};
use banyan_proto::v1::{self, keys_command::Kind, keys_outcome};
use banyan_raft::Leadership;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::watch, time::sleep};

/// Interval between sweeps for expired records.
const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// Delay before a failed step is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) async fn run(
    keys: Weak<Inner>,
    gate: Arc<WriteGate>,
    mut leadership: watch::Receiver<Leadership>,
) {
    let mut is_told = false;
    loop {
        tokio::select! {
            () = gate.opened() => {}
            // The replica has stopped.
            _ = leadership.wait_for(|_| false) => return,
        }
        if leadership.wait_for(|now| now.ready).await.is_err() {
            return;
        }
        let pause = {
            let Some(inner) = keys.upgrade() else { return };
            if inner.config.kek.is_none() && !std::mem::replace(&mut is_told, true) {
                tracing::info!("keys.kek is not set: this cluster cannot store keys of M2M nodes");
            }
            match inner.maintain().await {
                Ok(()) => SWEEP_EVERY,
                Err(KeysError::NotLeader { .. }) => RETRY_DELAY,
                Err(error) => {
                    tracing::warn!(error = &error as &dyn std::error::Error, "key maintenance failed");
                    RETRY_DELAY
                }
            }
        };
        tokio::select! {
            () = sleep(pause) => {}
            () = clock::jump() => {}
            changed = leadership.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

impl Inner {
    async fn maintain(&self) -> Result<(), KeysError> {
        self.leading()?;
        if let Some(kek) = &self.config.kek {
            let stored: Option<v1::DataKey> = self.find(&storage_keys::data_key())?;
            let wrap = |key: &[u8; 32]| {
                let wrapped = kek.wrap(key).map_err(KeysError::Refused)?;
                Ok::<_, KeysError>(v1::DataKey {
                    wrapped: wrapped.into(),
                    kek: kek.id().into(),
                    made_ms: clock::now().0,
                })
            };
            match stored {
                None => {
                    let data_key = wrap(&super::Secret::new(rand::random()))?;
                    let event = Event { what: "data key".to_owned(), ..Event::default() };
                    let put = async { self.propose(Kind::PutDataKey(data_key)).await.map(drop) };
                    self.audited(event, put).await?;
                }
                Some(stored) if stored.kek != kek.id() => {
                    let to = Some(wrap(&*self.data_key()?)?);
                    let event = Event { what: "data key wrapped anew".to_owned(), ..Event::default() };
                    let rewrap = v1::RewrapDataKey { from_kek: stored.kek, to };
                    let put = async { self.propose(Kind::RewrapDataKey(rewrap)).await.map(drop) };
                    self.audited(event, put).await?;
                    tracing::info!("rewrapped the data key with the newest key-encryption key");
                }
                Some(_) => {}
            }
        }
        if clock::is_provisional() && self.has_due((clock::now().0 - clock::SUSPECT_MS).max(0))? {
            return Ok(());
        }
        while self.has_due(clock::now().0)? {
            match self.propose(Kind::Sweep(v1::Sweep {})).await? {
                keys_outcome::Kind::Done(swept) if swept as usize >= SWEEP_MAX => {}
                _ => break,
            }
        }
        Ok(())
    }

    fn has_due(&self, by_ms: i64) -> Result<bool, KeysError> {
        let (from, to) = storage_keys::due_by(by_ms);
        Ok(!super::replica::scan(&self.state.view(), &from, &to, 1)?.is_empty())
    }
}
