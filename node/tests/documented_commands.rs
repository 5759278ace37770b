//! Tests that the commands do what their help and the manual state.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
};

fn banyan(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_banyan"));
    command.args(line.split_whitespace()).current_dir(dir).stdin(Stdio::null());
    command.env("BANYAN_PROFILE", "").env_remove("RUST_LOG");
    command
}

/// A process that is killed when the test ends.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn the_help_starts_with_the_introduction_of_the_readme() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let introduction = words(include_str!("../../README.md").split("\n\n").nth(1).unwrap());
    let sentences: String = introduction.split_inclusive(". ").take(2).collect();
    let help = banyan(Path::new("."), "--help").output().unwrap();
    let help = words(&String::from_utf8(help.stdout).unwrap());
    assert!(help.starts_with(&sentences), "{help}");
}

#[test]
fn every_tolerated_setting_that_is_out_of_range_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let check = |settings: &str| {
        fs::write(dir.path().join("node.toml"), settings).unwrap();
        let line =
            "node --check --config node.toml --plaintext --data=d --listen=127.0.0.1:1 --founder=127.0.0.1:1";
        let output = banyan(dir.path(), line).output().unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{log}");
        log
    };
    assert!(!check("").contains("out of range"));
    let log = check(
        "request = { polls_max = 0, rights_timeout_ms = 0 }
         subtree = { idle_ms = 7 }
         policy = { expiration_min_ms = 2000, expiration_max_ms = 1000 }",
    );
    for key in
        ["request.polls_max", "request.rights_timeout_ms", "subtree.idle_ms", "policy.expiration_max_ms"]
    {
        assert_eq!(log.matches(&format!("{key}: must")).count(), 1, "{log}");
    }
}

#[test]
fn key_and_token_commands_print_json_except_for_a_bare_token() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let mut dev =
        Server(banyan(dir, "dev --listen 0 --mqtt 0 --data data").stdout(Stdio::piped()).spawn().unwrap());
    let mut banner = BufReader::new(dev.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let address = banner
        .find_map(|line| Some(line.split_once("BANYAN_NODE=")?.1.split_once(';')?.0.to_owned()))
        .expect("the banner names a node");
    let text = |line: &str, code: i32| {
        let output =
            banyan(dir, &format!("ctl {line} -o json")).env("BANYAN_NODE", &address).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let document = |line: &str, code: i32| serde_json::from_str::<Value>(&text(line, code)).unwrap();

    let token = text("token create --for meter", 0);
    assert!(token.starts_with("bny_") && token.lines().count() == 1, "{token}");
    let created = document("token create --for meter --label shop --out token", 0);
    assert_eq!(created["created"]["label"], "shop");
    assert!(!created.to_string().contains("bny_"), "{created}");

    let node = "ab".repeat(16);
    fs::write(dir.join("transfer"), "12".repeat(32)).unwrap();
    for (file, kmr) in [("first", "34"), ("conflict", "56")] {
        let key = json!({ "node": node, "index": 1, "kmr": kmr.repeat(32) });
        fs::write(dir.join("plain"), key.to_string()).unwrap();
        let sealed = document(&format!("keys seal plain {file} --transfer-key transfer"), 0);
        assert_eq!(sealed, json!({ "sealed": 1, "file": file }));
    }
    assert_eq!(
        document("keys import first --transfer-key transfer", 0),
        json!({ "imported": 1, "rejected": [] })
    );
    assert_eq!(document("keys import conflict --transfer-key transfer", 1)["rejected"][0]["line"], 1);
    let rotated = document(&format!("keys rotate {node} --out key"), 0);
    assert_eq!(rotated, json!({ "node": node, "index": 2, "file": "key" }));
    assert_eq!(document(&format!("keys rotate {node} --out -"), 0)["node"], node);
}
