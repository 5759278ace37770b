//! The guard matrix: checks every guard on every listener, with every method of writing, reading or subscribing
//! (README.md).

mod columns;
mod matrix;
mod wait;

mod client;
mod site;

mod rows;

use futures_util::future::{FutureExt, LocalBoxFuture};
use futures_util::{StreamExt, stream};

use crate::columns::{Role, columns};
use crate::matrix::Matrix;

/// Maximum number of groups that run concurrently. With more, the processes starve each other on a busy machine.
const GROUPS_MAX: usize = 2;

#[test]
fn every_listener_has_a_column() {
    for role in [Role::Edge, Role::Gateway] {
        let is_listener = |setting: &&String| {
            let name = setting.rsplit('.').next().unwrap_or_default();
            name.starts_with("listen") || name == "admin"
        };
        let mut listeners: Vec<String> =
            site::settings_of(role).iter().filter(is_listener).cloned().collect();
        listeners.sort();
        let mut covered: Vec<&str> =
            columns().filter(|column| column.role == role).map(|column| column.listener).collect();
        covered.sort_unstable();
        covered.dedup();
        assert_eq!(listeners, covered, "{role:?}: list the access methods of each listener in columns.rs");
    }
}

#[tokio::test]
async fn every_guard_holds_on_every_listener() {
    let matrix = Matrix::default();
    let groups: [(&str, LocalBoxFuture<'_, ()>); 8] = [
        ("credentials", rows::credentials(&matrix).boxed_local()),
        ("registry", rows::registry(&matrix).boxed_local()),
        ("outages", rows::outages(&matrix).boxed_local()),
        ("rates", rows::rates(&matrix).boxed_local()),
        ("limits", rows::limits(&matrix).boxed_local()),
        ("pools", rows::pools(&matrix).boxed_local()),
        ("privacy", rows::privacy(&matrix).boxed_local()),
        ("values", rows::values(&matrix).boxed_local()),
    ];
    let selection = std::env::var("BANYAN_GUARDS").ok();
    for name in selection.iter().flat_map(|selection| selection.split(',')) {
        assert!(groups.iter().any(|(group, _)| *group == name), "BANYAN_GUARDS: there is no group {name}");
    }
    let is_selected = |name| selection.as_ref().is_none_or(|all| all.split(',').any(|one| one == name));
    let selected = groups.into_iter().filter(|(name, _)| is_selected(*name));
    stream::iter(selected).for_each_concurrent(GROUPS_MAX, |(_, group)| group).await;
    println!("{matrix}");
    let failures = matrix.failures();
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
}
