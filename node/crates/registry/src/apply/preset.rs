//! Creates, changes and deletes presets.

use super::{Applied, Context, rejection, result};
use crate::{presets, records, secret_values};
use banyan_model::TreeView;
use banyan_proto::v1::{self, RegistryStatus};

impl<V: TreeView> Context<'_, V> {
    pub(super) fn put_preset(&mut self, mut preset: v1::Preset) -> Applied<V> {
        if let Err(why) = presets::check(&preset) {
            return Ok(rejection(why));
        }
        let stored: v1::Preset =
            records::get(self.tree.view(), &records::preset_key(&preset.name))?.unwrap_or_default();
        if let Err(why) = secret_values::keep_unchanged(&mut preset.values, &stored.values) {
            return Ok(rejection(why));
        }
        preset.values.sort_by(|one, other| one.key.cmp(&other.key));
        self.replace_preset(&preset.name.clone(), Some(preset))
    }

    pub(super) fn edit_preset(&mut self, name: &str, edit: v1::EditPreset) -> Applied<V> {
        match records::get(self.tree.view(), &records::preset_key(name))? {
            Some(preset) => match presets::edited(preset, edit) {
                Ok(preset) => self.put_preset(preset),
                Err(why) => Ok(rejection(why)),
            },
            None => Ok(result(RegistryStatus::NotFound)),
        }
    }

    pub(super) fn replace_preset(&mut self, name: &str, new: Option<v1::Preset>) -> Applied<V> {
        let all = records::presets(self.tree.view(), 0)?;
        let status = match (all.presets.iter().find(|known| known.name == name), &new) {
            (None, None) => return Ok(result(RegistryStatus::NotFound)),
            (Some(known), Some(new)) if known == new => return Ok(result(RegistryStatus::Unchanged)),
            (None, _) if all.presets.len() >= presets::PRESETS_MAX => {
                return Ok(rejection(format!(
                    "there are already {} presets; delete one",
                    presets::PRESETS_MAX
                )));
            }
            (None, _) => RegistryStatus::Created,
            (Some(_), _) => RegistryStatus::Changed,
        };
        match new {
            Some(preset) => self.tree.put(records::preset_key(name), records::encode(&preset)),
            None => self.tree.delete(records::preset_key(name)),
        }
        let version = v1::Presets { version: self.now().max(all.version + 1), ..Default::default() };
        self.tree.put(records::presets_version_key(), records::encode(&version));
        Ok(result(status))
    }
}
