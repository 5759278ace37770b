//! Changes to all devices that match a selector, and the checks before such a change.

use super::{Registry, RegistryError, Search, changes::describe};
use banyan_proto::v1::{self, RegistryStatus, registry_operation::Kind};
use banyan_registry::{
    Exclusion, Protocol, Selector,
    apply::is_change,
    values,
    wide::{Preview, WideResult},
};

/// Number of devices that a preview names.
const EXAMPLES_MAX: usize = 5;
/// Number of devices that are found and changed together.
const PAGE: usize = 1_000;
/// Maximum number of rejections that a result names.
const REJECTIONS_MAX: usize = 100;

/// A change that can be applied by selector.
#[derive(Clone, Debug)]
pub enum WideChange {
    /// Blocks the devices.
    Block,
    /// Unblocks the devices.
    Unblock,
    /// Sets and removes labels.
    Label(v1::EditValues),
}

/// Rejects a selector that probably has a typing error which makes it match more devices. Returns warnings about conditions that
/// have no effect.
///
/// # Errors
/// [`RegistryError::Rejected`] names the condition, and `remedy` tells how to use it anyway.
pub async fn check_selector(
    registry: &Registry,
    conditions: &[String],
    remedy: &str,
) -> Result<Vec<String>, RegistryError> {
    let selector = Selector::parse(conditions).map_err(RegistryError::Rejected)?;
    let exists = async |conditions: Vec<String>| {
        Ok::<_, RegistryError>(!registry.list(&Search::new(conditions), None, 1).await?.devices.is_empty())
    };
    let exclusions: Vec<Exclusion> =
        selector.exclusions().filter(|one| one.is_label || one.is_list).collect();
    let mut warnings = Vec::new();
    for Exclusion { condition, key, excluded, is_label, is_list } in exclusions {
        if exists(vec![excluded]).await? {
            continue;
        }
        let mistake = if is_list {
            Some("no device has this value, and a comma does not separate values; give one condition for each value".to_owned())
        } else if is_label && !exists(vec![format!("{key}=*")]).await? {
            Some(format!("no device has the key {key}, so every device meets the condition; correct the key"))
        } else {
            None
        };
        // A preset may be written before its devices are imported.
        match mistake {
            Some(why) if exists(conditions.to_vec()).await? => {
                return Err(RegistryError::Rejected(format!("{condition}: {why}, or {remedy}")));
            }
            _ => warnings.push(format!("{condition} leaves out no device")),
        }
    }
    Ok(warnings)
}

/// Returns the devices that a search finds among those whose protocols the change applies to.
///
/// # Errors
/// [`RegistryError`].
pub async fn preview(
    registry: &Registry,
    search: &Search,
    applies_to: impl Fn(Protocol) -> bool,
) -> Result<Preview, RegistryError> {
    let mut counts = registry.count(search, None, &["protocol".to_owned()]).await?.counts;
    let has_others = counts.iter().any(|count| !applies_to(Protocol::stored(&count.value)));
    counts.retain(|count| applies_to(Protocol::stored(&count.value)));
    let Some(most_frequent) = counts.first() else { return Ok(Preview::default()) };
    let mut search = search.clone();
    search.conditions.extend(has_others.then(|| format!("protocol={}", most_frequent.value)));
    let examples = registry.list(&search, None, EXAMPLES_MAX).await?.devices;
    let mut examples: Vec<_> = examples.into_iter().filter_map(|view| view.record).collect();
    examples.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Preview { matches: counts.iter().map(|count| count.count).sum(), examples })
}

impl WideChange {
    /// Checks the parts of the change that do not depend on a device.
    ///
    /// # Errors
    /// A label is invalid.
    pub fn check(&self) -> Result<(), RegistryError> {
        let WideChange::Label(edit) = self else { return Ok(()) };
        edit.set
            .iter()
            .try_for_each(|label| values::label(label.clone()).map(drop))
            .map_err(RegistryError::Rejected)
    }
}

/// Applies a change to the devices that match, as one change in the audit log.
///
/// # Errors
/// [`RegistryError`]; some devices may have changed, and the change can be repeated.
pub async fn change_all(
    registry: &Registry,
    conditions: &[String],
    change: WideChange,
) -> Result<WideResult, RegistryError> {
    change.check()?;
    let (action, edits, kind) = match change {
        WideChange::Block => ("device block", None, Kind::Block(v1::BlockDevice::default())),
        WideChange::Unblock => ("device unblock", None, Kind::Unblock(true)),
        WideChange::Label(edit) => ("device label", Some(describe(&edit)), Kind::Label(edit)),
    };
    let detail: Vec<String> = conditions.iter().map(|one| format!("where {one}")).chain(edits).collect();
    let template = registry.audited(action, "", detail.join(", "));
    let search = Search::new(conditions.to_vec());
    let mut result = WideResult::default();
    let mut cursor = Some(String::new());
    while let Some(after) = cursor {
        let page = registry.list(&search, Some(&after), PAGE).await?;
        let names: Vec<String> =
            page.devices.into_iter().filter_map(|view| Some(view.record?.name)).collect();
        let operation =
            |name: &String| v1::RegistryOperation { name: name.clone(), kind: Some(kind.clone()) };
        let outcomes = registry.write(names.iter().map(operation).collect(), &template).await?;
        for (name, outcome) in names.into_iter().zip(outcomes) {
            if outcome.status() == RegistryStatus::Rejected {
                result.rejected += 1;
                result
                    .rejections
                    .extend((result.rejections.len() < REJECTIONS_MAX).then_some((name, outcome.reason)));
            } else if is_change(&outcome) {
                result.changed += 1;
            } else {
                result.unchanged += 1;
            }
        }
        cursor = page.next;
    }
    Ok(result)
}
