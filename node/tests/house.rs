//! Architecture tests for the dependency rules: a crate may depend only on the crates listed in `CRATES`, a module of
//! the node only on the modules listed in `MODULES`, and a restricted third-party library may be used only in the crates
//! listed in `RESTRICTED_LIBRARIES`.
//!
//! New dependencies between crates or modules are rare: write a decision record, then change the table here.

use std::{
    collections::BTreeSet,
    fs, mem,
    path::{Path, PathBuf},
    process::Command,
};

/// The directory of each crate, with the workspace crates that it may use (`cluster-tests` may use all; no crate may
/// use it).
const CRATES: &[(&str, &str)] = &[
    ("node/crates/model", ""),
    ("node/crates/metrics", ""),
    ("node/crates/program", ""),
    ("node/crates/storage", "metrics"),
    ("proto", "model"),
    ("node/crates/trace", "model"),
    ("node/crates/codec", "model"),
    ("node/crates/influxql", "codec model"),
    // Uses only the detection of text encodings.
    ("node/crates/management", "codec"),
    ("node/crates/backup", "model proto"),
    ("node/crates/broker", "model proto"),
    ("node/crates/registry", "codec model proto"),
    ("node/crates/client", "model proto metrics program registry trace"),
    // Uses only the node ids from the model.
    ("node/crates/raft", "storage proto model"),
    ("node/crates/net", "metrics model"),
    ("node/crates/http", "net codec influxql model program"),
    ("node/crates/series", "http codec influxql model proto"),
    ("node/crates/console", "http net client management model program proto"),
    ("node/crates/ctl", "http net backup client codec management model program proto registry"),
    ("node/crates/data", "http net backup codec model program"),
    // Uses none of the edge crates.
    (
        "node/crates/member",
        "http net raft storage backup broker client codec metrics model program proto registry series trace",
    ),
    (
        "node/crates/edge-core",
        "http net console client codec management metrics model program proto registry series trace",
    ),
    // The protocol crates are independent of each other, except that LwM2M runs over CoAP.
    ("node/crates/mqtt", "edge-core http net broker client codec metrics model program proto registry"),
    ("node/crates/coap", "edge-core http net client management metrics model program proto registry"),
    ("node/crates/onem2m", "edge-core http net client codec metrics model program proto trace"),
    ("node/crates/devices", "coap edge-core http net client management metrics model program proto registry"),
    (
        "node/crates/edge",
        "mqtt coap onem2m devices edge-core http net console client codec management metrics model program trace",
    ),
    ("node", "member edge ctl data coap http net client codec metrics model program proto storage trace"),
    // No crate may have these two in its `[dependencies]`.
    ("node/crates/binding", "coap mqtt http net broker codec model"),
    ("node/crates/testkit", ""),
];

/// Restricted third-party libraries, with the directories of the crates that may use them.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("sled", &["node/crates/storage"]),
    ("raft-engine", &["node/crates/storage"]),
    ("openraft", &["node/crates/raft"]),
    ("ractor", &["node/crates/member"]),
    ("opentelemetry", &["node/crates/trace"]),
    ("opentelemetry-otlp", &["node/crates/trace"]),
    ("opentelemetry_sdk", &["node/crates/trace"]),
    ("prometheus-client", &["node/crates/metrics"]),
    ("nix", &["node/crates/coap", "node/crates/http", "node/crates/metrics"]),
    ("quick-xml", &["node/crates/codec", "node/crates/management"]),
    ("openssl", &["node/crates/coap", "node/crates/net"]),
    ("object_store", &["node/crates/backup"]),
    ("parquet", &["node/crates/data"]),
    ("indicatif", &["node/crates/ctl", "node/crates/data"]),
    ("ratatui-core", &["node/crates/ctl"]),
    ("ratatui-termion", &["node/crates/ctl"]),
    ("tokio-openssl", &["node/crates/net"]),
    ("ppp", &["node/crates/net"]),
    ("tracing-subscriber", &["node/crates/member", "node/crates/program"]),
    ("rustix", &["node/crates/program", "node/crates/storage"]),
    (
        "tokio",
        &[
            "node",
            // Only its channels (oneshot, watch), no runtime.
            "node/crates/storage",
            // Task-local storage for the current span.
            "node/crates/trace",
            "node/crates/testkit",
            // Only its signal handling.
            "node/crates/program",
            "node/crates/net",
            "node/crates/http",
            "node/crates/edge-core",
            "node/crates/mqtt",
            "node/crates/coap",
            "node/crates/onem2m",
            "node/crates/devices",
            "node/crates/member",
            "node/crates/raft",
            "node/crates/binding",
            "node/crates/client",
            "node/crates/console",
            "node/crates/edge",
            "node/crates/ctl",
            "node/crates/data",
        ],
    ),
];

