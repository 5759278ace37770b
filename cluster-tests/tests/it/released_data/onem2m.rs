//! Reads a release's data over oneM2M: each resource has its id, and the ids that it references resolve.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use banyan_model::{
    Path,
    onem2m::id::resource_id,
    tables::{Category, TYPES},
};
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::onem2m::Application;
use serde_json::Value as Json;

use super::{EDGE, Scl, kept, tar};
use crate::onem2m::transcript;

/// Types that oneM2M does not have. In oneM2M, parameters are part of their management object.
const ONLY_ETSI: [&str; 3] = ["m2mPoc", "communicationChannel", "parameters"];

pub(super) async fn check(text: &str) {
    let mut administrator = Application::new(EDGE, "CAdmin");
    // The cluster enables the feature shortly after startup.
    while administrator.retrieve("cse-in?fu=1").await.expect("a response").status == 503 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut read = async |address: &str| administrator.retrieve(address).await.expect("a response");
    let mut types = BTreeSet::new();
    for line in text.lines() {
        let (address, document) = line.split_once(' ').expect("a path and a document");
        let Some(path) = address.strip_prefix("/m2m/").and_then(Path::parse) else { continue };
        let name = document
            .split("<m2m:")
            .nth(1)
            .and_then(|rest| rest.split([' ', '>', '/']).next())
            .expect("an element");
        let id = resource_id(&path);
        let response = read(&id).await;
        let category = TYPES.iter().find(|of| of.name == name).map(|of| of.category);
        let is_hidden = ONLY_ETSI.contains(&name)
            || matches!(category, Some(Category::Collection | Category::MgmtParameters));
        if is_hidden && name != "contentInstances" {
            assert_eq!(response.code, 4004, "{address}: {}", response.text);
            continue;
        }
        assert_eq!(response.code, 2000, "{address}: {}", response.text);
        let content = response.content();
        let (of, resource) =
            content.as_object().and_then(|members| members.iter().next()).expect("one member");
        assert!(resource["ri"] == id || name == "contentInstances", "{address}: {content}");
        for link in [&resource["pi"]].into_iter().chain(resource["acpi"].as_array().into_iter().flatten()) {
            let link = link.as_str().expect("an id");
            assert_eq!(read(link).await.code, 2000, "{link} of {id}");
        }
        types.insert(of.clone());
    }
    assert!(types.len() > 20, "{types:?}");

    let texts =
        |list: &Json| -> BTreeSet<String> { serde_json::from_value(list.clone()).expect("a list of texts") };
    let addresses = texts(&read("cse-in?fu=1").await.expect(2000)["m2m:uril"]);
    assert!(addresses.len() > 20, "{addresses:?}");
    for address in &addresses {
        assert_eq!(read(&address.replace(' ', "%20")).await.code, 2000, "{address}");
    }
    let ids = texts(&read("cse-in?fu=1&drt=2").await.expect(2000)["m2m:uril"]);
    let mut nested = BTreeSet::new();
    collect_ids(&read("cse-in?rcn=8").await.expect(2000)["m2m:cb"], &mut nested);
    assert_eq!(nested, ids);
}

/// Collects the ids of all descendants of a resource.
fn collect_ids(shown: &Json, ids: &mut BTreeSet<String>) {
    let members = shown.as_object().into_iter().flatten().filter(|(name, _)| name.starts_with("m2m:"));
    for child in members.flat_map(|(_, children)| children.as_array().into_iter().flatten()) {
        ids.extend(child["ri"].as_str().map(str::to_owned));
        collect_ids(child, ids);
    }
}

/// Archives the resources that release 0.3.0 stores for the requests of oneM2M clients.
pub(super) async fn keep_resources(programs: &Binaries) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    play(programs, dir.path(), "", "written-by-0.3.0.txt").await;
    tar(&["--sort=name", "--owner=0", "--group=0", "-czf"], &resources(), dir.path(), &["data"]);
}

/// Opens those resources, first as during an upgrade and then with all features.
pub(super) async fn check_resources() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    tar(&["-xzf"], &resources(), dir.path(), &[]);
    play(binaries::build(), dir.path(), "[placement]\nfeatures_after_ms = 0\n", "before-the-feature.txt")
        .await;
    play(binaries::build(), dir.path(), "[placement]\nfeatures_after_ms = 1\n", "with-the-feature.txt").await;
}

fn resources() -> PathBuf {
    kept().join("onem2m/0.3.0.tar.gz")
}

async fn play(programs: &Binaries, dir: &std::path::Path, node_settings: &str, transcript: &str) {
    let scl = Scl::start_with(programs, dir, [node_settings, "[onem2m]\nenabled = true\n"]).await;
    let file = kept().join("onem2m").join(transcript);
    transcript::play(&file, &[EDGE.to_owned()]).await.unwrap_or_else(|fault| panic!("{fault}"));
    scl.stop();
}
