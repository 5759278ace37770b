//! GET of devices, presets and the audit log.

use super::{DevicesApi, Outcome, bad, json, query::Query, with_type};
use crate::cluster::now;
use banyan_client::registry::{AuditFilter, RegistryError, Search};
use banyan_registry::{show, times};
use http::{HeaderMap, HeaderValue, header};
use serde_json::{Value, json};

const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 1_000;

impl DevicesApi {
    pub(super) async fn list(&self, mut query: Query, headers: &HeaderMap) -> Outcome {
        let mut search = Search::new(query.all("where"));
        search.inactive_ms = query.one("inactive", times::duration_ms)?;
        let keys = query.all("count-by");
        let after = query.text("after")?;
        let limit = limit(&mut query)?;
        query.finish()?;
        if !keys.is_empty() {
            let list = self.registry.count(&search, after.as_deref(), &keys).await?;
            return Ok(json(
                &json!({ "counts": show::counts(&list.counts), "incomplete": list.is_incomplete }),
            ));
        }
        let list = self.registry.list(&search, after.as_deref(), limit as usize).await?;
        let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
        let mut response = if accept.contains("text/csv") {
            with_type("text/csv; charset=utf-8", show::csv(&list.devices))
        } else {
            let devices: Value = list.devices.iter().map(show::device).collect();
            json(&json!({ "devices": devices, "next": list.next, "incomplete": list.is_incomplete }))
        };
        if let Some(next) = list.next.and_then(|next| HeaderValue::try_from(next).ok()) {
            response.headers_mut().insert("x-next", next);
        }
        Ok(response)
    }

    pub(super) async fn device(&self, name: &str, query: Query) -> Outcome {
        query.finish()?;
        let device =
            self.registry.device(name).await?.ok_or(RegistryError::NotFound(format!("device {name}")))?;
        Ok(json(&show::details(&device, &self.scl, now().0)))
    }

    pub(super) async fn presets(&self, query: Query) -> Outcome {
        query.finish()?;
        let presets: Value = self.registry.presets(0).await?.presets.iter().map(show::preset).collect();
        Ok(json(&json!({ "presets": presets })))
    }

    pub(super) async fn preset(&self, name: &str, query: Query) -> Outcome {
        query.finish()?;
        let (preset, status) = self.registry.preset_status(name).await?;
        Ok(json(&show::preset_status(&preset, &status.counts, &status.devices)))
    }

    pub(super) async fn audit(&self, mut query: Query) -> Outcome {
        let time = |text: &str| times::point_ms(text, now());
        let filter = AuditFilter {
            since_ms: query.one("since", time)?.unwrap_or(0),
            until_ms: query.one("until", time)?.unwrap_or(i64::MAX),
            device: query.text("device")?.unwrap_or_default(),
            actor: query.text("actor")?.unwrap_or_default(),
            limit: limit(&mut query)?,
            ..AuditFilter::default()
        };
        query.finish()?;
        let (records, next) = self.registry.audit(filter).await?;
        let records: Value = records.iter().map(show::audit_record).collect();
        Ok(json(&json!({ "records": records, "next": next.and_then(show::time) })))
    }
}

fn limit(query: &mut Query) -> Result<u32, super::Failure> {
    match query.one("limit", str::parse::<u32>)?.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        _ => Err(bad(format!("limit: must be from 1 to {LIMIT_MAX}"))),
    }
}
