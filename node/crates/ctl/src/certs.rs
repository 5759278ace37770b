//! `banyan certs`: writes the certificates for a new cluster, with the file names that the sample settings use.
//!
//! The CA keys are discarded, so adding certificates later requires the operator's own CA (docs/access.md).

use crate::{
    CtlError,
    new_files::{self, NewFile, NewFilesError, PUBLIC, SECRET, SHARED_DIRECTORY_MODE},
    secrets::{
        certificates::{CA, CERTIFICATE, EDGE_CERTIFICATE, EDGE_KEY, KEY, of_cluster, of_hosts},
        generate_key,
    },
};
use banyan_program::output::print;
use clap::Args;
use std::path::{Path, PathBuf};

/// Options of `banyan certs`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Output directory; created if missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Host name or IP address at which devices reach the edges; can be repeated
    #[arg(long = "host", value_name = "HOST", default_value = "localhost")]
    hosts: Vec<String>,
}

/// Failure to create the certificate files.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// The files cannot be written.
    #[error(transparent)]
    Files(#[from] NewFilesError),
    /// A host is not a valid name for a certificate.
    #[error("failed to create a certificate for --host")]
    Host(#[from] rcgen::Error),
    /// Random number generation failed, or the file names cannot be printed.
    #[error(transparent)]
    Random(#[from] CtlError),
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "reported as `Files`")]
    #[error("{} exists", .0.display())]
    Exists(PathBuf),
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "reported as `Files`")]
    #[error("failed to write {}", file.display())]
    Write { file: PathBuf, source: std::io::Error },
}

/// Writes the files and prints the purpose of each.
///
/// # Errors
/// [`CertsError`]. Existing files are never replaced.
pub fn run(arguments: &Arguments) -> Result<(), CertsError> {
    let files = Files::new(&arguments.hosts)?;
    new_files::write(&files.at(&arguments.folder), SHARED_DIRECTORY_MODE)?;
    for File { name, used_by, .. } in &files.0 {
        let file = arguments.folder.join(name);
        print(format_args!("{:<32} {used_by}\n", file.display())).map_err(CtlError::Print)?;
    }
    Ok(())
}

/// The certificates and keys of a cluster.
pub(crate) struct Files(Vec<File>);

struct File {
    name: &'static str,
    mode: u32,
    content: String,
    used_by: &'static str,
}

impl Files {
    /// Generates all certificates and keys; `hosts` are the names at which devices reach the edges.
    pub(crate) fn new(hosts: &[String]) -> Result<Files, CertsError> {
        let mut cluster = of_cluster()?;
        let mut https = of_hosts(hosts)?;
        let mut of_cluster = |entry| cluster.remove(entry).unwrap_or_default();
        let mut of_https = |entry| https.remove(entry).unwrap_or_default();
        let files = [
            ("cluster-ca.pem", PUBLIC, of_cluster(CA), "nodes and edges, as their CA"),
            ("node.pem", PUBLIC, of_cluster(CERTIFICATE), "every node"),
            ("node.key", SECRET, of_cluster(KEY), "every node, and banyan ctl"),
            ("kek", SECRET, generate_key()?.to_string(), "every node; keep a copy in a safe place"),
            ("edge.pem", PUBLIC, of_cluster(EDGE_CERTIFICATE), "every edge"),
            ("edge.key", SECRET, of_cluster(EDGE_KEY), "every edge"),
            ("https.pem", PUBLIC, of_https(CERTIFICATE), "every edge, for devices"),
            ("https.key", SECRET, of_https(KEY), "every edge, for devices"),
            ("https-ca.pem", PUBLIC, of_https(CA), "devices and applications, to trust the edges"),
        ];
        let file = |(name, mode, content, used_by)| File { name, mode, content, used_by };
        Ok(Files(files.into_iter().map(file).collect()))
    }

    /// Returns the files to write into a directory.
    pub(crate) fn at(&self, dir: &Path) -> Vec<NewFile> {
        let file = |file: &File| NewFile {
            path: dir.join(file.name),
            mode: file.mode,
            content: file.content.clone(),
        };
        self.0.iter().map(file).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_net::tls::{ClientFiles, KeyFiles, server};
    use std::{fs, os::unix::fs::PermissionsExt};

    #[test]
    fn generated_certificates_match_and_a_second_run_does_not_replace_them() {
        let dir = tempfile::tempdir().unwrap();
        let arguments =
            Arguments { folder: dir.path().join("certs"), hosts: vec!["nscl.example.com".to_owned()] };
        run(&arguments).unwrap();
        let at = |name: &str| arguments.folder.join(name);
        for role in ["node", "edge", "https"] {
            let certificate = at(&format!("{role}.pem"));
            let key = at(&format!("{role}.key"));
            assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, SECRET, "{role}");
            let roots = at(if role == "https" { "https-ca.pem" } else { "cluster-ca.pem" });
            let clients = ClientFiles { roots, revoked: None };
            server(&KeyFiles { certificate, key }, Some(&clients)).unwrap();
        }
        assert_eq!(fs::read_to_string(at("kek")).unwrap().len(), 64);

        let before = fs::read(at("node.key")).unwrap();
        assert!(matches!(run(&arguments), Err(CertsError::Files(NewFilesError::Exists(_)))));
        assert_eq!(fs::read(at("node.key")).unwrap(), before);
        let wrong = Arguments { folder: dir.path().join("none"), hosts: vec!["ä b".to_owned()] };
        assert!(matches!(run(&wrong), Err(CertsError::Host(_))));
        assert!(!wrong.folder.exists());
    }
}
