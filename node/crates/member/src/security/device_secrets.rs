//! Seals the secrets of the device registry, which are stored in the shards (docs/decisions/0095).
//!
//! Every node has the key-encryption key, so it fetches the wrapped data key once, and then needs the key group no more.

use super::{
    Keys, KeysError,
    kek::Secret,
    seal::{open_bytes, seal_bytes},
};
use aws_lc_rs::hmac;
use banyan_client::{Client, RequestError};
use banyan_proto::v1::{self, keys_answer, keys_question};
use prost::Message;
use std::time::Instant;
use zeroize::Zeroizing;

/// Length of a secret's digest in bytes.
const DIGEST_BYTES: usize = 16;

/// The keys for device secrets, which are derived from the data key.
pub(crate) struct DeviceSecrets {
    cipher: Secret,
    digests: hmac::Key,
    /// Derives a key for each DTLS session, because a fleet has more handshakes than one key may have random nonces.
    sessions: hmac::Key,
}

impl Keys {
    /// Fetches the data key from the key group's leader.
    pub(crate) async fn device_secrets(
        &self,
        client: &Client,
        deadline: Instant,
    ) -> Result<DeviceSecrets, KeysError> {
        let kek = self.inner.kek()?;
        let stored = match client.operate_keys(keys_question::Kind::DataKey(true), deadline.into()).await {
            Ok(v1::KeysAnswer { kind: Some(keys_answer::Kind::DataKey(stored)) }) => stored,
            Err(RequestError::Refused(why)) => return Err(KeysError::Unable(why)),
            _ => return Err(KeysError::Busy("the key group did not respond")),
        };
        Ok(DeviceSecrets::new(&super::unwrap_data_key(kek, &stored)?))
    }
}

impl DeviceSecrets {
    fn new(data_key: &Secret) -> DeviceSecrets {
        let derive =
            |purpose: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, data_key.as_slice()), purpose);
        let mut cipher = Secret::default();
        cipher.copy_from_slice(derive(b"banyan device secret v1").as_ref());
        DeviceSecrets {
            cipher,
            digests: hmac::Key::new(hmac::HMAC_SHA256, derive(b"banyan device digest v1").as_ref()),
            sessions: hmac::Key::new(hmac::HMAC_SHA256, derive(b"banyan dtls session v1").as_ref()),
        }
    }

    /// Seals a secret so that it opens only for this device.
    pub(crate) fn seal(
        &self,
        device: &str,
        secret: &v1::DeviceSecret,
    ) -> Result<v1::SealedSecret, KeysError> {
        let plain = Zeroizing::new(secret.encode_to_vec());
        let mut digest = hmac::Context::with_key(&self.digests);
        [device.as_bytes(), &[0], &plain].into_iter().for_each(|part| digest.update(part));
        Ok(v1::SealedSecret {
            sealed: seal_bytes(&self.cipher, device.as_bytes(), &plain)?.into(),
            digest: digest.sign().as_ref()[..DIGEST_BYTES].to_vec().into(),
        })
    }

    /// Seals the secrets of a DTLS session so that they open only for it.
    pub(crate) fn seal_session(
        &self,
        session: &v1::DtlsSession,
        secrets: &v1::DtlsSecrets,
    ) -> Result<Vec<u8>, KeysError> {
        Ok(seal_bytes(&self.session_key(session), &[], &Zeroizing::new(secrets.encode_to_vec()))?)
    }

    pub(crate) fn open_session(&self, session: &v1::DtlsSession) -> Result<v1::DtlsSecrets, KeysError> {
        let plain = open_bytes(&self.session_key(session), &[], &session.sealed)?;
        Ok(v1::DtlsSecrets::decode(plain.as_slice()).map_err(banyan_proto::convert::ConversionError::from)?)
    }

    fn session_key(&self, session: &v1::DtlsSession) -> Secret {
        let mut name = hmac::Context::with_key(&self.sessions);
        name.update(&session.cluster.to_be_bytes());
        session.key.iter().for_each(|key| name.update(&key.encode_to_vec()));
        let mut key = Secret::default();
        key.copy_from_slice(name.sign().as_ref());
        key
    }

    /// Returns true if a secret was sealed for this device, with this cluster's data key.
    pub(crate) fn can_open(&self, device: &str, sealed: &v1::SealedSecret) -> bool {
        open_bytes(&self.cipher, device.as_bytes(), &sealed.sealed).is_ok()
    }

    pub(crate) fn open(
        &self,
        device: &str,
        sealed: v1::SealedSecret,
    ) -> Result<v1::AccountSecret, KeysError> {
        let plain = open_bytes(&self.cipher, device.as_bytes(), &sealed.sealed)
            .inspect_err(|_| tracing::error!(device, "cannot decrypt a stored key"))?;
        let secret = v1::DeviceSecret::decode(plain.as_slice())
            .map_err(banyan_proto::convert::ConversionError::from)?;
        let hash = secret.hash.clone();
        Ok(v1::AccountSecret { secret: hash.is_empty().then_some(secret), digest: sealed.digest, hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_dtls_session_open_only_for_it_and_in_its_cluster() {
        let keys = DeviceSecrets::new(&Secret::new([1; 32]));
        let secrets = v1::DtlsSecrets { key_block: vec![7; 40].into(), ..Default::default() };
        let key = |id| Some(v1::DtlsSessionKey { id, ..Default::default() });
        let mut session = v1::DtlsSession { key: key(1), cluster: 1, ..Default::default() };
        session.sealed = keys.seal_session(&session, &secrets).unwrap().into();
        assert!(!session.sealed.windows(8).any(|eight| eight == [7; 8]));
        assert_eq!(keys.open_session(&session).unwrap(), secrets);
        assert!(keys.open_session(&v1::DtlsSession { key: key(2), ..session.clone() }).is_err());
        assert!(keys.open_session(&v1::DtlsSession { cluster: 2, ..session }).is_err());
    }

    #[test]
    fn a_secret_opens_only_for_its_device_and_with_its_data_key() {
        let [ours, theirs] = [1, 2].map(|byte| DeviceSecrets::new(&Secret::new([byte; 32])));
        let secret = v1::DeviceSecret {
            password: "correct horse".to_owned(),
            key: vec![7; 16].into(),
            hash: String::new(),
        };
        let sealed = ours.seal("a", &secret).unwrap();
        assert!(!sealed.sealed.windows(5).any(|five| five == b"horse"));
        assert_eq!(ours.open("a", sealed.clone()).unwrap().secret, Some(secret.clone()));
        assert!(ours.open("b", sealed.clone()).is_err() && theirs.open("a", sealed.clone()).is_err());
        assert_eq!(ours.seal("a", &secret).unwrap().digest, sealed.digest);
        assert_ne!(ours.seal("b", &secret).unwrap().digest, sealed.digest, "equal passwords do not show");
    }
}
