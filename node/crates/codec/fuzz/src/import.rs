//! Whatever is imported reads back unchanged from the parts that are stored.

use banyan_codec::internal::{InfluxWrite, import_message, message_options};
use banyan_codec::readings::{
    Arrival, NewBatch,
    import::{Import, OptionSyntax, Options, Part, senml_json},
    stored,
};
use banyan_model::Timestamp;

const NOW: Timestamp = Timestamp(1_798_027_200_000);
/// Each bit of the first byte of the input selects one option.
const OPTIONS: [(&str, &str); 6] = [
    ("zone", "Europe/Berlin"),
    ("time-column", "1"),
    ("time-format", "%m/%d/%Y %H:%M"),
    ("name-column", "2"),
    ("decimal", "comma"),
    ("repeated-hour", "second"),
];

/// Imports the input as a file, as line protocol and as SenML CBOR.
pub fn read(bytes: &[u8]) {
    let Some((choice, content)) = bytes.split_first() else { return };
    let mut options = Options::new(OptionSyntax::Query);
    for (_, (name, value)) in OPTIONS.iter().enumerate().filter(|(bit, _)| choice >> bit & 1 == 1) {
        options.set(name, value).expect("a valid option");
    }
    let media_type = [None, Some("text/csv"), Some("application/json"), None][usize::from(choice >> 6)];
    let file = Import::read(media_type, content, &options, NOW).ok().flatten();
    if content.starts_with(b"time,") && !content.ends_with(b"\x1a") && content.ends_with(b"\n") {
        compare_with_general_parser(content);
    }
    for import in file.into_iter().chain(Import::read_line_protocol(content, &options, NOW)) {
        let mut readings = Vec::new();
        for part in import.parts() {
            let batch = NewBatch::read(Some("text/csv"), &part.bytes, Arrival { at: NOW, time: None, zone: None });
            assert_eq!(batch.as_ref(), Ok(&part.batch), "{}", String::from_utf8_lossy(&part.bytes));
            readings.extend(stored(Some("text/csv"), &part.bytes, NOW, part.batch.span));
        }
        assert_eq!(readings, import.readings().collect::<Vec<_>>());
        import.unchanged(media_type, content, NOW);
    }
    read_as_message(*choice, media_type, content);
    let tag = (choice & 1 == 1).then_some("t");
    for group in InfluxWrite::read(content, tag, &options, NOW).into_iter().flat_map(|write| write.groups) {
        let count = |part: Part| stored(Some(&part.batch.media_type), &part.bytes, NOW, part.batch.span).len();
        assert_eq!(group.import.parts().map(count).sum::<usize>(), group.import.count());
    }
    if let Ok(json) = senml_json(content) {
        let _ = NewBatch::read(Some("application/senml+json"), json.as_bytes(), Arrival { at: NOW, time: None, zone: None });
    }
}

/// Checks that a stored message has the readings and the span that its import reports.
fn read_as_message(choice: u8, media_type: Option<&str>, content: &[u8]) {
    let own = ["", "period=1h", "interval-end=15m", "skip-lines=1", "layout=flat", "time-column=none", "name-column=a.b", "time-column=a.b"];
    let options = message_options(&format!("zone=Europe/Berlin&{}", own[usize::from(choice) % own.len()])).expect("valid options");
    let Ok(message) = import_message(media_type, content, &options, NOW) else { return };
    let readings = stored(Some(&message.batch.media_type), content, NOW, message.batch.span);
    assert_eq!(readings.len(), message.batch.count);
    if let Some(span) = message.batch.span {
        assert_eq!((readings[0].time, readings[readings.len() - 1].time), (span.first, span.last));
    }
}

/// Checks the parser for regular tables against the general one, which gets any table that ends with an empty line.
fn compare_with_general_parser(content: &[u8]) {
    let read = |bytes: &[u8]| {
        let import = Import::read(Some("text/csv"), bytes, &Options::new(OptionSyntax::Query), NOW).ok().flatten();
        let import = import.map(|import| (import.readings().collect::<Vec<_>>(), import.unchanged(Some("text/csv"), bytes, NOW)));
        let batch = NewBatch::read(Some("text/csv"), bytes, Arrival { at: NOW, time: None, zone: None });
        (import, batch.map(|batch| stored(Some("text/csv"), bytes, NOW, batch.span)).ok())
    };
    // A file is binary if more than 5% of its bytes are control characters, and the added line can tip that.
    let controls = content.iter().filter(|byte| matches!(byte, 0..=8 | 0x0e..=0x19 | 0x1c..=0x1f)).count();
    if std::str::from_utf8(content).is_ok() && !content.contains(&b'"') && controls * 20 != content.len() + 1 {
        assert_eq!(read(content), read(&[content, b"\n"].concat()), "{}", String::from_utf8_lossy(content));
    }
}
