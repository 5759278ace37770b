//! Metrics for a process's certificates: their expiration time, and whether the files are usable. The files are read on
//! each scrape.

use super::{ClientFiles, KeyFiles, TlsError, certificate, certificates, server};
use banyan_metrics::{Page, by};
use std::{error::Error, fmt};

/// A process's own certificate files, each with the name of its settings table.
#[derive(Clone, Default, Debug)]
pub struct Certificates(Vec<(&'static str, KeyFiles, Option<ClientFiles>)>);

impl Certificates {
    /// Adds files; `clients` are the client roots that a listener reads with them.
    pub fn add(&mut self, settings: &'static str, keys: KeyFiles, clients: Option<ClientFiles>) {
        self.0.push((settings, keys, clients));
    }

    /// Writes the metrics, if there are any files.
    ///
    /// # Errors
    /// Writing to the page failed.
    pub fn tell(&self, page: &mut Page<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        let expiries = self.0.iter().map(|(settings, keys, clients)| {
            let expiry = expires(keys, clients.as_ref()).inspect_err(|failure| {
                let error = failure as &dyn Error;
                tracing::warn!(settings, error, "failed to load certificate files");
            });
            (*settings, expiry.ok())
        });
        let expiries: Vec<(&str, Option<i64>)> = expiries.collect();
        page.gauges(
            "certificate_usable",
            "Whether the certificate files are usable. If 0, the last valid files stay in use until a restart.",
            by("settings", expiries.iter().map(|(settings, expiry)| (*settings, u64::from(expiry.is_some())))),
        )?;
        page.gauges(
            "certificate_expiry_time_seconds",
            "Earliest expiration time in the certificate chain, in seconds since the Unix epoch.",
            by("settings", expiries.iter().filter_map(|(settings, expiry)| Some((*settings, (*expiry)?)))),
        )
    }
}

/// Returns the earliest expiration time in a certificate chain, in seconds since the Unix epoch.
fn expires(keys: &KeyFiles, clients: Option<&ClientFiles>) -> Result<i64, TlsError> {
    // Check the files as a listener would.
    server(keys, clients)?;
    let file = &keys.certificate;
    let unreadable = |source| TlsError::Unreadable { file: file.clone(), source };
    let chain = certificates(file)?;
    let times = chain.iter().map(certificate::expires).collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    times.into_iter().min().ok_or_else(|| TlsError::NoCertificate { file: file.clone() })
}
