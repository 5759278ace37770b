"""Converts a pandas DataFrame to records. The client imports this module only when it is used, because pandas is optional."""

from collections.abc import Iterator, Mapping
from itertools import repeat
from typing import Any

import pandas

from banyan_client.batch import Record, measurement_time, record
from banyan_client.zone import parse_zone

LONG_COLUMNS = {"name", "value", "unit"}


def records(frame: pandas.DataFrame, zone: str | None, units: Mapping[str, str]) -> Iterator[Record]:
    """Yields a record for each value of a long or wide DataFrame that is not missing."""
    if not isinstance(frame, pandas.DataFrame):
        raise TypeError(f"expected a DataFrame, not {type(frame).__name__}; convert a Series with to_frame(name)")
    if not frame.columns.is_unique:
        raise ValueError(f"the column {frame.columns[frame.columns.duplicated()][0]!r} appears twice; rename or drop one")
    times = _times(frame, zone)
    for column, names, row_units in _series(frame, units):
        for row, (time, name, value, unit) in enumerate(zip(times, names, _cells(frame[column]), row_units)):
            try:
                found = record(time, name, value, unit)
                if found and not time:
                    raise ValueError("the time is missing; set it, or drop the row")
            except (TypeError, ValueError) as error:
                raise ValueError(f"row {row}, column {column!r}: {error}") from None
            if found:
                yield found


def _series(frame: pandas.DataFrame, units: Mapping[str, str]) -> list[tuple[str, Iterator[Any], Iterator[Any]]]:
    """Returns each column that contains values, with the names and the units of its rows."""
    columns = [column for column in frame.columns if column != "time"]
    if not LONG_COLUMNS.intersection(columns):
        if unknown := units.keys() - set(columns):
            raise ValueError(f"units has the key {min(unknown)!r}, which is not a column; expected one of {columns}")
        return [(column, repeat(column), repeat(units.get(column))) for column in columns]
    if "value" not in columns or not LONG_COLUMNS.issuperset(columns):
        raise ValueError(
            f"the columns {columns} are ambiguous; use value with an optional name and unit, or one column per quantity "
            "without these three labels"
        )
    if units:
        raise ValueError("units applies only to a wide DataFrame; add the column unit instead")
    names, row_units = (_cells(frame[label]) if label in columns else repeat(None) for label in ("name", "unit"))
    return [("value", names, row_units)]


def _times(frame: pandas.DataFrame, zone: str | None) -> list[str]:
    """Returns the timestamp of each row, or an empty string if it is missing."""
    has_time_index = isinstance(frame.index, pandas.DatetimeIndex) or frame.index.names == ["time"]
    if has_time_index == ("time" in frame.columns):
        raise ValueError("expected either a DatetimeIndex or a column named time; select the times with set_index(column)")
    if not has_time_index and any(name is not None for name in frame.index.names):
        raise ValueError(f"the index {list(frame.index.names)} would not be stored; move it to the columns with reset_index()")
    times = (frame.index if has_time_index else pandas.Index(frame["time"])).infer_objects()
    if isinstance(times, pandas.DatetimeIndex) and times.tz is None:
        times = _localize(times, zone)
    try:
        return ["" if missing else measurement_time(time) for time, missing in zip(times, times.isna())]
    except TypeError as error:
        raise ValueError(f"{error}; convert the times with pandas.to_datetime") from None


def _localize(times: pandas.DatetimeIndex, zone: str | None) -> pandas.DatetimeIndex:
    if zone is None:
        raise ValueError('the times have no time zone; pass one, such as zone="Europe/Berlin" or zone="UTC"')
    local = times.tz_localize(parse_zone(zone), ambiguous="NaT", nonexistent="NaT")
    unclear = times[local.isna()].dropna()
    if len(unclear):
        raise ValueError(
            f"{unclear[0]} occurs twice or not at all in {zone}, because the clocks change; resolve it with "
            'tz_localize(zone, ambiguous="infer"), or pass an offset such as zone="+01:00" if the clock ignores daylight saving time'
        )
    return local


def _cells(column: "pandas.Series[Any]") -> Iterator[Any]:
    """Yields the values of a column, with None for every kind of missing value."""
    # Iterating over the Series itself would widen float32 values.
    return (None if missing else value for value, missing in zip(column.array, column.isna()))
