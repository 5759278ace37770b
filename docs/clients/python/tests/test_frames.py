"""Tests DataFrames as input and output against a real SCL."""

from datetime import datetime
from decimal import Decimal

import numpy
import pandas
import pytest
from pandas import NA, DataFrame, NaT
from pandas.testing import assert_frame_equal

TIMES = pandas.to_datetime(["2026-01-05T10:00:00Z", "2026-01-05T10:00:01.5Z", "2026-01-05T10:00:02.001Z"], format="ISO8601")
TIMES = TIMES.as_unit("us").rename("time")
NAIVE = TIMES.tz_localize(None)


def test_a_wide_frame_comes_back_with_its_dtypes(container):
    columns = {
        "bool": [True, False, True],
        "boolean": [True, NA, False],
        "float64": [0.1 + 0.2, numpy.nan, 5.0],
        "Int64": [2**53 + 1, NA, -1],
        "int64": [2**63 - 1, -(2**63), 0],
        "object": [2**70, "1", True],
        "string": ["007", NA, "=x"],
        "uint64": [2**64 - 1, 0, 1],
    }
    sent = DataFrame({dtype: pandas.Series(values, TIMES, dtype) for dtype, values in sorted(columns.items())})
    assert container.push_frame(sent) == 20
    assert_frame_equal(container.frame(wide=True), sent, check_exact=True)


def test_a_long_frame_comes_back_and_can_be_copied(application, container):
    sent = DataFrame({"time": TIMES, "name": ["a", None, "time"], "value": [2**53 + 1, 0.5, 1], "unit": ["kW", "=x", None]}, dtype=object)
    sent = sent.astype({"time": TIMES.dtype, "name": "string", "unit": "string"})
    container.push_frame(sent)
    copy = application.create_container("copy")
    copy.push_frame(container.frame())
    assert_frame_equal(copy.frame(), sent, check_exact=True)


def test_numpy_values_keep_their_digits_and_missing_values_are_skipped(container):
    columns = {
        "a": numpy.array([0.1, numpy.nan, 1e20], "float32"),
        "b": [numpy.int8(-3), numpy.bool_(True), Decimal("21.50")],
        "c": [None, NaT, NA],
        "d": pandas.Categorical(["on", None, "off"]),
        "e": pandas.array([0.1, NA, NA], "Float32"),
    }
    container.push_frame(DataFrame(columns, TIMES), units={"a": "kW"})
    found = {name: [repr(reading.value) for reading in container.readings(name=name)] for name in columns}
    assert found == {"a": ["0.1", "1e+20"], "b": ["-3", "True", "21.5"], "c": [], "d": ["'on'", "'off'"], "e": ["0.1"]}
    assert {reading.unit for reading in container.readings(name="a")} == {"kW"}


@pytest.mark.parametrize(("zone", "hour"), [("Europe/Berlin", 9), ("-03:00", 13), ("+0530", 4), ("-03", 13), ("UTC", 10), ("Z", 10)])
def test_naive_times_are_in_the_given_zone(container, zone, hour):
    container.push_frame(DataFrame({"time": NAIVE, "a": 1}), zone=zone)
    assert [reading.time.hour for reading in container.readings()] == [hour] * 3


def test_times_with_different_offsets_are_distinct(container):
    times = [datetime.fromisoformat(f"2025-10-26T02:30:00+0{hours}:00") for hours in (2, 1)]
    container.push_frame(DataFrame({"time": times, "value": [1, 2]}))
    assert [reading.time for reading in container.readings()] == times


def test_exact_duplicates_and_empty_rows_are_skipped(container):
    assert container.push_frame(DataFrame({"time": [TIMES[0], TIMES[0], NaT], "a": [1, 1, None]})) == 1
    assert container.push_frame(DataFrame({"a": []}, TIMES[:0])) == 0


@pytest.mark.parametrize(("rows", "text"), [(25_000, "x"), (300, "ä" * 2_000)], ids=["many", "long"])
def test_a_large_frame_is_sent_in_batches_and_a_rerun_stores_nothing(container, rows, text):
    times = pandas.date_range("2026-01-05", periods=rows, freq="250ms", tz="UTC", unit="us", name="time")
    sent = DataFrame({"a": range(rows), "b": pandas.array([text] * rows, "string")}, times)
    assert container.push_frame(sent) == 2 * rows
    stored = container.instances(metaDataOnly=True)
    assert len(stored) > 1
    assert container.push_frame(sent.iloc[::-1, ::-1]) == 2 * rows
    assert container.instances(metaDataOnly=True) == stored
    assert_frame_equal(container.frame(wide=True), sent, check_freq=False)