/// Top-level modules of `member` and of the binary, each with the modules that it may use. All may use `config`,
/// `clock`, `task` and `telemetry`.
const MODULES: &[(&str, &[&str])] = &[
    (
        "config",
        &[
            "subtree",
            "directory",
            "security",
            "request",
            "delivery",
            "gateway",
            "rpc",
            "admin",
            "handover",
            "backup",
        ],
    ),
    ("clock", &[]),
    ("pacer", &[]),
    ("task", &[]),
    ("telemetry", &[]),
    ("write_gate", &["directory"]),
    ("subtree", &["pacer", "write_gate"]),
    ("directory", &[]),
    ("security", &["directory", "write_gate"]),
    ("request", &["subtree", "directory", "security", "write_gate"]),
    ("delivery", &["subtree", "request", "pacer"]),
    ("devices", &["subtree", "request", "delivery"]),
    ("gateway", &[]),
    ("broker", &["subtree", "request"]),
    ("backup", &["subtree", "directory", "security", "request", "write_gate"]),
    ("rpc", &["backup", "request", "directory", "delivery", "broker", "subtree"]),
    ("admin", &[]),
    ("manual", &[]),
    ("handover", &["security"]),
    ("roles", &["gateway"]),
    (
        "node",
        &[
            "subtree",
            "directory",
            "security",
            "request",
            "delivery",
            "devices",
            "rpc",
            "admin",
            "handover",
            "backup",
            "write_gate",
        ],
    ),
    // Aliases for the names of release 0.1.0 (decision 50).
    (
        "renamed",
        &["config", "subtree", "directory", "request", "delivery", "handover", "node", "gateway", "roles"],
    ),
];

/// Path prefixes that only some of the node's modules may use in their sources.
const RESTRICTED_PATHS: &[(&str, &[&str])] = &[
    ("ractor::", &["subtree"]),
    ("tonic::transport::Server", &["rpc", "node"]),
    ("clap::", &["config", "main", "manual", "node", "roles"]),
    ("tracing_subscriber::", &["telemetry"]),
    ("banyan_edge::", &["main", "roles", "config"]),
    ("banyan_ctl::", &["main", "roles"]),
    ("banyan_backup::", &["backup", "config", "directory", "node"]),
    // `telemetry` uses this path only as a log target.
    ("openraft::", &["telemetry"]),
    ("sled::", &[]),
];

/// Files that read the wall clock directly, because their library takes a `SystemTime`, or because their crate has no
/// workspace dependencies. All others use `banyan_program::clock`.
const CLOCKS: &[&str] = &[
    "node/crates/metrics/src/program.rs",
    "node/crates/net/src/plain_answer.rs",
    "node/crates/program/src/clock.rs",
    "node/crates/trace/src/step.rs",
];

/// The only file that may decide by the text of a rejection.
const REASONS: &str = "node/crates/model/src/vocabulary/reason.rs";

/// Findings of `text_inspections` that do not depend on the wording of a rejection.
const HARMLESS_INSPECTIONS: &[&str] = &[
    // Removes control characters.
    "node/crates/codec/src/interface.rs: info.contains",
    // The text is an error of serde in the same process.
    "node/crates/edge-core/src/web/devices/changes.rs: why.starts_with",
    // Copies the text into a message.
    "proto/src/convert/encode.rs: info.as_bytes",
];

const OPEN_TO_ALL: &[&str] = &["config", "renamed", "clock", "task", "telemetry"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("node has a parent directory").to_owned()
}

