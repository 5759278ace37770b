use super::*;
use crate::tests::scl;
use encoding_rs::WINDOWS_1252;
use proptest::prelude::*;

const CLEAN: &str = "name,password,key_hex,region\nmeter-1,s3cret-one,,north\nmeter-2,,00aabbcc,süd\n";

fn options() -> Options {
    Options { protocol: Some(Protocol::Mqtt), ..Options::default() }
}

fn file(bytes: impl AsRef<[u8]>) -> DeviceFile {
    read(bytes.as_ref(), &options(), &scl()).unwrap()
}

/// Returns the devices without their line numbers, and asserts that no line is rejected.
fn devices(bytes: impl AsRef<[u8]>) -> Vec<NewDevice> {
    let file = file(bytes);
    assert_eq!(file.rejected, []);
    file.devices.into_iter().map(|device| NewDevice { line: 0, ..device }).collect()
}

fn error(bytes: impl AsRef<[u8]>) -> String {
    read(bytes.as_ref(), &options(), &scl()).unwrap_err()
}

#[test]
fn a_clean_file_has_secrets_and_labels() {
    let [first, second] = devices(CLEAN).try_into().unwrap();
    assert_eq!((first.name.as_str(), first.secret.unwrap().password.as_str()), ("meter-1", "s3cret-one"));
    assert_eq!(first.labels, [values::value("region", "north")]);
    assert_eq!(second.secret.unwrap().key[..], [0x00, 0xaa, 0xbb, 0xcc]);
}

