//! Keys for `banyan dev`: a key-encryption key for the nodes and a root key for the gateway, generated at random and
//! kept with the data.

use super::{DevError, GATEWAY, GATEWAY_NODE, KMR_INDEX, PERSON, POLL, STARTUP_TIMEOUT};
use crate::gateway::root_key;
use banyan_member::security::{Keys, KeysError};
use banyan_proto::v1::{self, keys_answer, keys_question};
use data_encoding::HEXLOWER;
use std::{
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Instant,
};
use tokio::time::sleep;
use zeroize::Zeroizing;

/// Paths of the secret files.
pub(super) struct SecretFiles {
    pub(super) kek: PathBuf,
    pub(super) kmr: PathBuf,
}

impl SecretFiles {
    /// Creates the files that are missing.
    pub(super) fn new(dir: &Path) -> Result<SecretFiles, DevError> {
        Ok(SecretFiles { kek: secret(dir, "kek.hex")?, kmr: secret(dir, "gateway-kmr.hex")? })
    }

    /// Imports the gateway's root key into the cluster. The import is idempotent.
    pub(super) async fn import(&self, keys: &[Keys]) -> Result<(), DevError> {
        let kmr = root_key::read_key(&self.kmr).map_err(|error| DevError::Keys(refused(error)))?;
        let key = v1::ProvisionedKey {
            node: GATEWAY_NODE.0.to_vec().into(),
            index: KMR_INDEX,
            kmr: kmr.expose().to_vec().into(),
            scl_id: Some(GATEWAY.to_owned()),
            ..v1::ProvisionedKey::default()
        };
        let import = v1::ImportKeys { keys: vec![key], source: "banyan dev".to_owned() };
        match ask(keys, keys_question::Kind::Import(import)).await? {
            Some(keys_answer::Kind::Imported(v1::ImportedKeys { refused: why })) => {
                match why.into_iter().find(|why| !why.is_empty()) {
                    Some(why) => Err(DevError::Keys(refused(why))),
                    None => Ok(()),
                }
            }
            _ => Err(DevError::Keys(KeysError::Unknown)),
        }
    }
}

/// Writes the file of console users, with a new password at each start.
pub(super) fn people(dir: &Path) -> Result<(PathBuf, String), DevError> {
    let path = dir.join("people.toml");
    let password = format!("{:016x}", rand::random::<u64>());
    let text = format!("[[people]]\nname = \"{PERSON}\"\npassword = \"{password}\"\n");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
    match file.and_then(|mut file| file.write_all(text.as_bytes())) {
        Ok(()) => Ok((path, password)),
        Err(source) => Err(DevError::Folder { action: "write", path, source }),
    }
}

/// Returns the id of the gateway's service connection, as stored by the cluster.
pub(super) async fn service_connection(keys: &[Keys]) -> Result<String, DevError> {
    let list = v1::ListKeys { only: GATEWAY_NODE.0.to_vec().into(), ..v1::ListKeys::default() };
    let listed = match ask(keys, keys_question::Kind::List(list)).await? {
        Some(keys_answer::Kind::Listed(listed)) => listed,
        _ => return Err(DevError::Keys(KeysError::Unknown)),
    };
    let connections = listed.nodes.into_iter().flat_map(|node| node.connections);
    let connections = connections.filter(|connection| connection.kmr_index == Some(KMR_INDEX));
    match connections.max_by_key(|connection| connection.created_ms) {
        Some(connection) => Ok(format!("{:016x}", connection.connection)),
        None => Err(DevError::NotReady("the gateway has no service connection".to_owned())),
    }
}

/// Sends a query to the leader of the key group, waiting for a leader to be elected if necessary.
async fn ask(keys: &[Keys], kind: keys_question::Kind) -> Result<Option<keys_answer::Kind>, DevError> {
    let until = Instant::now() + STARTUP_TIMEOUT;
    loop {
        let mut last = KeysError::NotLeader { leader: None };
        for one in keys {
            match one.answer(v1::KeysQuestion { kind: Some(kind.clone()) }, until).await {
                Ok(response) => return Ok(response.kind),
                Err(error @ (KeysError::Refused(_) | KeysError::Unable(_))) => {
                    return Err(DevError::Keys(error));
                }
                Err(error) => last = error,
            }
        }
        if Instant::now() > until {
            return Err(DevError::Keys(last));
        }
        sleep(POLL).await;
    }
}

fn refused(why: impl ToString) -> KeysError {
    KeysError::Refused(why.to_string())
}

/// Creates a file with 32 random bytes in hexadecimal, readable only by its owner.
fn secret(dir: &Path, name: &str) -> Result<PathBuf, DevError> {
    let path = dir.join(name);
    let failed = |source| DevError::Folder { action: "write", path: path.clone(), source };
    let mut file = match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(path),
        Err(error) => return Err(failed(error)),
    };
    let bytes: Zeroizing<[u8; 32]> = Zeroizing::new(rand::random());
    let text = Zeroizing::new(HEXLOWER.encode(bytes.as_ref()));
    file.write_all(text.as_bytes()).map_err(failed)?;
    Ok(path)
}
