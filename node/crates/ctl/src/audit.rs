//! `banyan ctl audit`: who has changed what, and when.

use crate::{
    CtlError, NodeArguments,
    output::Output,
    registry::{self, failed},
};
use banyan_client::{Actor, registry::AuditFilter};
use banyan_model::Timestamp;
use banyan_program::{clock, output::note};
use banyan_proto::v1::AuditRecord;
use banyan_registry::{show, times};
use clap::Args;
use serde_json::{Value, json};
use std::env;

#[derive(Args, Debug)]
pub(crate) struct Audit {
    /// Only changes from this time on: a duration such as 1d, a date or a time
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Only changes before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<i64>,
    /// Only changes to this device
    #[arg(long, value_name = "NAME")]
    device: Option<String>,
    /// Only changes by this user or token label
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Number of changes to show, the newest first
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    node: NodeArguments,
}

pub(crate) fn time(text: &str) -> Result<i64, String> {
    times::point_ms(text, Timestamp(clock::now_ms()))
}

/// Returns who runs this command. All operators share a node's certificate, so the name comes from the environment.
pub(crate) fn actor() -> Actor {
    let name = ["BANYAN_ACTOR", "SUDO_USER", "USER", "LOGNAME"]
        .into_iter()
        .filter_map(|name| env::var(name).ok())
        .find(|name| !name.is_empty());
    Actor::operator(name.unwrap_or_else(|| "unknown".to_owned()), "banyan ctl")
}

pub(crate) async fn run(
    Audit { since, until, device, actor, limit, node }: Audit,
    output: Output,
) -> Result<(), CtlError> {
    let (_, registry) = registry::open(&node).await?;
    let filter = AuditFilter {
        since_ms: since.unwrap_or(0),
        until_ms: until.unwrap_or(i64::MAX),
        device: device.unwrap_or_default(),
        actor: actor.unwrap_or_default(),
        limit,
        ..AuditFilter::default()
    };
    let (records, next) = registry.audit(filter).await.map_err(failed)?;
    let next = next.and_then(show::time);
    if let Some(next) = next.as_ref().filter(|_| output != Output::Json) {
        note(format_args!("there may be older changes; raise --limit, or continue with --until {next}"));
    }
    let row = |record: &AuditRecord| {
        let actor = record.actor.clone().unwrap_or_default();
        let at = show::time(record.at_ms).unwrap_or_default();
        let result = show::audit_result(record).to_owned();
        vec![
            at,
            actor.name,
            actor.source,
            record.action.clone(),
            show::audit_target(record),
            result,
            record.detail.clone(),
        ]
    };
    let document: Value = records.iter().map(show::audit_record).collect();
    let header = ["TIME", "ACTOR", "SOURCE", "ACTION", "TARGET", "RESULT", "DETAIL"];
    output.print_rows(
        json!({ "records": document, "next": next }),
        &header,
        records.iter().map(row).collect(),
    )
}
