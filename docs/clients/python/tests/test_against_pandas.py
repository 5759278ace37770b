"""Compares imports, deletions and summaries in local time with pandas, on seeded random counters."""

import random

import pandas
import pytest
import requests

# Clocks change by an hour, by half an hour, at midnight, or never.
ZONES = ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Santiago", "Asia/Kolkata"]
PERIODS = {"1d": "D", "1w": "W", "P1M": "M"}


def counter(generator):
    """Returns a year of a counter with gaps and resets. It is complete during every night on which clocks change."""
    times = pandas.date_range("2025-01-01", "2025-12-31", freq="30min", tz="UTC")
    changes = {"03-09", "03-30", "04-05", "04-06", "09-07", "10-04", "10-26", "11-02"}
    times = times[[day in changes or generator.random() < 0.05 for day in times.strftime("%m-%d")]]
    values = [0]
    for _ in times[1:]:
        values.append(0 if generator.random() < 0.01 else values[-1] + generator.randrange(5000))
    return pandas.Series(values, times)


@pytest.mark.parametrize("zone", ZONES)
def test_summaries_of_an_imported_file_equal_those_of_pandas(scl_base, application, container, zone):
    generator = random.Random(zone)
    series = counter(generator)
    rows = [f"{time:%d.%m.%Y;%H:%M};{value}" for time, value in series.tz_convert(zone).items()]
    file = "\n".join(["Datum;Zeit;Stand", *rows[:: generator.choice([1, -1])]])
    url = f"{scl_base}/applications/{application.name}/containers/measured/readings"
    headers = {"From": application.name}
    requests.post(url, file, params={"zone": zone}, headers=headers, timeout=60).raise_for_status()
    for _ in range(5):
        first = generator.randrange(len(series) - 30)
        since, until = series.index[first], series.index[first + generator.randrange(1, 30)]
        period = {"since": since.isoformat(), "until": until.isoformat()}
        requests.delete(url, params=period, headers=headers, timeout=60).raise_for_status()
        series = series[(series.index < since) | (series.index >= until)]
    assert [(reading.time, reading.value) for reading in container.readings()] == list(series.items())
    newest = [reading.time for reading in container.readings(newest=500)]
    assert newest == list(series.index[:-501:-1])

    since = series.index[generator.randrange(1, 100)]
    table = pandas.DataFrame({"value": series, "growth": series.diff()})[since:]
    local = table.index.tz_convert(zone).tz_localize(None)
    for every, period in PERIODS.items():
        expected = [
            (key, len(rows), rows.value.iloc[0], rows.value.sum(), rows.growth.clip(lower=0).sum(), (rows.growth < 0).sum())
            for key, rows in table.groupby(local.to_period(period))
        ]
        summaries = container.readings(since=since, every=every, zone=zone, columns=["first", "sum", "increase"])
        actual = [
            (
                pandas.Timestamp(summary.time).tz_convert(zone).tz_localize(None).to_period(period),
                summary.count,
                summary.first,
                summary.sum,
                summary.increase,
                summary.resets,
            )
            for summary in summaries
        ]
        assert actual == expected


@pytest.mark.parametrize("zone", ZONES)
def test_consumption_equals_the_interpolation_of_pandas(container, zone):
    generator = random.Random(zone)
    times = counter(generator).index
    true = pandas.Series([generator.randrange(1, 5000) for _ in times], times).cumsum() + 10**6
    is_dropout = pandas.Series([0 < at < len(times) - 1 and generator.random() < 0.02 for at in range(len(times))], times)
    container.push_frame(true.mask(is_dropout, 0).to_frame("kWh"))
    valid = true[~is_dropout]

    for every, period in PERIODS.items():
        local = pandas.period_range("2025-02-01", "2025-11-30", freq=period).to_timestamp()
        bounds = local.tz_localize(zone, nonexistent="shift_forward").tz_convert("UTC")
        expected = valid.reindex(valid.index.union(bounds)).interpolate("time")[bounds].diff().iloc[1:]
        is_read = bounds.isin(valid.index)
        actual = container.frame(since=bounds[0], until=bounds[-1], every=every, zone=zone, columns="consumption")
        assert actual.time.tolist() == bounds[:-1].tolist()
        assert actual.consumption.tolist() == pytest.approx(expected.tolist(), abs=0.002)
        assert actual.estimated.tolist() == (~(is_read[:-1] & is_read[1:])).tolist()
