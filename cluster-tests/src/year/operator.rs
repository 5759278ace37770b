//! The calendar of incidents and maintenance, and the alerts that each of them must trigger.
//!
//! The nodes and edges restart early and at the very end, so that no restart hides a memory leak from the comparison.

use std::collections::BTreeSet;

use super::DAYS_MIN;
use super::alerts::Monitor;
use super::credentials::{self, Credential};
use super::site::Site;
use crate::fault::Signal;
use crate::reference::{Client, LinkState};

/// The remaining lifetimes at which a credential's alert must fire, and at which the operator renews the credential.
const WARNING_DAYS: u32 = 7;
const RENEWAL_DAYS: u32 = 5;

pub(super) struct Operator {
    monitor: Monitor,
    /// The day on which each credential expires.
    expiries: [(Credential, u32); 3],
    /// The alerts of the current incident.
    incident: &'static [&'static str],
    /// A client whose token is meant to expire.
    visitor: Option<Client>,
}

impl Operator {
    pub(super) fn new(site: &Site) -> Operator {
        credentials::create_export_token(site);
        let expiries =
            Credential::ALL.map(|credential| (credential, credential.lifetime_days(&site.options)));
        Operator { monitor: Monitor::default(), expiries, incident: &[], visitor: None }
    }

    /// Checks that the alerts of the incident and of the expiring credentials fire, and no others.
    pub(super) async fn check_alerts(&mut self, site: &Site) -> Result<(), String> {
        let expiring = self.expiries.iter().filter(|(_, expiry)| site.day + WARNING_DAYS >= *expiry);
        let mut expected: BTreeSet<&str> = expiring.map(|(credential, _)| credential.alert()).collect();
        expected.extend(self.incident);
        self.monitor.expect(site, &expected).await
    }

    /// Does the evening's work. Returns true if the edges have restarted.
    pub(super) async fn maintain(&mut self, site: &mut Site) -> Result<bool, String> {
        for (credential, expiry) in &mut self.expiries {
            if site.day + RENEWAL_DAYS >= *expiry {
                println!("day {}: renewing {credential:?} after {}", site.day, credential.alert());
                credential.renew(site).await;
                *expiry = site.day + credential.lifetime_days(&site.options);
            }
        }
        if site.options.is_audited(site.day) {
            self.replace_visitor(site).await;
        }
        self.advance_incidents(site).await;
        let signal = match site.day {
            day if day == site.options.days / 5 => Signal::Terminate,
            day if day == site.options.days - 1 => Signal::Kill,
            _ => return Ok(false),
        };
        self.restart_all(site, signal).await?;
        Ok(true)
    }

    async fn replace_visitor(&mut self, site: &Site) {
        let token = site.installation.ctl("token create --for /m2m --expires 12h");
        let visitor = Client::with_token(&site.installation.edges[0], token.trim());
        visitor.get("/m2m").await.expect(200);
        if let Some(expired) = self.visitor.replace(visitor) {
            // The first edge has cached the token for a minute of real time.
            expired.at(&site.installation.edges[1]).get("/m2m").await.expect(401);
        }
    }

    /// Starts or ends an incident, during which all clients must still succeed.
    async fn advance_incidents(&mut self, site: &mut Site) {
        match site.day.saturating_sub((site.options.days - DAYS_MIN) / 8) {
            2 => {
                site.disks[0].fill_until(2_000 << 20);
                self.incident = &["BanyanDiskFills"];
            }
            3 => {
                site.disks[0].free_space();
                self.incident = &[];
            }
            5 => {
                site.installation.link.set(LinkState::Cut).await;
                site.is_gateway_cut_off = true;
                // Without the NSCL, nobody confirms the jumps of the gateway's clock.
                self.incident = &["BanyanGatewayNotRegistered", "BanyanClockIgnored"];
            }
            7 => {
                site.installation.link.set(LinkState::Open).await;
                site.is_gateway_cut_off = false;
                self.incident = &[];
            }
            _ => {}
        }
    }

    /// Restarts one process after another, the nodes with a new key-encryption key.
    async fn restart_all(&mut self, site: &mut Site, signal: Signal) -> Result<(), String> {
        println!("day {}: restarting every process after {signal:?}", site.day);
        credentials::rotate_kek(&site.installation);
        self.incident = &["BanyanNodeDown"];
        for node in 0..site.installation.nodes.len() {
            site.installation.nodes[node].stop(signal).await;
            self.check_alerts(site).await?;
            site.installation.nodes[node].start().await;
        }
        self.incident = &["BanyanEdgeDown"];
        for edge in 0..site.installation.edges.len() {
            site.installation.edges[edge].stop(signal).await;
            self.check_alerts(site).await?;
            site.installation.edges[edge].start().await;
        }
        self.incident = &[];
        site.installation.gateway.restart(signal).await;
        self.check_alerts(site).await
    }
}
