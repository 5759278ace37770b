//! Requests with a selector: presets, and changes to all matching devices. Each can be previewed with `dry-run`.

use super::{
    DevicesApi, Failure, Outcome, bad,
    changes::{edit_of, parse, response, value},
    json,
    query::Query,
};
use banyan_client::{
    internal::{WideChange, change_all, check_selector, edit_preset, find_preset, preview},
    registry::{RegistryError, Search},
};
use banyan_proto::v1;
use banyan_registry::{Protocol, presets, secret_values};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Preset {
    #[serde(rename = "where")]
    conditions: Vec<String>,
    percent: Option<u32>,
    values: BTreeMap<String, Box<RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PresetEdit {
    #[serde(rename = "where")]
    conditions: Option<Vec<String>>,
    percent: Option<u32>,
    values: BTreeMap<String, Option<Box<RawValue>>>,
}

/// The parameters that all these requests have.
struct Caution {
    is_dry_run: bool,
    is_forced: bool,
}

impl Caution {
    fn of(mut query: Query) -> Result<Caution, Failure> {
        let caution = Caution { is_dry_run: query.flag("dry-run")?, is_forced: query.flag("force")? };
        query.finish().map(|()| caution)
    }
}

impl DevicesApi {
    pub(super) async fn put_preset(&self, name: &str, body: &[u8], query: Query) -> Outcome {
        let caution = Caution::of(query)?;
        let Preset { conditions, percent, values } = parse(body)?;
        let values = values.into_iter().map(|(key, json)| value(key, &json)).collect::<Result<_, _>>()?;
        let preset =
            v1::Preset { name: name.to_owned(), conditions, percent: percent.unwrap_or(100), values };
        let stored = find_preset(&self.registry, name).await?;
        match self.review_preset(&preset, stored.as_ref(), caution).await? {
            Some(preview) => Ok(json(&preview)),
            None => {
                let warnings = secret_values::warnings(&preset);
                Ok(response(name, &self.registry.put_preset(preset).await?, None, warnings))
            }
        }
    }

    pub(super) async fn edit_preset(&self, name: &str, body: &[u8], query: Query) -> Outcome {
        let caution = Caution::of(query)?;
        let PresetEdit { conditions, percent, values } = parse(body)?;
        let has_conditions = conditions.is_some();
        let edit = v1::EditPreset {
            has_conditions,
            conditions: conditions.unwrap_or_default(),
            percent,
            values: Some(edit_of(values)?),
        };
        let stored = find_preset(&self.registry, name)
            .await?
            .ok_or(RegistryError::NotFound(format!("preset {name}")))?;
        let preset = presets::edited(stored.clone(), edit.clone()).map_err(bad)?;
        match self.review_preset(&preset, Some(&stored), caution).await? {
            Some(preview) => Ok(json(&preview)),
            None => Ok(response(
                name,
                &edit_preset(&self.registry, name, edit).await?,
                None,
                secret_values::warnings(&preset),
            )),
        }
    }

    pub(super) async fn change_all(&self, change: WideChange, mut query: Query) -> Outcome {
        let conditions = query.all("where");
        let caution = Caution::of(query)?;
        if conditions.is_empty() {
            return Err(bad("where: missing; to select all devices, send where=name%3D*"));
        }
        change.check()?;
        if let Some(preview) = self.review(&conditions, caution, |_| true).await? {
            return Ok(json(&preview));
        }
        let result = change_all(&self.registry, &conditions, change).await?;
        let mut response = json(&result.to_json());
        if result.rejected > 0 {
            *response.status_mut() = http::StatusCode::UNPROCESSABLE_ENTITY;
        }
        Ok(response)
    }

    async fn review_preset(
        &self,
        preset: &v1::Preset,
        stored: Option<&v1::Preset>,
        mut caution: Caution,
    ) -> Result<Option<Value>, Failure> {
        presets::check(preset).map_err(bad)?;
        caution.is_forced |= stored.is_some_and(|stored| stored.conditions == preset.conditions);
        let mut preview = self
            .review(&preset.conditions, caution, |protocol| presets::has_values_for(preset, protocol))
            .await?;
        if let Some(preview) = &mut preview {
            preview["name"] = json!(preset.name);
            preview["changed"] = json!(false);
            if let Some(warnings) = preview["warnings"].as_array_mut() {
                warnings.extend(secret_values::warnings(preset).into_iter().map(Value::from));
            }
        }
        Ok(preview)
    }

    /// Checks a selector. For a dry run, returns the response.
    async fn review(
        &self,
        conditions: &[String],
        caution: Caution,
        applies_to: impl Fn(Protocol) -> bool,
    ) -> Result<Option<Value>, Failure> {
        let warnings = if caution.is_forced {
            Vec::new()
        } else {
            check_selector(&self.registry, conditions, "add the parameter force").await?
        };
        if !caution.is_dry_run {
            return Ok(None);
        }
        Ok(Some(
            preview(&self.registry, &Search::new(conditions.to_vec()), applies_to).await?.to_json(&warnings),
        ))
    }
}
