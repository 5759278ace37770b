//! Settings as an operator writes them, and the error messages for invalid ones.

use super::*;
use banyan_program::error_chain::with_causes;
use std::fs;

const VALID: &str = "listen = \"127.0.0.1:0\"\nnodes = [\"127.0.0.1:7000\"]\nplaintext = true\n";

fn check(text: &str) -> Result<(), String> {
    let config: Config = toml::from_str(text).map_err(|error| error.message().to_owned())?;
    config.validate().map_err(|error| match std::error::Error::source(&error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    })
}

#[test]
fn minimal_configurations_are_valid() {
    assert_eq!(check(&format!("{VALID}open = true")), Ok(()));
    let credentials = "[[credentials]]\nuser = \"u\"\npassword = \"p\"\nentity = \"/m2m/applications/a\"\n\
                       [[credentials]]\ntoken = \"t\"\nentity = \"/m2m/scls/s\"";
    let plain = "plaintext_credentials = true\n";
    assert_eq!(check(&format!("{VALID}{plain}{credentials}")), Ok(()));
    assert_eq!(check(&format!("{VALID}{plain}")), Ok(()), "tokens of the cluster");
    let gateways = VALID.replace("listen = \"127.0.0.1:0\"\n", "") + "[mid]\nlisten_psk = \"127.0.0.1:0\"";
    assert_eq!(check(&gateways), Ok(()), "an edge for gateways alone");
}

#[test]
fn the_error_names_the_invalid_setting() {
    for (text, said) in [
        ("nodes = [\"127.0.0.1:7000\"]\nplaintext = true\nopen = true", "listen: "),
        ("listen = \"127.0.0.1:0\"\nplaintext = true\nopen = true", "nodes"),
        ("listen = \"127.0.0.1:0\"\nnodes = [\"h:1\"]\nopen = true", "node_tls: set exactly one"),
        ("listen = \"nowhere\"", "invalid socket address"),
        (&format!("{VALID}tokens = false"), "credentials: no client can authenticate"),
        (VALID, "plaintext_credentials: no client can authenticate over listen"),
        (&format!("{VALID}open = true\n[onem2m]\nname = \"cse/in\""), "onem2m.name: must start with"),
        (
            &format!("{VALID}plaintext_credentials = true\n[onem2m]\nwithout_rights = true"),
            "onem2m.without_rights: requires `open`",
        ),
        (
            &format!("{VALID}open = true\n[[credentials]]\ntoken = \"t\"\nentity = \"e\""),
            "credentials: set either",
        ),
        (&format!("{VALID}[[credentials]]\ncertificate = \"c\"\nentity = \"e\""), "needs tls.client_ca"),
        (&format!("{VALID}open = true\ncolour = \"red\""), "unknown field `colour`"),
        (&format!("{VALID}open = true\n[limits]\ncolour = 1"), "unknown field `colour`"),
        (&format!("{VALID}open = true\n[limits]\nheader_bytes_max = 100"), "limits.header_bytes_max"),
        (&format!("{VALID}open = true\n[limits]\nproxied_listeners = ['https']"), "limits.proxied_listeners"),
        (
            &format!("{VALID}open = true\n[limits]\nproxied_listeners = ['coap.listen']"),
            "limits.proxied_listeners",
        ),
        (&format!("{VALID}open = true\n[limits]\nbodies_bytes_max = 100"), "limits.bodies_bytes_max"),
        (
            &format!("{VALID}open = true\nrequest_timeout_ms = 0"),
            "request_timeout_ms: must be greater than 0",
        ),
        (&format!("{VALID}open = true\npublic_uri = \"nscl.example.com\""), "public_uri"),
        (&format!("{VALID}open = true\npublic_uri = \"http://h/m2m\""), "public_uri"),
        (&format!("{VALID}open = true\nlisten_tls = \"127.0.0.1:0\""), "tls: listen_tls needs [tls]"),
        (
            &format!(
                "{VALID}open = true\nlisten_tls = \"127.0.0.1:0\"\n[tls]\ncertificate = \"c\"\nkey = \"k\"\nclient_crl = \"r\""
            ),
            "tls.client_crl: tls.client_ca",
        ),
        (
            "listen = \"0.0.0.0:0\"\nnodes = [\"127.0.0.1:1\"]\nplaintext = true\nopen = true",
            "listen: plain HTTP",
        ),
        (
            "listen = \"[::]:0\"\nnodes = [\"127.0.0.1:1\"]\nplaintext = true\nopen = true",
            "listen: plain HTTP",
        ),
        (&format!("{VALID}open = true\n[mid]\nlisten_bootstrap = \"127.0.0.1:0\""), "mid.device_ca: "),
        (&format!("{VALID}open = true\n[mid]\nlisten_plain = \"127.0.0.1:0\""), "mid.i_trust_this_network"),
        (
            &format!("{VALID}open = true\n[mid]\nlisten_plain = \"0.0.0.0:0\"\ni_trust_this_network = true"),
            "mid.listen_plain: plaintext mId on a wildcard address",
        ),
        (
            &format!(
                "{VALID}open = true\n[mid]\nlisten_plain = \"127.0.0.1:0\"\ni_trust_this_network = true"
            ),
            "mid.plain: ",
        ),
        (
            &format!("{VALID}open = true\n[devices]\nlisten_tls = \"127.0.0.1:0\""),
            "devices.listen_tls: requires the [tls] section",
        ),
        (
            &format!("{VALID}open = true\n[devices]\nlisten_udp = \"127.0.0.1:0\""),
            "devices.listen_udp: requires devices.listen",
        ),
        (
            &format!(
                "{VALID}plaintext_credentials = true\n[devices]\nlisten = \"127.0.0.1:0\"\n[[credentials]]\nuser = \"u\"\n\
                 password = \"p\"\nentity = \"/m2m/scls/*\""
            ),
            "credentials: entity: /scls/* is allowed only with certificates",
        ),
        (&format!("{VALID}open = true\n[mid]\nival_mask = 1"), "mid.ival: "),
        (&format!("{VALID}open = true\n[mid]\nmax_session_age_s = 0"), "mid.max_session_age_s"),
        (
            &format!("{VALID}open = true\n[[mid.nodes]]\nserial = \"0a\"\nnode = \"07\""),
            "mid.nodes: `serial` must be hexadecimal",
        ),
        (
            &format!("{VALID}open = true\n[console]\npeople = \"/absent.toml\""),
            "console.people: failed to read /absent.toml",
        ),
        (&format!("{VALID}open = true\nedition = \"3.1.1\""), "unknown variant `3.1.1`"),
        (&format!("{VALID}open = true\n[egress]\nreach = \"far\""), "unknown variant `far`"),
        (
            &format!("{VALID}open = true\n[egress]\ntrusted = \"/absent.pem\""),
            "egress.trusted: failed to read /absent.pem",
        ),
        (
            &format!("{VALID}plaintext_credentials = true\n[[credentials]]\nuser = \"u\"\nentity = \"e\""),
            "credentials: each entry needs",
        ),
        (
            &format!("{VALID}plaintext_credentials = true\n[[credentials]]\ntoken = \"\"\nentity = \"e\""),
            "credentials: credential 1: token is empty",
        ),
    ] {
        let message = check(text).unwrap_err();
        assert!(message.contains(said), "{text}\nsays {message:?}, not {said:?}");
    }
}

