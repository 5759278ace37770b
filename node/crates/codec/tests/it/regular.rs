//! The quick parser for regular tables agrees with the general ones, which get any table that ends with an empty line.

use banyan_codec::readings::{
    Arrival, NewBatch, Value,
    import::{Import, OptionSyntax, Options},
    stored,
};
use banyan_model::Timestamp;
use proptest::{collection::vec, prelude::*, sample::select};

/// 2026-12-23T12:00:00Z.
const NOW: Timestamp = Timestamp(1_798_027_200_000);
const HEADERS: [&str; 14] = [
    "name,value,unit",
    "name,value,unit",
    "value",
    "kWh",
    "kWh",
    "a,b",
    "a,a",
    "a,value",
    "Unit,id",
    "a,ts",
    "end,1",
    " a",
    "a;b,c",
    "Außen °C,10:00",
];
const CELLS: [&str; 14] =
    ["", "007", "1e3", "5.", "-", "-0", "on", " 1", "1.250", "1798027200", "'a", "a ", "nan", "1,2"];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(banyan_testkit::form::size(200, 2_000)))]

    #[test]
    fn a_regular_table_has_the_same_readings_for_all_parsers(table in table()) {
        for media_type in [Some("text/csv; charset=utf-8"), None] {
            prop_assert_eq!(outcome(media_type, &table), outcome(media_type, &format!("{table}\n")), "{}", table);
        }
    }

    #[test]
    fn a_number_has_the_nearest_float(digits in "-?(0|[1-9][0-9]{0,16})(\\.[0-9]{1,16})?") {
        let number = Value::Text(digits.as_str().into()).number().map(|number| number.to_f64().to_bits());
        prop_assert_eq!(number, digits.parse().ok().map(f64::to_bits));
    }
}

/// Describes everything that the importer and the parser of stored content return.
fn outcome(media_type: Option<&str>, table: &str) -> String {
    let bytes = table.as_bytes();
    let describe = |import: Import| {
        let (readings, series): (Vec<_>, Vec<_>) = (import.readings().collect(), import.series().collect());
        format!(
            "{readings:?} {series:?} {:?} {:?}",
            import.report(),
            import.unchanged(media_type, bytes, NOW)
        )
    };
    let import = Import::read(media_type, bytes, &Options::new(OptionSyntax::Query), NOW)
        .map(|file| file.map(describe));
    let batch = NewBatch::read(media_type, bytes, Arrival { at: NOW, time: None, zone: None });
    format!("{import:?} {:?}", batch.map(|batch| stored(Some(&batch.media_type), bytes, NOW, batch.span)))
}

/// Generates tables that are regular, or nearly so.
fn table() -> impl Strategy<Value = String> {
    let number = "-?(0|[1-9][0-9]{0,4})(\\.[0-9]{1,4})?";
    let cell = prop_oneof![30 => number, 1 => select(CELLS.to_vec()).prop_map(str::to_owned)];
    let step = select(vec![
        0, 1, 500, -1_000, 1_000, 1_000, 900_000, 900_000, 900_000, 3_600_000, 86_400_000, 86_400_000,
    ]);
    let rows = vec((step, vec(cell, 2), select(vec!["", "a", "b c", "5"])), 1..6);
    let start =
        select(vec![-30_199_651_200_000, 0, 1_767_571_200_000, 1_767_571_200_000, 1_772_322_300_000, NOW.0]);
    (select(HEADERS.to_vec()), start, rows, select(vec!["\n", "\r\n"])).prop_map(
        |(header, mut time, rows, end)| {
            let lines = rows.into_iter().map(|(step, cells, label)| {
                time += step;
                let cells = match header.matches(',').count() {
                    2 => format!("{label},{},{}", cells[0], if step > 1_000 { "kWh" } else { "" }),
                    commas => cells[..=commas].join(","),
                };
                format!("{},{cells}{end}", Timestamp(time))
            });
            format!("time,{header}{end}{}", lines.collect::<Vec<_>>().concat())
        },
    )
}
