"""Tests storing and querying readings against a real SCL."""

import subprocess
import sys
from datetime import date, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from banyan_client import BanyanError, Reading, Summary

UTC, BERLIN = timezone.utc, ZoneInfo("Europe/Berlin")
TEN = datetime(2026, 1, 5, 10, tzinfo=UTC)
HOUR = timedelta(hours=1)
NAIVE = TEN.replace(tzinfo=None)


@pytest.mark.parametrize(
    "value", [0, 2**64 + 1, 0.1 + 0.2, 5.0, 1e-300, True, "007", "=x", "1", "true", "nan", " a\n\u2028ä\0", '{"error":"x"}'], ids=repr
)
def test_a_reading_comes_back_as_it_was_pushed(container, value):
    path = container.push(value, time=TEN.astimezone(BERLIN), name="Außen Temp", unit="°C")
    [reading] = container.readings()
    assert (reading, type(reading.value)) == (Reading(TEN, "Außen Temp", value, "°C"), type(value))
    assert path == container.latest().path


@pytest.mark.parametrize("year", [1900, 1969, 1971, 1977, 2025])
def test_a_time_keeps_its_milliseconds(container, year):
    container.push(1, time=TEN.replace(year=year, microsecond=500_999))
    assert list(container.readings()) == [Reading(TEN.replace(year=year, microsecond=500_000), None, 1)]


def test_a_dict_is_one_reading_per_key(container):
    container.push({"v": 230, "ts": 5, "broken": float("nan"), "absent": None}, time=TEN)
    assert {reading.name: reading.value for reading in container.readings()} == {"v": 230, "ts": 5}


def test_a_reading_without_a_time_has_its_time_of_arrival(container):
    container.push("007", name="serial", unit="x")
    assert list(container.readings()) == [Reading(container.latest().created, "serial", "007", "x")]


def test_a_repeated_push_is_stored_once_and_a_new_value_replaces_it(container):
    assert container.push(1, time=TEN) == container.push(1, time=TEN)
    container.push(2, time=TEN)
    assert [reading.value for reading in container.readings()] == [2]


@pytest.mark.parametrize(
    ("value", "options", "message"),
    [
        (1, {"time": NAIVE}, "no time zone; add one"),
        (1, {"time": "2026-01-05"}, "expected a datetime"),
        (1, {"time": TEN.replace(year=1970)}, "unset clock"),
        (1, {"time": TEN, "content_type": "text/csv"}, "omit either"),
        (1, {"name": "a "}, "strip it"),
        (1, {"unit": "ä" * 129}, "shorten it"),
        (1, {"name": "\ud800"}, "surrogates"),
        ("\ud800", {"name": "a"}, "surrogates"),
        (10**400, {"name": "a"}, "too large"),
        (None, {"time": TEN}, "no value to store"),
        (float("inf"), {"time": TEN}, "not a finite number"),
        ("", {"time": TEN}, "empty string"),
        (b"x", {"time": TEN}, "type bytes"),
        ({"a": {"b": 1}}, {"time": TEN}, "type dict"),
        ({"a": 1}, {"name": "b"}, "omit name="),
        ({"value": 1, "unit": "kW"}, {"time": TEN}, "ambiguous"),
        ({f"n{number}": 1 for number in range(10_001)}, {"time": TEN}, "use push_frame"),
    ],
    ids=lambda argument: ascii(argument)[:20],
)
def test_a_reading_that_would_not_come_back_is_rejected(container, value, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        container.push(value, **options)
    assert container.instances() == []


def test_the_server_rejects_a_time_in_the_future(container):
    with pytest.raises(BanyanError, match="more than a day ahead"):
        container.push(1, time=datetime.now(UTC) + 48 * HOUR)


def test_a_query_selects_by_time_name_and_number(container):
    for hour in range(3):
        container.push({"a": hour, "b": 10 + hour, "c,d": 20 + hour}, time=TEN + hour * HOUR)

    def values(**selection):
        return [reading.value for reading in container.readings(**selection)]

    assert values(name="a", since=(TEN + HOUR).astimezone(BERLIN)) == [1, 2]
    assert values(name=["a", "c,d"], until=TEN + HOUR) == [0, 20]
    assert values(name="b", newest=2) == [12, 11]
    assert values(name="a", since=date(2026, 1, 5), until="2026-01-06") == [0, 1, 2]
    assert values(since=date(2026, 1, 6)) == []


def test_an_invalid_query_is_rejected(container):
    with pytest.raises(ValueError, match="no time zone"):
        container.readings(since=NAIVE)
    with pytest.raises(ValueError, match="at least one name"):
        container.readings(name=[])
    with pytest.raises(TypeError, match="unknown argument 'limit'"):
        container.readings(limit=5)
    with pytest.raises(BanyanError, match="400.*every"):
        list(container.readings(every="often"))


def test_summaries_aggregate_numbers_and_count_text(container):
    container.push({"a": 1, "door": "open"}, time=TEN)
    container.push({"a": 2, "door": "shut"}, time=TEN + HOUR / 2)
    assert list(container.readings(every="1h")) == [
        Summary(TEN, "a", None, 1, 2, 1.5, 2, 2),
        Summary(TEN, "door", None, None, None, None, "shut", 2),
    ]


@pytest.mark.parametrize(("day", "hours"), [(date(2025, 3, 30), 23), (date(2025, 10, 26), 25)])
def test_the_daily_increase_in_a_zone_follows_daylight_saving_time(container, day, hours):
    midnight = datetime(day.year, day.month, day.day, tzinfo=BERLIN).astimezone(UTC)
    for hour in range(-1, hours + 24):
        container.push(100 + hour, time=midnight + hour * HOUR, name="energy")
    summaries = container.readings(since=midnight, every="1d", zone="Europe/Berlin", columns=["first", "increase"])
    assert [(row.time, row.count, row.first, row.increase, row.resets, row.sum) for row in summaries] == [
        (midnight, hours, 100, hours, 0, None),
        (midnight + hours * HOUR, 24, 100 + hours, 24, 0, None),
    ]


def test_a_zone_can_be_an_offset(container):
    container.push(1, time=TEN)
    container.push(2, time=TEN + HOUR)
    [summary] = container.readings(every="1d", zone="+05:30", columns="sum")
    assert (summary.time, summary.sum) == (datetime(2026, 1, 4, 18, 30, tzinfo=UTC), 3)


@pytest.mark.parametrize("options", [{}, {"every": "1d", "newest": 1}])
def test_columns_require_every_and_exclude_newest(container, options):
    with pytest.raises(BanyanError, match="400.*columns"):
        list(container.readings(columns=["sum"], **options))


def test_the_client_does_not_import_pandas():
    subprocess.run([sys.executable, "-c", "import sys, banyan_client; assert not {'pandas', 'numpy'} & set(sys.modules)"], check=True)
