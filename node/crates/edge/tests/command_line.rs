//! Output of `--check`, including when there is no terminal.

#![allow(clippy::unwrap_used)]

use std::process::{Command, Output, Stdio};

fn check(variables: &[(&str, &str)]) -> (bool, String, String) {
    let words = ["--check", "--open", "--plaintext", "--listen=127.0.0.1:0", "--node=127.0.0.1:1"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_banyan-edge"));
    command.args(words).env_remove("RUST_LOG").envs(variables.iter().copied()).stdin(Stdio::null());
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.success(), text(stdout), text(stderr))
}

#[test]
fn an_invalid_value_is_rejected_and_an_unknown_variable_is_ignored() {
    let sound = "settings are valid\n".to_owned();
    assert_eq!(
        check(&[("BANYAN_EDGE_LIMITS__BODY_BYTES_MAX", "8 MiB")]),
        (true, sound.clone(), String::new())
    );

    let (is_sound, response, log) = check(&[("BANYAN_EDGE_IMAGE", "x")]);
    assert_eq!((is_sound, response), (true, sound));
    assert_eq!(log.matches("BANYAN_EDGE_IMAGE").count(), 1, "{log}");

    let (is_sound, response, error) = check(&[("BANYAN_EDGE_LIMITS__BODY_BYTES_MAX", "8 MX")]);
    assert_eq!((is_sound, response.as_str()), (false, ""));
    let expected =
        "error: environment: BANYAN_EDGE_LIMITS__BODY_BYTES_MAX: body_bytes_max must be a number of bytes";
    assert!(error.starts_with(expected), "{error}");
}