/// Returns the names in the `[dependencies]` of a manifest.
fn dependencies(dir: &str) -> BTreeSet<String> {
    let path = root().join(dir).join("Cargo.toml");
    let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let manifest: toml::Table = text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    match manifest.get("dependencies").and_then(toml::Value::as_table) {
        Some(table) => table.keys().cloned().collect(),
        None => BTreeSet::new(),
    }
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let mut wrong = Vec::new();
    for (dir, allowed) in CRATES {
        for name in dependencies(dir) {
            let Some(ours) = name.strip_prefix("banyan-") else { continue };
            if !allowed.split(' ').any(|name| name == ours) {
                wrong.push(format!("{dir} must not depend on {name}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_workspace_member_is_listed() {
    let mut members: Vec<String> = fs::read_dir(root().join("node/crates"))
        .expect("node/crates is there")
        .map(|e| format!("node/crates/{}", e.expect("readable").file_name().to_string_lossy()))
        .collect();
    members.extend(["node".to_owned(), "proto".to_owned()]);
    for member in members {
        assert!(CRATES.iter().any(|(folder, _)| *folder == member), "{member} is not in CRATES");
    }
}

#[test]
fn restricted_libraries_are_used_only_in_their_crates() {
    let mut wrong = Vec::new();
    for (library, rooms) in RESTRICTED_LIBRARIES {
        for (dir, _) in CRATES {
            if dependencies(dir).contains(*library) && !rooms.contains(dir) {
                wrong.push(format!("{dir} must not depend on {library}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// `cargo run` and `cargo test --workspace` share build artifacts only if each dependency has the same features in
/// both.
#[test]
fn dependencies_have_the_same_features_in_binaries_and_tests() {
    let programs = features(&["--edges", "normal"]);
    let tests = features(&["--edges", "normal,dev", "--workspace"]);
    let different: Vec<&str> = programs.difference(&tests).map(String::as_str).collect();
    assert!(
        different.is_empty(),
        "tests enable more features of these packages, so their dependents are compiled twice (`cargo tree --workspace \
         --edges features --invert <name>` shows why): {}",
        different.join("\n")
    );
}

/// Returns each package that cargo compiles for a selection, with its features.
fn features(selection: &[&str]) -> BTreeSet<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["tree", "--locked", "--offline", "--prefix", "none", "--format", "{p} {f}"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("cargo writes UTF-8");
    // An asterisk marks a package that was already listed.
    text.lines().map(|line| line.trim_end_matches(" (*)").trim_end().to_owned()).collect()
}

/// Collects all source files below a directory.
fn walk(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            walk(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// Returns every source file of `member` and of the binary: its top-level module, its path and its text.
fn sources() -> Vec<(String, PathBuf, String)> {
    ["node/src", "node/crates/member/src"].into_iter().flat_map(|src| sources_in(root().join(src))).collect()
}

fn sources_in(src: PathBuf) -> Vec<(String, PathBuf, String)> {
    let mut files = Vec::new();
    walk(&src, &mut files);
    files
        .into_iter()
        .map(|file| {
            let first =
                file.strip_prefix(&src).expect("walked below src").iter().next().expect("a file has a name");
            let room = first.to_string_lossy().trim_end_matches(".rs").to_owned();
            let text = fs::read_to_string(&file).expect("readable");
            (room, file, text)
        })
        .collect()
}

/// Returns a source text without comments and without the items that are compiled for tests only. It relies on rustfmt:
/// an item ends with the first line of its own indentation that ends in `;`, `,` or `}`.
fn production_code(text: &str) -> String {
    let mut code = String::new();
    let mut test_item = None;
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let indentation = line.len() - line.trim_start().len();
        match test_item {
            None if line.trim_start() == "#[cfg(test)]" => test_item = Some(indentation),
            None => code.extend([line, "\n"]),
            Some(start) if start == indentation && line.ends_with([';', ',', '}']) => test_item = None,
            Some(_) => {}
        }
    }
    code
}

/// Splits code into words, `::`, `==`, `!=` and single characters.
fn tokens(code: &str) -> Vec<&str> {
    let mut rest = code.trim_start();
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let is_pair = matches!(rest.get(..2), Some("::" | "==" | "!="));
        let (token, after) = rest.split_at(if is_pair { 2 } else { word.max(first.len_utf8()) });
        tokens.push(token);
        rest = after.trim_start();
    }
    tokens
}

fn is_word(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
}

/// Returns the paths that production code references. A `use` tree gives the full path of each of its names:
/// `use a::{b, c::*}` gives `a::b` and `a::c::*`.
fn paths(text: &str) -> BTreeSet<String> {
    let code = production_code(text);
    let mut paths = BTreeSet::new();
    let mut path = String::new();
    // The prefix before each open brace of a `use` tree.
    let mut prefixes: Vec<String> = Vec::new();
    for token in tokens(&code) {
        let is_complete = !path.is_empty() && !path.ends_with("::");
        let is_name = is_word(token) || token == "*" && path.ends_with("::");
        match token {
            "::" if path.is_empty() => {}
            "::" => path.push_str(token),
            "{" if path.ends_with("::") => prefixes.push(path.clone()),
            _ if is_name && !is_complete => path.push_str(token),
            _ => {
                let named = mem::take(&mut path);
                if is_complete {
                    paths.insert(named);
                }
                match token {
                    "," => path = prefixes.last().cloned().unwrap_or_default(),
                    "}" => drop(prefixes.pop()),
                    ";" => prefixes.clear(),
                    _ if is_word(token) => path.push_str(token),
                    _ => {}
                }
            }
        }
    }
    paths
}

/// Returns the paths in a file of the top-level module `room` that refer to modules which it may not use.
fn forbidden_paths(room: &str, allowed: &[&str], text: &str) -> Vec<String> {
    let is_forbidden = |path: &String| {
        let Some(path) = path.strip_prefix("crate::") else { return false };
        // The aliases for a module in `renamed` count as part of that module.
        let other = path.strip_prefix("renamed::").unwrap_or(path).split("::").next().unwrap_or_default();
        let is_open = other == room || allowed.contains(&other) || OPEN_TO_ALL.contains(&other);
        !is_open && MODULES.iter().any(|(name, _)| *name == other)
    };
    paths(text).into_iter().filter(is_forbidden).collect()
}

#[test]
fn modules_have_only_allowed_dependencies() {
    let mut wrong = Vec::new();
    for (room, file, text) in sources() {
        if matches!(room.as_str(), "main" | "lib") {
            continue;
        }
        let Some((_, allowed)) = MODULES.iter().find(|(name, _)| *name == room) else {
            wrong.push(format!("{}: module {room} is not in `ROOMS`", file.display()));
            continue;
        };
        for path in forbidden_paths(&room, allowed, &text) {
            wrong.push(format!("{}: {room} must not use {path}", file.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_forbidden_import_over_several_lines_is_found() {
    let text = "
use crate::{
    clock, request,
    rpc::{
        Channels,
        raft_peer::{self, Peer as Other},
    },
    subtree::*,
};
";
    let found = ["crate::rpc::Channels", "crate::rpc::raft_peer::Peer", "crate::rpc::raft_peer::self"];
    assert_eq!(forbidden_paths("delivery", &["request", "subtree"], text), found);
    assert_eq!(forbidden_paths("rpc", &["request"], text), ["crate::subtree::*"]);
}

#[test]
fn only_test_items_are_exempt_from_the_module_rules() {
    let text = "
#[cfg(test)]
use crate::{
    rpc::Channels,
};

impl RequestRouter {
    #[cfg(test)]
    fn channels(
        &self,
    ) -> crate::rpc::Channels {
        self.channels.clone()
    }

    fn stop(&self) {
        crate::roles::stop();
    }
}

#[cfg(test)]
mod tests {
    use crate::gateway::Edges;
}

pub use crate::renamed::admin::*;
";
    assert_eq!(forbidden_paths("request", &[], text), ["crate::renamed::admin::*", "crate::roles::stop"]);
}

#[test]
fn restricted_paths_are_used_only_in_their_modules() {
    let mut wrong = Vec::new();
    for (room, file, text) in sources() {
        let paths = paths(&text);
        for (name, rooms) in RESTRICTED_PATHS.iter().filter(|(_, rooms)| !rooms.contains(&room.as_str())) {
            for path in paths.iter().filter(|path| path.starts_with(name)) {
                wrong.push(format!("{}: {name} may be used only in {rooms:?}: {path}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn only_the_listed_files_read_the_wall_clock() {
    let mut files = Vec::new();
    for (dir, _) in CRATES {
        walk(&root().join(dir).join("src"), &mut files);
    }
    let reads_clock =
        |file: &PathBuf| fs::read_to_string(file).expect("readable").contains("SystemTime::now()");
    let mut clocks: Vec<PathBuf> = files.into_iter().filter(reads_clock).collect();
    clocks.sort();
    assert_eq!(clocks, CLOCKS.iter().map(|file| root().join(file)).collect::<Vec<_>>());
}

/// Returns the expressions in production code that compare or parse `info`, or a message made from it, which is named
/// `why` or `reason` by convention. Code may test whether there is a text at all.
fn text_inspections(text: &str) -> Vec<String> {
    const CONVERSIONS: &str =
        "as_str as_ref as_deref clone to_owned to_string trim to_lowercase to_ascii_lowercase";
    const SEARCHES: &str = "contains starts_with ends_with strip_prefix strip_suffix trim_start_matches find rfind \
                            split splitn rsplit split_once rsplit_once split_whitespace parse eq ne eq_ignore_ascii_case";
    let is_in = |list: &str, method: &str| list.split(' ').any(|listed| listed == method);
    let is_constant = |token: &str| token == "\"" || is_word(token) && token == token.to_uppercase();
    let code = production_code(text);
    let tokens = tokens(&code);
    let mut found = Vec::new();
    for (at, &name) in
        tokens.iter().enumerate().filter(|(_, name)| matches!(**name, "info" | "why" | "reason"))
    {
        let mut before = &tokens[..at];
        while let [rest @ .., _, "."] | [rest @ .., "&" | "*"] = before {
            before = rest;
        }
        let mut after = tokens[at + 1..].strip_prefix(&["(", ")"]).unwrap_or(&tokens[at + 1..]);
        let is_str = after.starts_with(&[".", "as_str"]);
        while let [".", method, "(", ")", rest @ ..] = after
            && is_in(CONVERSIONS, method)
        {
            after = rest;
        }
        // The other two names are also used for enums.
        let is_text = name == "info" || is_str;
        let usage = match (before, after) {
            (_, [".", method, "(" | "::", ..])
                if is_in(SEARCHES, method) || is_text && *method == "as_bytes" =>
            {
                format!(".{method}")
            }
            (_, [".", ..]) => continue,
            (_, ["==" | "!=", other, ..]) | ([.., other, "==" | "!="], _)
                if is_text || is_constant(other) =>
            {
                " ==".to_owned()
            }
            ([.., "match"] | [.., "matches", "!", "("], _) if is_text => " in a pattern".to_owned(),
            // Only a pattern needs this conversion of `info`.
            _ if name == "info" && is_str => ".as_str".to_owned(),
            _ => continue,
        };
        found.push(format!("{name}{usage}"));
    }
    found
}

#[test]
fn only_reason_compares_or_parses_the_text_of_a_rejection() {
    let mut files = Vec::new();
    for (dir, _) in CRATES.iter().filter(|(dir, _)| *dir != "node/crates/testkit") {
        walk(&root().join(dir).join("src"), &mut files);
    }
    files.sort();
    let mut found = Vec::new();
    for file in &files {
        let name = file.strip_prefix(root()).expect("walked below the root").to_string_lossy();
        if name != REASONS && !name.ends_with("tests.rs") && !name.contains("/tests/") {
            let text = fs::read_to_string(file).expect("readable");
            found.extend(text_inspections(&text).iter().map(|usage| format!("{name}: {usage}")));
        }
    }
    assert_eq!(found, HARMLESS_INSPECTIONS, "add a variant to `Reason` in {REASONS} instead");
}

#[test]
fn a_decision_by_the_text_of_a_rejection_is_found() {
    for (code, expected) in [
        ("if response.info != UNKNOWN_NAME {", "info =="),
        ("if expected == &self.response.info {", "info =="),
        ("BadRequest if info.starts_with(\"content: \") => Quota,", "info.starts_with"),
        ("response\n    .info\n    .to_lowercase()\n    .contains(\"full\")", "info.contains"),
        ("match response.info.parse::<HttpStatus>() {", "info.parse"),
        ("match &*refusal.info {", "info in a pattern"),
        ("matches!(why.as_str(), \"full\")", "why in a pattern"),
        ("if let (FULL, None) = (response.info.as_str(), body) {", "info.as_str"),
        ("Note::parse(state.info.as_bytes())", "info.as_bytes"),
        ("!why.starts_with(\"arrivedUntil: \")", "why.starts_with"),
        ("error.reason() == \"full\"", "reason =="),
    ] {
        assert_eq!(text_inspections(code), [expected], "{code}");
    }
    for code in [
        "Reason::DryRun.matches(&response.info) || response.info.is_empty()",
        "node == info.node && info.split.is_none() && why == WakeReason::Told",
        "#[cfg(test)]\nfn is_full() -> bool {\n    info == FULL\n}",
    ] {
        assert!(text_inspections(code).is_empty(), "{code}");
    }
}

#[test]
fn no_module_files_named_mod() {
    for (_, file, _) in sources() {
        assert!(
            file.file_name().is_some_and(|name| name != "mod.rs"),
            "{} should be named after its directory and placed next to it",
            file.display()
        );
    }
}
