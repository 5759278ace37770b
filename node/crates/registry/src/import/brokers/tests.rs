//! All hashes are those of the password `secret`. They come from `mosquitto_passwd`, and from Python's `bcrypt` and `hashlib`.

use crate::{
    Protocol,
    import::{DeviceFile, NewDevice, Options, read},
    password_hash::PasswordHash,
    tests::scl,
};

const PBKDF2: &str = "$7$101$PWQrjFN0dHoGiVbG$GwuntQT62qSrW3z+ub+gFlRSL4UCoS4oqPl5KXD5rhykPj7ew5V8uD6Nq4ngDWIyWRS6AzScs58z3o7D6PlvRg==";
const SHA512: &str = "$6$97iKp+JEXphVj0Z2$HLVPV969HgLER6NPahZENZQS356JfJ0oxpjEwH4AXL5VkPEOzSB+KW+ReMHlL/2G2LDDZlW5oRLhprsbB9oJ3w==";
const BCRYPT: &str = "$2a$04$pnDwyb4U.fXMvv6aR0XeO.lilsRdkGIlCg4fqUqv5sb69VoQKOctW";
/// Schemes, hashes and salts.
const EMQX: [(&str, &str, &str); 7] = [
    ("sha256:suffix", "07EB759537554367E17E5F5C8F8C74A0DCA7C83AB40E056042578679A5E065AC", "00ff"),
    (
        "sha512:prefix",
        "6b8c98f08845f1feaa400c1e501b8c7159c5b3ef62d5ccb784903c7947855868a099ac08c57ea8182df8f6a4c2b44c2bddab2cba0968d0abe37cd059465a2a79",
        "00ff",
    ),
    ("sha", "e5e9fa1ba31ecd1ae84f75caaa474f3a663f05f4", ""),
    ("md5:prefix", "e1c29c8d6d4b533d900e0bde176fc3b9", "00ff"),
    ("pbkdf2:sha256:4096", "b268632140364a4979621c3e6d2099887a875fd8423ed76dbc98fc6a60306fd9", "00ff"),
    (
        "pbkdf2:sha:2",
        "1c64557336d1fc09f7eb27a971d244f2a9dc6b32d3037c7a611a5dc4be5b28daafd571185a7c6f36",
        "00ff",
    ),
    ("sha256:suffix", BCRYPT, "ignored"),
];

fn file(text: &str, scheme: Option<&str>) -> DeviceFile {
    let options = Options { hash: scheme.map(|scheme| scheme.parse().unwrap()), ..Options::default() };
    read(text.as_bytes(), &options, &scl()).unwrap()
}

fn assert_has_the_password(device: &NewDevice) {
    let secret = device.secret.as_ref().unwrap();
    assert!(secret.password.is_empty() && secret.key.is_empty());
    let hash = PasswordHash::parse(&secret.hash).unwrap();
    assert_eq!(
        ["secret", "Secret", "", &secret.hash].map(|password| hash.matches(password)),
        [true, false, false, false]
    );
    assert_eq!(device.protocol, Some(Protocol::Mqtt));
}

#[test]
fn a_hash_is_never_taken_for_the_password() {
    for text in [
        format!("\u{feff}# Plugs\r\na:{PBKDF2}\r\n\r\nb:{SHA512}\r\nc:{BCRYPT}"),
        format!("name,protocol,password\na,mqtt,{PBKDF2}\nb,mqtt,{SHA512}\nc,mqtt,{BCRYPT}\n"),
    ] {
        let file = file(&text, None);
        assert_eq!((file.devices.len(), file.rejected), (3, Vec::new()));
        file.devices.iter().for_each(assert_has_the_password);
    }
}

#[test]
fn the_files_of_emqx_are_read_with_every_scheme() {
    for (scheme, hash, salt) in EMQX {
        let user = |name| {
            format!(r#"{{"user_id":"{name}","password_hash":"{hash}","salt":"{salt}","is_superuser":true}}"#)
        };
        for text in [
            format!("user_id,password_hash,salt,is_superuser\na,{hash},{salt},true\nb,{hash},{salt},false\n"),
            format!("[{},{},{}]", user("a"), user("b"), user("a")),
        ] {
            let file = file(&text, Some(scheme));
            assert_eq!((file.devices.len(), file.rejected), (2, Vec::new()), "{text}");
            file.devices.iter().for_each(assert_has_the_password);
            assert!(file.notes.iter().any(|note| note.contains("only a label")));
        }
    }
}

#[test]
fn a_hash_that_cannot_be_verified_is_rejected_without_being_quoted() {
    let (_, hash, salt) = EMQX[0];
    let table = format!("user_id,password_hash,salt\na,{hash},{salt}\n");
    for (text, scheme, reason) in [
        (table.clone(), None, "--hash"),
        (table.clone(), Some("sha512:suffix"), "wrong length"),
        (table, Some("sha256"), "has a salt"),
        (format!("a:{}", &PBKDF2[..41]), None, "damaged"),
        (format!("a:{}", PBKDF2.replace("$101$", "$2000000$")), None, "iterations"),
        (format!("a:{}", BCRYPT.replace("$04$", "$31$")), None, "cost"),
        (format!("a:{}", &BCRYPT[..50]), None, "damaged"),
        ("a:$argon2id$v=19$m=47104,t=1,p=1$AAAA$AAAA".to_owned(), None, "Argon2"),
        (format!("b:{SHA512}\na:hunter2"), None, "mosquitto_passwd -U"),
        (format!("name,protocol,password\na,lwm2m,{SHA512}"), None, "DTLS"),
        (format!("name,protocol,password\na,oma-dm,{SHA512}"), None, "OMA DM"),
    ] {
        let [rejected] = file(&text, scheme).rejected.try_into().unwrap();
        assert!(rejected.reason.contains(reason), "{text}: {}", rejected.reason);
        assert!(!rejected.reason.contains(['$']) && !rejected.reason.contains("hunter2"));
    }
}

#[test]
fn a_salt_without_a_hash_is_a_label() {
    let [device] =
        file("name,protocol,password,salt\na,mqtt,$6 each,coarse", None).devices.try_into().unwrap();
    assert_eq!(
        (device.secret.unwrap().password.as_str(), device.labels[0].value.as_str()),
        ("$6 each", "coarse")
    );
}
