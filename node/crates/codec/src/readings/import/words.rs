//! What the words in a column name say about the column, in the languages of common exports.

/// Words that occur in the names of time columns, also inside compounds such as `Ablesedatum`.
const TIME_PARTS: [&str; 14] = [
    "time",
    "date",
    "datum",
    "zeit",
    "fecha",
    "tijd",
    "epoch",
    "stamp",
    "heure",
    "unix",
    "giorno",
    "aika",
    "yyyy",
    "tidspunkt",
];
const TIME: &str = "ts t dt day tag dag jour hour hora ora data dato tid czas utc period interval start from von vanaf \
                    month created at";
const TIME_OF_DAY: &str = "time hour hh hhmm zeit uhrzeit stunde heure hora ora tijd uur";
/// Names of columns that have the year, the month, the day, the hour, the minute and the second.
const PARTS: [&str; 6] = [
    "year yr yy yyyy jahr année annee año ano anno jaar",
    "month mo mm monat mois mes mese maand",
    "day dy dd tag jour día dia giorno dag",
    "hour hr hh stunde heure hora ora uur",
    "minute min mn mm minuto minuut",
    "second sec ss sekunde",
];
/// Words that mark a duration, although its name contains a word for time.
const DURATION: &str = "uptime runtime lifetime downtime duration elapsed zone timezone offset";
const START: &str =
    "start starts begin beginn from von ab van vanaf fra début debut desde inicio starttime startdate";
const END: &str = "end ends ende until to bis tot til fin hasta stop ending endtime enddate";
const IDENTIFIER: &str = "id ids uid uuid serial sn code ean mpan mprn nmi cups prm pod lclid station stn meter sensor \
                          device channel node zip account number no nr type";
const SOURCE: &str = "sensor device entity meter station channel node zähler";
const MEASURE: &str =
    "reading value index stand zählerstand total count energy volume consumption usage kwh wh mwh m3 m³";
const UNIT: &str = "unit units uom einheit unité unite unidad unità eenheid enhet";
const TOTAL: &str = "total totals totaal totale totalt sum summe gesamt somme average avg mean mittelwert min minimum max \
                     maximum count rows records summary";

/// Splits a name at punctuation and at the capitals of camel case, and returns its words in lower case.
fn words(name: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut previous = ' ';
    for letter in name.chars().take(256) {
        if !letter.is_alphanumeric()
            || previous.is_lowercase() && letter.is_uppercase() && !matches!(previous, 'k')
        {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut().filter(|_| letter.is_alphanumeric()) {
            word.extend(letter.to_lowercase());
        }
        previous = letter;
    }
    words.retain(|word| !word.is_empty());
    words
}

fn is_in(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|known| known == word)
}

fn has(list: &str, name: &str) -> bool {
    words(name).iter().any(|word| is_in(list, word))
}

/// Returns true if a name contains a word for a date or a time.
pub(super) fn is_time(name: &str) -> bool {
    let is_time = |word: &String| is_in(TIME, word) || TIME_PARTS.iter().any(|part| word.contains(part));
    words(name).iter().any(is_time) && !has(DURATION, name)
}

/// Returns true if a name is so clearly that of a time that the numbers in its column are times.
pub(super) fn is_numeric_time(name: &str) -> bool {
    let words = words(name);
    let is_compound = |word: &String| TIME_PARTS.iter().any(|part| word.contains(part));
    let is_clear = match &words[..] {
        [word] => is_in(TIME, word) && word != "data" || is_compound(word),
        words => {
            words.iter().any(is_compound) || words.last().is_some_and(|word| word == "at" || word == "ts")
        }
    };
    is_clear && !has(DURATION, name)
}

/// Returns true if the whole name means a time of day.
pub(super) fn is_time_of_day(name: &str) -> bool {
    matches!(&words(name)[..], [word] if is_in(TIME_OF_DAY, word))
}

/// Returns the columns of a time that has one for each of its numbers, starting with the year.
pub(super) fn date_parts(names: &[&str]) -> Option<Vec<usize>> {
    let is_part = |part: usize, name: &str| name.len() <= 8 && is_in(PARTS[part], &name.to_lowercase());
    let position = |part: usize| names.iter().position(|name| is_part(part, name));
    let mut columns = vec![position(0)?, position(1)?];
    let Some(day) = position(2) else {
        // A row is a whole month only if no other column can have its day or its hour.
        let is_finer = |(column, name): (usize, &&str)| {
            !columns.contains(&column) && (is_time(name) || is_part(3, name) || has("d dom doy", name))
        };
        return (!names.iter().enumerate().any(is_finer)).then_some(columns);
    };
    columns.push(day);
    if let Some(hour) = position(3) {
        let is_minimum =
            |name: &str| name.eq_ignore_ascii_case("min") && names.iter().any(|other| has("max", other));
        let has_part = |(part, column): &(usize, usize)| {
            names.get(*column).is_some_and(|name| is_part(*part, name) && !is_minimum(name))
        };
        columns.extend((3..PARTS.len()).zip(hour..).take_while(has_part).map(|(_, column)| column));
    }
    Some(columns)
}

/// Returns whether the day is first, if a name spells out the format of its dates, as `Date (DD/MM/YYYY)` does.
pub(super) fn is_day_first(name: &str) -> Option<bool> {
    let words = words(name);
    let [first, second, _] = words.windows(3).find(|window| is_in("yy yyyy aaaa jjjj", &window[2]))? else {
        return None;
    };
    let is_order = |day: &str, month: &str| is_in("d dd jj gg tt", day) && is_in("m mm", month);
    is_order(first, second).then_some(true).or(is_order(second, first).then_some(false))
}

pub(super) fn is_start(name: &str) -> bool {
    has(START, name)
}

pub(super) fn is_end(name: &str) -> bool {
    has(END, name) && !is_start(name)
}

/// Returns true for a name such as `sensor_id` or `Meter`, but not for `Meter reading`.
pub(super) fn is_identifier(name: &str) -> bool {
    words(name).last().is_some_and(|word| is_in(IDENTIFIER, word))
}

/// Returns true for the name of a column that says where a row was measured. Without `id`, a column of numbers such as
/// `Meter` has measurements.
pub(super) fn is_source(name: &str, is_numeric: bool) -> bool {
    match &words(name)[..] {
        [source] => is_in(SOURCE, source) && !is_numeric,
        [source, label] => is_in(SOURCE, source) && is_in("id name", label),
        _ => false,
    }
}

/// Returns true for a name such as `tz_cd` or `UTC offset`, but not for the `Zone` of a building.
pub(super) fn is_zone(name: &str) -> bool {
    has("tz timezone zeitzone", name) || has("zone offset", name) && has("time utc gmt", name)
}

pub(super) fn is_measure(name: &str) -> bool {
    has(MEASURE, name) && !is_identifier(name)
}

pub(super) fn is_unit(name: &str) -> bool {
    matches!(&words(name)[..], [word] if is_in(UNIT, word))
}

/// Returns true for the label of a row that summarizes other rows.
pub(super) fn is_total(label: &str) -> bool {
    has(TOTAL, label)
}

/// Returns the position of the column that an option names, by its name or by its position counted from 1.
pub(super) fn position<T: AsRef<str>>(names: &[T], wanted: &str) -> Option<usize> {
    let find = |matches: &dyn Fn(&str) -> bool| names.iter().position(|name| matches(name.as_ref().trim()));
    find(&|name| name == wanted)
        .or_else(|| find(&|name| name.to_lowercase() == wanted.to_lowercase()))
        .or_else(|| wanted.parse::<usize>().ok()?.checked_sub(1).filter(|index| *index < names.len()))
}
