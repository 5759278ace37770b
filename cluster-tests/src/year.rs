//! Ages the reference installation through simulated days (docs/year.md).
//!
//! A day starts when all wall clocks jump ahead together. The fleet then reports, the consumers receive the day's values,
//! and the operator responds to the alerts. No report is retried, and any failed request panics, which prints the logs.

mod alerts;
mod archive;
mod census;
mod consumers;
mod credentials;
mod device;
mod fleet;
mod ledger;
mod levels;
mod operator;
mod site;

use std::time::Instant;

use consumers::Consumers;
use fleet::Fleet;
use ledger::Ledger;
use levels::Levels;
use operator::Operator;
use site::Site;

/// The shortest run in which sessions, unused topics and tombstones reach their steady state before the comparison.
const DAYS_MIN: u32 = 60;
const DAY_S: u32 = 86_400;
/// After a jump, an idle session of the reply table expires exactly this much later, and a longer jump postpones the
/// expiry again (decision 3).
const SESSION_IDLE_S: u32 = 16 * 60;

/// The size of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// Number of simulated days. Retention and the lifetimes of credentials are proportional to it.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(i64::from(DAYS_MIN)..=2_000))]
    pub days: u32,
    /// Number of devices.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(20..=20_000))]
    pub devices: u32,
    /// A deliberate bug for the nodes, such as mqtt-leaks-sessions. Only debug binaries contain such bugs.
    #[arg(long)]
    pub planted: Option<String>,
}

impl Options {
    fn retention_days(&self) -> u32 {
        self.days * 3 / 40
    }

    /// Returns true if all readings are compared and all keys are counted on this day. Key counts are comparable only on
    /// the same day of the fleet's cycle.
    fn is_audited(&self, day: u32) -> bool {
        day.is_multiple_of(self.days.div_ceil(200) * device::CYCLE) || day == self.days
    }
}

/// Runs the days, and prints the progress and the figures.
///
/// # Errors
/// A description of the check that failed, or of the missing prerequisite.
pub async fn run(options: Options) -> Result<(), String> {
    banyan_program::open_files::raise();
    let start = Instant::now();
    let mut site = Site::start(options).await?;
    let mut year = Year {
        operator: Operator::new(&site),
        consumers: Consumers::new(&site).await,
        fleet: Fleet::new(&site).await,
        ledger: Ledger::default(),
        levels: Levels::default(),
    };
    while site.day < site.options.days {
        site.start_next_day().await;
        let day = site.day;
        Box::pin(year.pass_day(&mut site)).await.map_err(|why| format!("day {day}: {why}"))?;
        if site.options.is_audited(day) {
            println!("day {day}: {} values acknowledged after {:.0?}", year.ledger.total, start.elapsed());
        }
    }
    year.levels.report(site.day)?;
    site.installation.ctl("verify archive");
    Ok(())
}

struct Year {
    operator: Operator,
    consumers: Consumers,
    fleet: Fleet,
    ledger: Ledger,
    levels: Levels,
}

impl Year {
    async fn pass_day(&mut self, site: &mut Site) -> Result<(), String> {
        let Year { operator, consumers, fleet, ledger, levels } = self;
        let values = fleet.report(site, ledger).await;
        consumers.check(site, &values).await?;
        ledger.record(values);
        operator.check_alerts(site).await?;
        levels.sample_processes(site).await?;
        if site.options.is_audited(site.day) {
            site.advance_clocks(SESSION_IDLE_S).await;
            ledger.audit(site).await?;
            fleet.audit(site).await;
            levels.sample_keys(site.day, census::count_keys(site), fleet);
        }
        if operator.maintain(site).await? {
            fleet.disconnect();
            consumers.reconnect(site).await;
        }
        Ok(())
    }
}

/// Shortens a list with one violation per line.
fn summary(violations: &str) -> String {
    let first: Vec<&str> = violations.lines().take(5).collect();
    format!("{} ({} in all)", first.join("; "), violations.lines().count())
}
