//! The body of an InfluxDB write, whose invalid lines do not affect the others.

use banyan_codec::internal::InfluxWrite;
use banyan_codec::readings::import::{OptionSyntax, Options};
use banyan_codec::readings::stored;
use banyan_model::{Refusal, StatusCode, Timestamp};

const NOW: Timestamp = Timestamp(1_767_607_200_000);

fn read(body: &[u8], tag: Option<&str>) -> Result<InfluxWrite, Refusal> {
    let mut options = Options::new(OptionSyntax::Query);
    options.readings_max = 10_000;
    InfluxWrite::read(body, tag, &options, NOW)
}

/// Returns `container/name` for each reading that the stored batches have.
fn names(write: &InfluxWrite) -> Vec<String> {
    let mut names = Vec::new();
    for group in &write.groups {
        for part in group.import.parts() {
            let readings = stored(Some(&part.batch.media_type), &part.bytes, NOW, part.batch.span);
            assert_eq!(readings.len(), part.batch.count);
            names.extend(
                readings
                    .iter()
                    .map(|one| format!("{}/{}", group.tag_value, one.name.as_deref().unwrap_or_default())),
            );
        }
    }
    names
}

#[test]
fn an_invalid_line_is_dropped_as_a_whole_and_alone() {
    let too_long = format!("m,t={} a=1", "x".repeat(4_096));
    for (line, reason) in [
        (&b"m a=1,b="[..], "invalid value"),
        (b"m a=1 5", "the sender's clock"),
        (b"m a=1 1767807200000000000", "?ahead=7d"),
        (b"m a=1,b=\"never closed", "no closing quote"),
        (b"m a=warm,b=\"text\nforged v=1\n\"", "invalid value"),
        (b"m a=1,b=\"\xff\"", "not valid UTF-8"),
        (b"m", "expected a measurement"),
        (b"first ok=1,a.v=2", "also that of the field \"v\""),
        (too_long.as_bytes(), "longer than 4096 bytes"),
    ] {
        let write = read(&[b"first.a v=1\n# comment\n", line, b"\nlast v=3\n"].concat(), None).unwrap();
        let info = &write.dropped.first.as_ref().expect(reason).info;
        assert!(info.starts_with("line 3: ") && info.contains(reason), "{info}");
        assert_eq!((write.dropped.count, write.groups[0].lines), (1, 2), "{reason}");
        assert_eq!(names(&write), ["/first.a.v", "/last.v"], "{reason}");
    }
}

#[test]
fn long_names_have_their_own_batch_and_other_tables_stay_without_readings() {
    let tag = "x".repeat(4_000);
    let write = read(format!("m,t={tag} v=1\nm v=2").as_bytes(), None).unwrap();
    assert_eq!(names(&write), ["/m.v".to_owned(), format!("/m.v{{t={tag}}}")]);
    let long = write.groups[0].import.parts().nth(1).unwrap();
    assert_eq!(stored(Some("text/csv"), &long.bytes, NOW, long.batch.span), []);
}

#[test]
fn a_tag_selects_the_container_and_leaves_the_name() {
    let write =
        read(b"e,meter=b,l=1 v=1\ne,meter=a v=2\ne v=3\ne,meter=a,meter=b v=4\ne,meter=a w=5", Some("meter"))
            .unwrap();
    assert_eq!(names(&write), ["a/e.v", "a/e.w", "b/e.v{l=1}"]);
    assert_eq!(write.dropped.count, 2);
}

#[test]
fn a_request_beyond_a_limit_must_be_split() {
    let fields: Vec<String> = (0..1_000).map(|field| format!("f{field}=1")).collect();
    for (body, reason) in [
        ("m,meter=a v=1\n".repeat(10_001), "10000 readings"),
        (
            (0..5_001).fold(String::new(), |body, meter| body + &format!("m,meter={meter} v=1\n")),
            "5000 containers",
        ),
        (format!("m,meter=a,t={} {}", "x".repeat(4_000), fields.join(",")), "names with their tags"),
    ] {
        let refusal = read(body.as_bytes(), Some("meter")).unwrap_err();
        assert!(
            refusal.status == StatusCode::PayloadTooLarge && refusal.info.contains(reason),
            "{refusal:?}"
        );
    }
}
