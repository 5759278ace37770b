//! Converts the rows that a node has evaluated to and from their messages.

use banyan_codec::{
    internal::{Amounts, PartialRow, PartialSeries, consumption_of, parse_number, totals_of},
    readings::{Number, Summary, Totals, Value},
};
use banyan_model::Timestamp;
use banyan_proto::v1::{self, reading_value::Kind};

pub(crate) fn encode_series(series: PartialSeries) -> v1::PartialSeries {
    let encode_row = |PartialRow { time, amounts, count, resets, containers, is_estimated }| {
        let (time_ms, amounts) = (time.0, amounts.encode().into());
        v1::PartialRow { time_ms, amounts, count, resets, containers, is_estimated }
    };
    v1::PartialSeries {
        name: series.name.as_deref().map(str::to_owned),
        unit: series.unit.as_deref().map(str::to_owned),
        summaries: series.summaries.into_iter().map(encode_row).collect(),
        consumption: series.consumption.into_iter().map(encode_row).collect(),
    }
}

/// Returns `None` if a number is malformed.
pub(crate) fn decode_series(series: v1::PartialSeries) -> Option<PartialSeries> {
    let decode_row = |v1::PartialRow { time_ms, amounts, count, resets, containers, is_estimated }| {
        let (time, amounts) = (Timestamp(time_ms), Amounts::decode(&amounts)?);
        Some(PartialRow { time, amounts, count, resets, containers, is_estimated })
    };
    Some(PartialSeries {
        name: series.name.map(Into::into),
        unit: series.unit.map(Into::into),
        summaries: series.summaries.into_iter().map(decode_row).collect::<Option<_>>()?,
        consumption: series.consumption.into_iter().map(decode_row).collect::<Option<_>>()?,
    })
}

pub(crate) fn encode_totals(totals: &Totals) -> v1::TotalsRow {
    let Summary { time, name, unit, min, max, mean, last, count } = &totals.summary;
    let text = |number: &Option<Number>| number.as_ref().map(Number::to_string);
    let (consumption, is_estimated) = consumption_of(totals).unzip();
    v1::TotalsRow {
        time_ms: time.0,
        name: name.as_deref().map(str::to_owned),
        unit: unit.as_deref().map(str::to_owned),
        min: text(min),
        max: text(max),
        mean: text(mean),
        first: Some(encode_value(&totals.first)),
        last: Some(encode_value(last)),
        count: *count,
        sum: text(&totals.sum),
        increase: text(&totals.increase),
        resets: totals.resets,
        consumption: consumption.map(Number::to_string),
        is_estimated: is_estimated.unwrap_or_default(),
    }
}

/// Returns `None` if a value is missing or malformed.
pub(crate) fn decode_totals(rows: Vec<v1::TotalsRow>) -> Option<Vec<Totals>> {
    let number = |text: Option<String>| text.map_or(Some(None), |text| parse_number(&text).map(Some));
    let decode_row = |row: v1::TotalsRow| {
        let summary = Summary {
            time: Timestamp(row.time_ms),
            name: row.name.map(Into::into),
            unit: row.unit.map(Into::into),
            min: number(row.min)?,
            max: number(row.max)?,
            mean: number(row.mean)?,
            last: decode_value(row.last?)?,
            count: row.count,
        };
        let mut totals =
            totals_of(summary, number(row.consumption)?.map(|amount| (amount, row.is_estimated)));
        totals.first = decode_value(row.first?)?;
        (totals.sum, totals.increase, totals.resets) = (number(row.sum)?, number(row.increase)?, row.resets);
        Some(totals)
    };
    rows.into_iter().map(decode_row).collect()
}

fn encode_value(value: &Value) -> v1::ReadingValue {
    let kind = match value {
        Value::Number(number) => Kind::Number(number.to_string()),
        Value::Text(text) => Kind::Text(text.to_string()),
        Value::Bool(flag) => Kind::Flag(*flag),
    };
    v1::ReadingValue { kind: Some(kind) }
}

fn decode_value(value: v1::ReadingValue) -> Option<Value> {
    Some(match value.kind? {
        Kind::Number(text) => Value::Number(parse_number(&text)?),
        Kind::Text(text) => Value::Text(text.into()),
        Kind::Flag(flag) => Value::Bool(flag),
    })
}
