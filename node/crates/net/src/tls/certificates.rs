//! Metrics for a program's certificates: the time of expiry, and whether the files can be used. The files are read for
//! each scrape.

use super::{ClientFiles, KeyFiles, TlsError, certificate, certificates, server};
use banyan_metrics::{Page, by};
use std::{error::Error, fmt};

/// The files with a program's own certificates, each with the name of its settings table.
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
                tracing::warn!(settings, error, "the files of a certificate cannot be used");
            });
            (*settings, expiry.ok())
        });
        let expiries: Vec<(&str, Option<i64>)> = expiries.collect();
        page.gauges(
            "certificate_usable",
            "0: the files of the certificate cannot be used; what was read before is, as long as the program runs.",
            by("settings", expiries.iter().map(|(settings, expiry)| (*settings, u64::from(expiry.is_some())))),
        )?;
        page.gauges(
            "certificate_expiry_time_seconds",
            "When the certificate, or one of its chain, expires, since 1970.",
            by("settings", expiries.iter().filter_map(|(settings, expiry)| Some((*settings, (*expiry)?)))),
        )
    }
}

/// Returns the time when the first certificate of a chain expires, in seconds since 1970.
fn expires(keys: &KeyFiles, clients: Option<&ClientFiles>) -> Result<i64, TlsError> {
    // Check the files as a listener would.
    server(keys, clients)?;
    let file = &keys.certificate;
    let unreadable = |source| TlsError::Unreadable { file: file.clone(), source };
    let chain = certificates(file)?;
    let times = chain.iter().map(certificate::expires).collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    times.into_iter().min().ok_or_else(|| TlsError::NoCertificate { file: file.clone() })
}
