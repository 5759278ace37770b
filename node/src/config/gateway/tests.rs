//! Tests of gateway settings, written as an operator would write them.

use super::*;
use std::fs;

const SOUND: &str = "data = \"d\"\nlisten = \"127.0.0.1:8080\"\nscl_id = \"gw\"\npublic_uri = \"http://gw.example.com\"\n\
    open = true\nnscl.base = \"http://nscl.example.com/m2m\"\nnscl.edges = [\"edge:8445\"]\nnscl.plaintext = true\n";

fn config(text: &str) -> Config {
    toml::from_str(text).expect("settings that can be read")
}

#[track_caller]
fn check(text: &str, expected: &str) {
    let seen = config(text).check().err().map(|error| error.to_string()).unwrap_or_default();
    let setting = seen.split(": ").next().unwrap_or_default();
    assert_eq!(setting, expected, "{text}: {seen}");
}

#[test]
fn everything_is_checked_before_anything_is_bound() {
    let polling = format!("{SOUND}reach.polling = true\n");
    check(&polling, "");
    check(&format!("{SOUND}reach.poc = \"http://10.0.0.7:8080\""), "");
    check(SOUND, "reach");
    check(&format!("{polling}reach.poc = \"http://10.0.0.7:8080\""), "reach");
    check(&format!("{SOUND}reach.poc = \"10.0.0.7\""), "reach.poc");
    check(&polling.replace("127.0.0.1", "0.0.0.0"), "listen");
    check(&polling.replace("open = true", ""), "credentials");
    check(&polling.replace("http://nscl.example.com/m2m", "http://nscl.example.com"), "nscl.base");
    check(&polling.replace("edge:8445", "edge"), "nscl.edges");
    check(&polling.replace("http://gw.example.com", "gw.example.com"), "public_uri");
    check(&polling.replace("\"gw\"", "\"nscl.example.com\""), "nscl.scl_id");
    check(&polling.replace("scl_id = \"gw\"", ""), "scl_id");
    check(&format!("{polling}registration.lifetime_ms = 10"), "registration.lifetime_ms");
    check(
        &format!("{polling}policy.content_bytes_max = 10\nstorage.write_behind_ms = 0"),
        "storage.write_behind_ms",
    );
    assert!(toml::from_str::<Config>("no_such_key = 1").is_err());
}

#[test]
fn the_edition_setting_is_passed_to_the_edge() {
    use banyan_edge::config::Edition;
    assert!(matches!(config(SOUND).edge(&[]).edition, Edition::V2));
    assert!(matches!(config(&format!("edition = \"1.1.1\"\n{SOUND}")).edge(&[]).edition, Edition::V1));
}

#[test]
fn the_edge_checks_its_own_settings() {
    let polling = format!("{SOUND}reach.polling = true\n");
    let without_http = polling.replace("listen = \"127.0.0.1:8080\"", "");
    check(&without_http, "listen");
    let mqtt_only = format!("{without_http}mqtt.listen = \"127.0.0.1:1883\"");
    check(&mqtt_only, "");
    check(&mqtt_only.replace("polling = true", "poc = \"http://10.0.0.7:8080\""), "reach.poc");
    check(&format!("{}plaintext_anywhere = true", polling.replace("127.0.0.1", "0.0.0.0")), "");
    check(&format!("{polling}listen_tls = \"127.0.0.1:8443\""), "tls");
    check(&format!("{polling}limits.polls_max = 0"), "limits.polls_max");
    check(&format!("{polling}egress.slots = 0"), "egress.slots");
    check(&format!("{polling}delivery.timeout_ms = 0"), "delivery.timeout_ms");
    assert!(config(SOUND).edge(&[]).plaintext_credentials);
    assert!(!config("plaintext_credentials = false").edge(&[]).plaintext_credentials);
}

