//! The guard matrix: checks every guard on every listener, with every method of writing, reading or subscribing
//! (cluster-tests/tests/it/guards/README.md).

mod columns;
mod matrix;
mod wait;

mod client;
mod site;

mod issuers;
mod memory;
mod rows;

use std::time::Duration;

use self::columns::{Role, columns};
use self::matrix::Matrix;
use crate::support::early;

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

#[test]
#[ignore = "gate"]
fn credentials_on_every_listener() {
    check(rows::credentials);
}

#[test]
#[ignore = "gate"]
fn registry_on_every_listener() {
    check(rows::registry);
}

#[test]
#[ignore = "extended: backup"]
fn restores_on_every_listener() {
    check(rows::restores);
}

#[test]
#[ignore = "gate"]
fn logins_on_every_listener() {
    check(rows::logins);
}

#[test]
#[ignore = "gate"]
fn outages_on_every_listener() {
    check(rows::outages);
}

#[test]
#[ignore = "gate"]
fn rates_on_every_listener() {
    check(rows::rates);
}

#[test]
#[ignore = "gate"]
fn limits_on_every_listener() {
    check(rows::limits);
}

#[test]
#[ignore = "gate"]
fn pools_on_every_listener() {
    check(rows::pools);
}

#[test]
#[ignore = "gate"]
fn shares_on_every_listener() {
    check(rows::shares);
}

#[test]
#[ignore = "gate"]
fn privacy_on_every_listener() {
    check(rows::privacy);
}

#[test]
#[ignore = "gate"]
fn values_on_every_listener() {
    check(rows::values);
}

fn check(group: impl AsyncFnOnce(&Matrix)) {
    early(Duration::from_secs(900), || async {
        let matrix = Matrix::default();
        Box::pin(group(&matrix)).await;
        println!("{matrix}");
        let failures = matrix.failures();
        assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
    });
}