#[test]
fn files_as_spreadsheets_save_them_are_read_like_the_clean_one() {
    let utf_16: Vec<u8> =
        format!("\u{feff}{}", CLEAN.replace(',', "\t")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let quoted: String = CLEAN.lines().map(|line| format!("\"{}\"\n", line.replace(',', "\",\""))).collect();
    let variants: [(&str, Vec<u8>); 12] = [
        ("byte order mark", format!("\u{feff}{CLEAN}").into()),
        ("semicolons and CRLF", CLEAN.replace(',', ";").replace('\n', "\r\n").into()),
        ("carriage returns", CLEAN.replace('\n', "\r").into()),
        ("UTF-16 with tabs", utf_16),
        ("Windows-1252", WINDOWS_1252.encode(CLEAN).0.into_owned()),
        ("title rows", format!("Delivery note 4711,,,\nDevice list, batch 7\n\n{CLEAN}").into()),
        ("separator hint", format!("sep=;\n{}", CLEAN.replace(',', ";")).into()),
        ("upper-case hex", CLEAN.replace("00aabbcc", "0x00AABBCC").into()),
        ("other headings", CLEAN.replace("name,password,key_hex", "Device Name,Password,PSK (hex)").into()),
        ("quotes", quoted.into()),
        ("padding", CLEAN.replace(',', ", ").into()),
        ("empty rows and columns", (CLEAN.replace('\n', ",,\n") + ",,,,,\n\n").into()),
    ];
    for (what, bytes) in variants {
        assert_eq!(devices(bytes), devices(CLEAN), "{what}");
    }
}

#[test]
fn a_hexadecimal_identity_becomes_the_user() {
    let keys = "[[coap.keys]]\nidentity_hex = '00FF'\nkey = 'k'\nentity = '/m2m/scls/a'";
    for (text, user) in [
        ("name,identity_hex\na,0x00:FF", "hex:00ff"),
        ("name,PSK identity (hex)\na,6d31", "m1"),
        (keys, "hex:00ff"),
    ] {
        assert_eq!(devices(text)[0].logins.user, user, "{text}");
    }
    let long = format!(",{}", "00".repeat(63));
    for (cells, cause) in [(",0", "pairs of"), ("other,00", "differs"), (&long, "62 bytes")] {
        assert!(file(format!("name,user,identity_hex\na,{cells}")).rejected[0].reason.contains(cause));
    }
}

#[test]
fn long_serial_numbers_keep_their_digits() {
    let names = devices("name\n004930051005928001234\n=\"0071\"\n'0072\n").into_iter().map(|one| one.name);
    assert_eq!(names.collect::<Vec<_>>(), ["004930051005928001234", "0071", "0072"]);
}

#[test]
fn a_faulty_line_is_rejected_with_its_number_and_without_its_secret() {
    let cases = [
        ("4.93005E+14,hunter2,", "scientific notation"),
        ("a,,hunter2", "not hexadecimal"),
        ("a,hunter2,abc", "odd number of digits"),
        ("a,hunter2 ,", "starts or ends with a space"),
        ("a/b,hunter2,", "must not contain /"),
        (",hunter2,", "the name is empty"),
        ("hunter2", "has 1 values"),
        ("a,hunter2,hunter2,hunter2", "has 4 values"),
        ("a,\"hunter2,", "quote is not closed"),
        ("a,#NAME?,", "formula error"),
    ];
    for (line, cause) in cases {
        let file = file(format!("name,password,key_hex\nfirst,x,\n{line}\nlast,x,\n"));
        let [rejected] = &file.rejected[..] else { panic!("{line}: {file:?}") };
        assert!(rejected.line == 3 && rejected.reason.contains(cause), "{line}: {rejected:?}");
        assert!(!format!("{rejected:?}").contains("hunter2"), "{rejected:?}");
        assert_eq!(file.devices.len(), 2, "{line}");
    }
}

#[test]
fn a_total_in_the_last_line_is_skipped_with_a_note() {
    let file = file("name,password,count\na,x,1\nTotal,,1\n\n");
    assert_eq!((file.devices.len(), file.rejected.len()), (1, 0));
    assert_eq!(file.notes.last().unwrap(), "skipped line 3, which is a total");
    assert_eq!(devices("name,password\na,x\ntotal,secret\n").len(), 2);
}

#[test]
fn a_quoted_note_with_line_breaks_is_one_record() {
    let all = devices("name,password,note\na,x,\"cellar\nb,y,left\ndoor\"\nc,z,\n");
    assert_eq!(all.iter().map(|device| device.name.as_str()).collect::<Vec<_>>(), ["a", "c"]);
    assert_eq!(all[0].labels, [values::value("note", "cellar b,y,left door")]);
}

#[test]
fn an_exported_list_is_imported() {
    let labels = vec![values::value("region", "north")];
    let record =
        v1::DeviceRecord { name: "a".to_owned(), protocol: "tr069".to_owned(), labels, ..Default::default() };
    let view = v1::DeviceView { record: Some(record.clone()), contact_ms: 1, ..Default::default() };
    let [device] = devices(crate::show::csv(&[view])).try_into().unwrap();
    assert_eq!(
        (device.name, device.protocol, device.labels),
        (record.name, Some(Protocol::Tr069), record.labels)
    );
}

#[test]
fn headings_of_secrets_in_other_words_do_not_become_labels() {
    for heading in ["Mot de passe", "WPA2", "Contraseña"] {
        assert!(error(format!("name,{heading}\na,x\n")).contains("must not become labels"), "{heading}");
    }
}

#[test]
fn lines_that_contradict_each_other_are_all_rejected() {
    let file = file("name,user,password\na,,1\nb,,2\na,,1\nb,,3\nc,same,4\nd,same,5\ne,,6\nf,e,7\n");
    let names: Vec<&str> = file.devices.iter().map(|device| device.name.as_str()).collect();
    let lines: Vec<u64> = file.rejected.iter().map(|rejected| rejected.line).collect();
    assert_eq!((names, lines), (vec!["a"], vec![3, 5, 6, 7, 8, 9]));
    assert!(file.rejected[0].reason.starts_with("line 5 has the same name"), "{:?}", file.rejected);
}

#[test]
fn a_file_that_cannot_be_read_gets_an_error_with_the_remedy() {
    let cases: [(&[u8], &str); 6] = [
        (b"PK\x03\x04", "save the sheet as CSV"),
        (b"serial,password\n1,x\n", "--column"),
        (b"name,WiFi Key\na,x\n", "must not become labels"),
        (b"name,state\na,x\n", "reserved"),
        (b"name,region,Region\na,x,y\n", "same meaning"),
        (b"name,password\n", "lists no devices"),
    ];
    for (bytes, remedy) in cases {
        assert!(error(bytes).contains(remedy), "{}", error(bytes));
    }
}

#[test]
fn a_secret_in_a_guessed_encoding_is_rejected() {
    let file = file(WINDOWS_1252.encode("name,password\na,größe\nb,plain\n").0);
    assert!(file.rejected[0].reason.contains("save the file as UTF-8") && file.devices.len() == 1);
}

#[test]
fn a_label_in_another_script_needs_the_name_of_its_encoding() {
    for (name, city) in [
        ("windows-1251", "Москва"),
        ("windows-1251", "Уфа"),
        ("windows-1251", "ТП-12"),
        ("windows-1250", "Łódź"),
        ("windows-1250", "Wrocław"),
        ("windows-1250", "Plzeň"),
        ("windows-1250", "Český"),
        ("windows-1250", "Příbram"),
        ("windows-1250", "Gdańsk"),
        ("windows-1250", "Győr"),
        ("windows-1250", "Bacău"),
        ("windows-1250", "Petrović"),
        ("windows-1250", "Kočevje"),
        ("windows-1250", "Iaşi"),
        ("windows-1253", "Αθήνα"),
        ("shift_jis", "東京"),
        ("gbk", "北京"),
    ] {
        let encoding = parse_encoding(name).unwrap();
        let text = format!("name,password,city\na,plain,{city}\nb,{city},x\n");
        let bytes = encoding.encode(&text).0;
        assert_eq!(error(&bytes), format!("unknown text encoding; {ENCODING_REMEDY}"), "{city}");
        let named = read(&bytes, &Options { encoding: Some(encoding), ..options() }, &scl()).unwrap();
        assert_eq!(named.devices, file(&text).devices);
        assert_eq!(named.devices[0].labels, [values::value("city", city)]);
    }
    assert!(parse_encoding("russian").unwrap_err().contains("such as windows-1251"));
    assert!(error(b"name,city\na,K\xF6ln\nb,K\xC3\xB6ln\n").starts_with("unknown text encoding"));
}

#[test]
fn a_guessed_encoding_is_reported_with_an_example() {
    let text = "name,password,city\na,plain,Zlín\nb,plain,Kolín\nc,plain,Přerov\n";
    let notes = file(encoding_rs::WINDOWS_1250.encode(text).0).notes;
    assert_eq!(notes[0], "the encoding is windows-1252");
    assert!(
        notes[1].contains(r#"of "city=Zlín", "city=Pøerov";"#) && notes[1].ends_with(ENCODING_REMEDY),
        "{notes:?}"
    );
    assert_eq!(notes[2..], file(text).notes);
}

#[test]
fn text_in_an_unknown_encoding_is_accepted_where_it_is_not_stored() {
    let text = "Накладная\nname,password,city\na,plain,Москва\n";
    let labels = vec![values::value("region", "süd")];
    let options = Options { columns: vec![values::value("city", "ignore")], labels, ..options() };
    let file = read(&encoding_rs::WINDOWS_1251.encode(text).0, &options, &scl()).unwrap();
    assert_eq!(file.devices[0].labels, options.labels);
}

#[test]
fn western_labels_and_utf_16_need_no_option() {
    let places = ["Nièvre", "Forlì", "Nardò", "Tønder", "Logroño", "São João", "Jõgeva", "Dún Laoghaire"];
    for label in places.into_iter().chain([
        "Größe",
        "„Fuß“",
        "«\u{a0}École\u{a0}»",
        "jäääär",
        "1\u{a0}–\u{a0}2",
        "Þýðing",
        "m³h",
        "Å",
    ]) {
        let text = format!("name,password,site\na,plain,{label}\n");
        assert_eq!(devices(WINDOWS_1252.encode(&text).0), devices(&text), "{label}");
    }
    let text = "name,city\na,Петропавловск-Камчатский\n";
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        assert_eq!(devices(text.encode_utf16().flat_map(order).collect::<Vec<_>>()), devices(text));
    }
}

#[test]
fn a_credentials_file_is_joined_by_entity() {
    let text = "[[credentials]]\nuser = \"u\"\npassword = \"p\"\nentity = \"/m2m/scls/box\"\n\n\
                [[credentials]]\ncertificate = \"box.example\"\nentity = \"/m2m/scls/box\"\n\n\
                [[credentials]]\nuser = \"root\"\npassword = \"p\"\nentity = \"/m2m\"\n";
    let file = read(text.as_bytes(), &Options::default(), &scl()).unwrap();
    let [device] = &file.devices[..] else { panic!("{file:?}") };
    assert_eq!((device.name.as_str(), device.protocol), ("box", Some(Protocol::Tr069)));
    assert_eq!((device.logins.user.as_str(), device.logins.certificate.as_str()), ("u", "box.example"));
    assert_eq!(file.rejected.iter().map(|rejected| rejected.line).collect::<Vec<_>>(), [10]);
}

proptest! {
    #[test]
    fn every_line_is_imported_or_rejected(lines in prop::collection::vec("[a-c\",;= 'é]{0,8}", 1..8)) {
        let numbered = lines.iter().enumerate().map(|(number, line)| format!("n{number}x,{line}\n"));
        let file = file(format!("name,password\n{}", numbered.collect::<String>()));
        prop_assert_eq!(file.devices.len() + file.rejected.len(), lines.len());
    }
}

#[test]
fn a_column_can_hold_a_secret_for_presets() {
    let text = "name,PPPoE Password,secret:wifi\na,one,two\nb,,#NAME?\nc, three,\n";
    assert!(error(text).contains("secret:NAME"));
    let options = Options { columns: vec![values::value("PPPoE Password", "secret:pppoe")], ..options() };
    let file = read(text.as_bytes(), &options, &scl()).unwrap();
    let expected = [("secret:pppoe", "one"), ("secret:wifi", "two")]
        .map(|(key, text)| crate::secret_values::explicit(values::value(key, text)));
    assert_eq!((&file.devices[0].secret_values[..], &file.devices[0].labels[..]), (&expected[..], &[][..]));
    assert_eq!(file.rejected.iter().map(|line| line.line).collect::<Vec<_>>(), [3, 4]);
}