#[test]
fn a_credentials_file_is_validated_like_the_settings_and_named_in_errors() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("more.toml");
    let settings =
        "plaintext_credentials = true\n[[credentials]]\nuser = \"u\"\npassword = \"p\"\nentity = \"e\"";
    let further = |text: &str| {
        fs::write(&file, text).unwrap();
        let mut config: Config = toml::from_str(&format!("{VALID}{settings}")).unwrap();
        config.further = Some(FurtherCredentials::read(&file)?);
        config.validate()
    };
    further("[[credentials]]\ntoken = \"t\"\nentity = \"/m2m\"").unwrap();
    further("# None yet.").unwrap();
    for (text, said) in [
        (
            "[[credentials]]\ntoken = \"hush\"\nentity = \"e\"\ncolour = \"hush\"",
            ", line 4: invalid syntax or key; expected [[credentials]]",
        ),
        (
            "[[credentials]]\nentity = \"e\"\npassword = hush",
            ", line 3: invalid syntax or key; expected [[credentials]]",
        ),
        (
            "[[credentials]]\ntoken = \"hush\"\nentity = \"e\"\n\n[[credentials]]\nuser = \"meter\"\nentity = \"e\"",
            ":5: credential 2 (user \"meter\"): `password` is missing",
        ),
        ("\n[[credentials]]\ntoken = \"hush\"", ":2: credential 1: `entity` is missing"),
        (
            "[[coap.keys]]\nidentity = \"m\"\nkey = \"hush\"",
            ":1: key 1 (identity \"m\"): `entity` is missing",
        ),
        ("listen = \"127.0.0.1:0\"", ", line 1: invalid syntax or key; expected [[credentials]]"),
        ("[[credentials]]\ntoken = \"\"\nentity = \"e\"", ": credentials: credential 1: token is empty"),
        (
            "[[credentials]]\nuser = \"u\"\npassword = \"hush\"\nentity = \"e\"",
            ": credentials: credential 1: user \"u\" is listed twice",
        ),
        (
            "[[credentials]]\ncertificate = \"c\"\nentity = \"e\"",
            ": credentials: a certificate needs tls.client_ca or coap.client_ca",
        ),
    ] {
        let message = with_causes(&further(text).unwrap_err());
        let expected = format!("{}{said}", file.display());
        assert!(message.starts_with(&expected), "{text}\nsays {message:?}, not {expected:?}");
        assert!(!message.contains("hush"), "{message}");
    }

    let mut open: Config = toml::from_str(&format!("{VALID}open = true")).unwrap();
    fs::write(&file, "[[credentials]]\ntoken = \"t\"\nentity = \"/m2m\"").unwrap();
    open.further = Some(FurtherCredentials::read(&file).unwrap());
    assert!(with_causes(&open.validate().unwrap_err()).starts_with("credentials: set either"));
    let missing = FurtherCredentials::read(&dir.path().join("none")).unwrap_err();
    assert!(with_causes(&missing).contains("none: No such file"), "{missing}");
}

#[test]
fn a_misspelled_setting_gets_a_suggestion() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("edge.toml");
    fs::write(&file, "[limits]\nconections_max = 5").unwrap();
    let error = Config::read(&file).unwrap_err();
    let why = ":2: unknown setting \"conections_max\"; did you mean \"connections_max\"?";
    assert_eq!(error.to_string(), format!("{}{why}", file.display()));
}

#[test]
fn a_configuration_shows_no_secret() {
    let text = format!("{VALID}[[credentials]]\nuser = \"u\"\npassword = \"hush\"\nentity = \"e\"");
    let config: Config = toml::from_str(&text).unwrap();
    assert!(!format!("{config:?}").contains("hush"));
}
