//! Test certificates: a CA, its revocation list and the certificates that it issues, in replaceable files. A failure to
//! create or write a file panics.

use std::fmt;
use std::fs;
use std::path::PathBuf;

use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DistinguishedName,
    DnType, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SanType, date_time_ymd,
};
use tempfile::TempDir;

/// Serial number of the edges' first certificate.
const EDGE: u64 = 1;

/// A simulated device manufacturer, whose CA issues certificates for devices and edges.
pub struct Factory {
    folder: TempDir,
    new_key: fn() -> KeyPair,
    ca: CertifiedIssuer<'static, KeyPair>,
}

impl Factory {
    /// Creates a CA and the files that a server needs: `ca.pem`, `edge.pem`, `edge.key`, and an empty `crl.pem`.
    #[allow(clippy::new_without_default, reason = "every instance has its own CA")]
    pub fn new() -> Factory {
        Factory::with_name("factory")
    }

    /// Like [`Factory::new`], with a CA of this name.
    pub fn with_name(name: &str) -> Factory {
        Factory::create(name, || KeyPair::generate().expect("a key"))
    }

    /// Like [`Factory::new`], with keys from this function.
    pub fn with_keys(new_key: fn() -> KeyPair) -> Factory {
        Factory::create("factory", new_key)
    }

    fn create(name: &str, new_key: fn() -> KeyPair) -> Factory {
        let mut ca = CertificateParams::default();
        ca.distinguished_name = common_name(name);
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let ca = CertifiedIssuer::self_signed(ca, new_key()).expect("a certificate");
        let folder = tempfile::tempdir().expect("a temporary directory");
        let factory = Factory { folder, new_key, ca };
        factory.write("ca.pem", &factory.ca.pem());
        factory.issue_edge(EDGE);
        factory.revoke(&[]);
        factory
    }

    /// Issues a new certificate and key for the edges, with the names `nscl` and `localhost`.
    pub fn issue_edge(&self, serial: u64) {
        self.issue("edge", serial, |wanted| wanted.subject_alt_names = alt_names(&["nscl", "localhost"]));
    }

    /// Issues a certificate and key for an M2M node, in files of this name.
    pub fn issue_device(&self, name: &str, serial: u64, node: &[u8; 16]) {
        let uri = format!("urn:example:node:{}", HEXLOWER.encode(node));
        self.issue(name, serial, |wanted| wanted.subject_alt_names = alt_names(&[&uri]));
    }

    /// Issues a certificate and key after applying `change` to the parameters. `name` is both the commonName and the
    /// base name of the files.
    pub fn issue(&self, name: &str, serial: u64, change: impl FnOnce(&mut CertificateParams)) {
        let key = (self.new_key)();
        let mut certificate = CertificateParams::default();
        certificate.distinguished_name = common_name(name);
        certificate.serial_number = Some(serial.into());
        change(&mut certificate);
        // Write the key first: a reader in between finds a certificate that does not match the key, and keeps the old
        // pair.
        self.write(&format!("{name}.key"), &key.serialize_pem());
        let certificate = certificate.signed_by(&key, &self.ca).expect("a certificate");
        self.write(&format!("{name}.pem"), &certificate.pem());
    }

    /// Writes a new revocation list with these serial numbers.
    pub fn revoke(&self, serials: &[u64]) {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2026, 1, 1),
            next_update: date_time_ymd(2036, 1, 1),
            crl_number: (serials.len() as u64).into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("crl.pem", &list.signed_by(&self.ca).expect("a list").pem().expect("PEM"));
    }

    /// Returns the directory that contains the files.
    pub fn folder(&self) -> PathBuf {
        self.folder.path().to_owned()
    }

    /// Returns the path of a file.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the paths of a certificate and its key.
    pub fn pair(&self, name: &str) -> [PathBuf; 2] {
        ["pem", "key"].map(|end| self.path(&format!("{name}.{end}")))
    }

    /// Replaces the file atomically, as an operator should.
    pub fn write(&self, name: &str, text: &str) {
        let new = self.path(&format!("{name}.new"));
        fs::write(&new, text).expect("the directory is writable");
        fs::rename(new, self.path(name)).expect("the directory is writable");
    }
}

impl fmt::Debug for Factory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Factory").field("folder", &self.folder).finish_non_exhaustive()
    }
}

fn common_name(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

/// Returns names for a certificate: IP addresses, URIs (which have a colon) and DNS names.
pub fn alt_names(names: &[&str]) -> Vec<SanType> {
    let name = |name: &&str| {
        if let Ok(address) = name.parse() {
            SanType::IpAddress(address)
        } else if name.contains(':') {
            SanType::URI((*name).try_into().expect("ASCII"))
        } else {
            SanType::DnsName((*name).try_into().expect("ASCII"))
        }
    };
    names.iter().map(name).collect()
}