@pytest.mark.parametrize(
    ("frame", "options", "message"),
    [
        (DataFrame({"a": 1}, NAIVE), {}, 'pass one, such as zone="Europe/Berlin"'),
        (DataFrame({"a": 1}, NAIVE), {"zone": "Berlin"}, "unknown time zone"),
        (DataFrame({"a": 1}, pandas.to_datetime(["2025-10-26 02:30"])), {"zone": "Europe/Berlin"}, "clocks change"),
        (DataFrame({"a": 1}, pandas.to_datetime(["2025-03-30 02:30"])), {"zone": "Europe/Berlin"}, "clocks change"),
        (DataFrame({"a": 1}, pandas.to_datetime([1767607200], utc=True)), {}, "1970"),
        (DataFrame({"a": [1]}), {}, "set_index"),
        (DataFrame({"time": TIMES, "a": 1}, TIMES), {}, "either a DatetimeIndex or"),
        (DataFrame({"time": TIMES, "meter": "m", "a": 1}).set_index("meter"), {}, "reset_index"),
        (DataFrame({"time": ["05.01.2026"], "a": 1}), {}, "pandas.to_datetime"),
        (DataFrame({"time": [TIMES[0], NaT], "a": 1}), {}, "row 1, column 'a': the time is missing"),
        (DataFrame({"a": [1, 2]}, TIMES[[0, 0]]), {}, "same name and millisecond"),
        (DataFrame({"a": [1, 2]}, [TIMES[0], TIMES[0] + pandas.Timedelta(1, "us")]), {}, "same name and millisecond"),
        (DataFrame({"value": 1, "unit": ["W", "kW"]}, TIMES[[0, 0]]), {}, "same name and millisecond"),
        (DataFrame({"a": [1, 2, numpy.inf]}, TIMES), {}, "row 2, column 'a': inf is not a finite number"),
        (DataFrame({"a": ["x", "", "y"]}, TIMES), {}, "empty string"),
        (DataFrame({"a": "x" * 600_000}, TIMES), {}, "too large"),
        (DataFrame({"a": pandas.Timedelta(1, "s")}, TIMES), {}, "type Timedelta"),
        (DataFrame({7: 1}, TIMES), {}, "not a string"),
        (DataFrame([[1, 2]], TIMES[:1], ["a", "a"]), {}, "appears twice"),
        (DataFrame({"meter": "m", "value": 1}, TIMES), {}, "ambiguous"),
        (DataFrame({"name": "m", "power": 1}, TIMES), {}, "ambiguous"),
        (DataFrame({"a": 1}, TIMES), {"units": {"b": "kW"}}, "not a column"),
        (DataFrame({"value": 1}, TIMES), {"units": {"value": "kW"}}, "add the column unit"),
    ],
)
def test_a_frame_that_would_not_come_back_is_rejected_before_anything_is_sent(container, frame, options, message):
    with pytest.raises(ValueError, match=message):
        container.push_frame(frame, **options)
    assert container.instances() == []


def test_an_empty_result_has_the_usual_columns(container):
    assert container.frame().dtypes.to_dict() == {"time": TIMES.dtype, "name": "string", "value": "float64", "unit": "string"}
    assert list(container.frame(every="1h")) == ["time", "name", "unit", "min", "max", "mean", "last", "count"]
    for every in (None, "1h"):
        wide = container.frame(wide=True, every=every)
        assert (wide.empty, wide.index.dtype) == (True, TIMES.dtype)


def test_summaries_have_a_column_per_aggregate_and_name(container):
    container.push_frame(DataFrame({"a": [1, 2, 6], "door": ["open", "shut", None]}, TIMES))
    wide = container.frame(every="1h", wide=True)
    assert (wide["mean", "a"].dtype, wide["mean", "a"].item()) == ("float64", 3)
    assert wide["last"].to_dict("list") == {"a": [6], "door": ["shut"]}
    assert container.frame(every="1h")["count"].tolist() == [3, 2]


def test_a_wide_frame_does_not_mix_units(container):
    container.push_frame(DataFrame({"name": "power", "value": 1, "unit": ["W", "W", "kW"]}, TIMES))
    with pytest.raises(ValueError, match="use wide=False"):
        container.frame(wide=True)


def test_a_wide_frame_does_not_drop_one_of_two_values_with_the_same_time(container):
    container.push([{"time": "2026-01-05T10:00:00Z", "value": value} for value in (1, 2)])
    with pytest.raises(ValueError, match="several values"):
        container.frame(wide=True)


def test_the_daily_increase_in_a_zone_is_indexed_by_local_midnight(container):
    times = pandas.date_range("2025-10-24 23:00", "2025-10-27 23:00", freq="h", tz="Europe/Berlin")
    container.push_frame(DataFrame({"energy": range(len(times))}, times))
    days = container.frame(since=times[1], every="1d", zone="Europe/Berlin", columns=["increase"], wide=True)
    assert [str(day) for day in days.index] == ["2025-10-25 00:00:00+02:00", "2025-10-26 00:00:00+02:00", "2025-10-27 00:00:00+01:00"]
    assert days["increase", "energy"].tolist() == [24, 25, 24]
    assert days["resets", "energy"].tolist() == [0, 0, 0]
