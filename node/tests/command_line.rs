//! Tests of the output of interactive commands, including without a terminal: in a pipe, over ssh or in a job.

#![allow(clippy::unwrap_used)]

use std::{
    fs,
    net::TcpListener,
    process::{Command, Output, Stdio},
};

fn banyan(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_banyan"));
    // Ignore any profile of the user who runs the tests.
    command.args(words).env("BANYAN_PROFILE", "").env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_failed_command_prints_a_readable_error() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("kek"), "").unwrap();
    let settings = dir.path().join("node.toml");
    fs::write(&settings, "shards = \"many\"").unwrap();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap().to_string();
    let dir = dir.path().to_str().unwrap();
    let settings = settings.to_str().unwrap();
    for (words, code, expected) in [
        (
            &["ctl", "status", "--node", &free.to_string()][..],
            3,
            format!("error: {free} is not reachable: Connection refused"),
        ),
        (&["certs", dir], 1, format!("error: {dir}/kek already exists; choose another directory")),
        (
            &["init", dir, "--initial-members", "a,b"],
            1,
            "error: --initial-members needs at least 3".to_owned(),
        ),
        (
            &["dev", "--listen", &taken],
            1,
            format!("error: {taken} is in use: choose another port with --listen"),
        ),
        (
            &["demo", "--url", "nowhere"],
            1,
            "error: invalid URL \"nowhere\"; expected the URL of an sclBase".to_owned(),
        ),
        (&["node", "--check", "--config", settings], 1, format!("error: {settings}:1: invalid type")),
    ] {
        let ended = banyan(words).output().unwrap();
        assert!(stderr(&ended).starts_with(&expected), "{words:?}: {}", stderr(&ended));
        assert_eq!(ended.status.code(), Some(code), "{words:?}");
    }
}

#[test]
#[ignore = "gate"]
fn dev_rejects_a_full_disk_and_suggests_a_remedy() {
    let disk = tempfile::tempdir().unwrap();
    let script =
        "mount -t tmpfs -o size=48m tmpfs \"$1\" && exec \"$0\" dev --listen 127.0.0.1:0 --data \"$1/data\"";
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_banyan")]).arg(disk.path());
    let said = match command.env_remove("RUST_LOG").stdin(Stdio::null()).output() {
        Ok(ended) => stderr(&ended),
        Err(error) => format!("unshare: {error}"),
    };
    if ["unshare: ", "mount: "].iter().any(|program| said.starts_with(program)) {
        return banyan_testkit::skip::report("mount", said.trim());
    }
    let way_out = "64 MiB are required: free up space, or choose a directory on another disk with --data";
    assert!(said.starts_with("error: ") && said.contains(way_out), "{said}");
}

#[test]
fn a_closed_output_pipe_is_not_an_error() {
    for words in [&["completions", "zsh"][..], &["node", "--print-config"]] {
        let mut running = banyan(words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        drop(running.stdout.take());
        let ended = running.wait_with_output().unwrap();
        assert!(ended.status.success() && ended.stderr.is_empty(), "{words:?}: {}", stderr(&ended));
    }
}

#[test]
fn subcommands_of_other_servers_suggest_the_right_command() {
    for (word, expected) in [("serve", "`banyan dev`"), ("status", "`banyan ctl status`")] {
        let said = stderr(&banyan(&[word]).output().unwrap());
        assert!(said.contains(expected) && !said.contains("secrets"), "{said}");
    }
}

#[test]
fn an_edge_is_a_subcommand_with_the_options_and_settings_of_banyan_edge() {
    let sound = ["--open", "--plaintext", "--listen=127.0.0.1:0", "--node=127.0.0.1:1"];
    let check = |variable: &str| {
        let checked =
            banyan(&["edge", "--check"]).args(sound).env("BANYAN_EDGE_WORKER_THREADS", variable).output();
        let Output { status, stdout, stderr } = checked.unwrap();
        (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
    };
    assert_eq!(check("2"), (Some(0), "settings are valid\n".to_owned(), String::new()));
    let error = "error: worker_threads: must be at most 1024\n".to_owned();
    assert_eq!(check("2000"), (Some(1), String::new(), error));

    // Neither run opens a port, because the settings have no listener.
    for words in [["--log-json", "edge"], ["edge", "--log-json"]] {
        let ended = banyan(&words).output().unwrap();
        let line = stderr(&ended);
        assert_eq!(ended.status.code(), Some(1), "{line}");
        assert!(line.starts_with('{') && line.contains("banyan-edge exiting"), "{line}");
    }
}

#[test]
fn the_edge_man_page_covers_both_the_binary_and_the_subcommand() {
    let share = tempfile::tempdir().unwrap();
    let written = banyan(&["manual", share.path().to_str().unwrap()]).output().unwrap();
    assert!(written.status.success(), "{}", stderr(&written));
    let page = fs::read_to_string(share.path().join("man/man1/banyan-edge.1")).unwrap();
    assert!(page.contains("\\fBbanyan\\-edge\\fR") && page.contains("public\\-uri"), "{page}");
    let completions = share.path().join("bash-completion/completions");
    let script = fs::read_to_string(completions.join("banyan")).unwrap();
    assert!(script.contains("banyan,edge)"), "{script}");
    assert!(completions.join("banyan-edge").is_file());
}

#[test]
fn an_unknown_environment_variable_is_reported_once_and_ignored() {
    let words =
        ["node", "--check", "--plaintext", "--data=d", "--listen=127.0.0.1:1", "--founder=127.0.0.1:1"];
    let checked = banyan(&words).env("BANYAN_NODE_NAME", "n1").output().unwrap();
    assert!(checked.status.success(), "{}", stderr(&checked));
    assert_eq!(String::from_utf8_lossy(&checked.stdout), "settings are valid\n");
    let said = stderr(&checked);
    assert_eq!(said.matches("BANYAN_NODE_NAME").count(), 1, "{said}");
    let refused = banyan(&words).env("BANYAN_NODE_SHARDS", "many").output().unwrap();
    assert!(stderr(&refused).contains("BANYAN_NODE_SHARDS: invalid type"), "{}", stderr(&refused));
    assert_eq!(refused.status.code(), Some(1));
}

#[test]
fn an_error_names_the_profile_that_may_have_caused_it() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let home = tempfile::tempdir().unwrap();
    let run = |words: &[&str]| {
        let mut command = banyan(words);
        command
            .env_remove("BANYAN_PROFILE")
            .env("HOME", home.path())
            .env("XDG_CONFIG_HOME", home.path())
            .output()
            .unwrap()
    };
    assert!(run(&["profile", "add", "home", "--edge", &format!("http://{free}")]).status.success());
    let error = stderr(&run(&["put", "a/c", "1"]));
    assert!(error.contains("used the profile home") && error.contains("--profile ''"), "{error}");
    let error = stderr(&run(&["put", "a/c", "1", "--profile", "", "--edge", &format!("http://{free}")]));
    assert!(error.contains("failed") && !error.contains("profile"), "{error}");
}