#[test]
fn a_wrong_key_is_reported_with_its_line_and_a_hint() {
    for (text, expected) in [
        ("scl_idd = 1", "2: unknown setting \"scl_idd\"; did you mean \"scl_id\"?"),
        ("[mqt]", "2: unknown setting \"mqt\"; did you mean \"mqtt\"?"),
        ("[mqtt]\nlistn = 1", "3: unknown setting \"listn\"; did you mean \"listen\"?"),
        ("[nscl]\nbas = 1", "3: unknown setting \"bas\"; did you mean \"base\"?"),
        ("[edge]", "2: unknown setting \"edge\""),
        ("plain_forms = 1", "2: invalid type: integer `1`, expected true or false"),
        ("nodes = []", "2: remove \"nodes\", which has no effect at a gateway: its edge uses"),
        ("[mid]", "2: remove \"mid\", which has no effect at a gateway: other SCLs"),
    ] {
        let error =
            banyan_program::settings_file::parse::<Config>(&format!("open = true\n{text}")).unwrap_err();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn the_addresses_of_http_listeners_are_authorities() {
    let listeners = ["10.0.0.7:8080", "0.0.0.0:8443"].map(|address| address.parse().unwrap());
    let config = config(&SOUND.replace("nscl.example.com", "localhost:8443"));
    assert_eq!(
        config.all_authorities(&listeners).join(" "),
        "gw.example.com 10.0.0.7:8080 gw.example.com:8080 127.0.0.1:8443 [::1]:8443 gw.example.com:8443"
    );
}

#[test]
fn a_point_of_contact_requires_open_mode() {
    let closed = SOUND.replace("open = true", "reach.poc = \"http://10.0.0.7:8080\"");
    let entry = "[[credentials]]\nuser = \"meter\"\npassword = \"p\"\nentity = \"/m2m/applications/meter\"";
    check(&format!("{closed}{entry}"), "reach.poc");
    check(&format!("{}\n{entry}", closed.replace("poc = \"http://10.0.0.7:8080\"", "polling = true")), "");
}

#[test]
fn exactly_one_method_secures_mid() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        let file = dir.path().join(name);
        fs::write(&file, text).expect("a file");
        file.display().to_string()
    };
    let open = format!("{SOUND}reach.polling = true\n");
    let bare = open.replace("nscl.plaintext = true", "");
    check(&bare, "key");
    let kmr = write("kmr", &"0a".repeat(32));
    let node = "000102030405060708090a0b0c0d0e0f";
    let key = format!("[key]\nnode_id = \"{node}\"\nindex = 1\nkmr_file = \"{kmr}\"\n");
    check(&format!("{bare}{key}"), "");
    check(&format!("{open}{key}"), "key");
    check(&format!("{bare}{}", key.replace(node, "07")), "key.node_id");
    check(&format!("{bare}{key}mas = \"\""), "key.mas");
    check(&format!("{bare}{}", key.replace(&kmr, &write("short", "0a"))), "key.kmr_file");
    let made = rcgen::generate_simple_self_signed(["gw".to_owned()]).expect("a certificate");
    let chain = write("pem", &made.cert.pem());
    let secret = write("key", &made.signing_key.serialize_pem());
    let device = format!("[device]\ncertificate = \"{chain}\"\nkey = \"{secret}\"\ntrusted = \"{chain}\"\n");
    check(&format!("{bare}{device}"), "nscl.bootstrap");
    let asked = format!("{bare}nscl.bootstrap = \"nscl.example.com:8444\"\n");
    check(&format!("{asked}{device}"), "");
    check(&asked, "nscl.bootstrap");
    check(&format!("{asked}{device}{key}"), "key");
    check(&format!("{asked}{}", device.replace(&secret, &chain)), "device");
    check(&format!("{}{device}", asked.replace(":8444", "")), "nscl.bootstrap");
    let read = config(&format!("{bare}{key}")).check().expect("sound").protection;
    let Protection::Key(root) = read else { panic!("a key") };
    assert_eq!(
        (root.node.to_string().as_str(), root.index, root.mas.as_str()),
        (node, 1, "nscl.example.com")
    );
}
