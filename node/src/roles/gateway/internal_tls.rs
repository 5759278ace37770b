//! Mutual TLS between a gateway's embedded edge and its embedded node.
//!
//! The node trusts the requestingEntity of every request on its loopback port. Without TLS, any process on the machine
//! could therefore act as any entity. Both sides use one self-signed certificate, which only the gateway's user can read.

use banyan_client::{NODE_NAME, Tls};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};
use zeroize::Zeroizing;

/// File in the data directory that stores the certificate and its key.
pub(super) const FILE: &str = "internal.pem";

/// Returns the TLS settings of both sides, and creates the file if it is missing. The caller holds the lock of `data`.
pub(super) fn open(data: &Path) -> io::Result<Tls> {
    let file = data.join(FILE);
    if !file.try_exists()? {
        let pem = generate().map_err(io::Error::other)?;
        let temporary = file.with_extension("new");
        let mut writer =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        writer.write_all(pem.as_bytes())?;
        writer.sync_all()?;
        fs::rename(&temporary, &file)?;
    }
    Ok(Tls { ca: file.clone(), certificate: file.clone(), key: file })
}

fn generate() -> Result<Zeroizing<String>, rcgen::Error> {
    let mut params = CertificateParams::new([NODE_NAME.to_owned()])?;
    // The certificate is valid at any time, because a machine without a battery starts with its clock in 1970.
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 1, 1);
    let key = KeyPair::generate()?;
    Ok(Zeroizing::new(params.self_signed(&key)?.pem() + &Zeroizing::new(key.serialize_pem())))
}
