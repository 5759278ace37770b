"""Converts rows to a pandas DataFrame. The client imports this module only when it is used, because pandas is optional."""

from collections.abc import Sequence
from typing import Any

import pandas

from banyan_client.reading import Reading, Summary
from banyan_client.zone import parse_zone

# The column of a wide DataFrame for readings without a name.
UNNAMED = "value"
# A float64 represents every integer up to this magnitude exactly.
FLOAT_INTEGER_MAX = 2**53


def frame(rows: Sequence[Reading | Summary], query: dict[str, Any], wide: bool) -> pandas.DataFrame:
    """Returns the rows of a query as a long or wide DataFrame."""
    zone = query.get("zone")
    if query["every"] is None:
        return _wide(rows, "value", zone) if wide else _long(rows, ["name", "value", "unit"], zone)
    requested = [column.strip() for column in (query["columns"] or "").split(",")]
    aggregates = ["min", "max", "mean", "last", "count"] + [column for column in ("first", "sum", "increase") if column in requested]
    if "increase" in requested:
        aggregates.append("resets")
    if "consumption" in requested:
        aggregates += ["consumption", "estimated"]
    if wide:
        return pandas.concat({aggregate: _wide(rows, aggregate, zone) for aggregate in aggregates}, axis="columns", sort=True)
    return _long(rows, ["name", "unit", *aggregates], zone)


def _long(rows: Sequence[Reading | Summary], fields: list[str], zone: str | None) -> pandas.DataFrame:
    columns = {field: _column(field, [getattr(row, field) for row in rows]) for field in fields}
    return pandas.DataFrame({"time": _index([row.time for row in rows], zone), **columns})


def _wide(rows: Sequence[Reading | Summary], field: str, zone: str | None) -> pandas.DataFrame:
    """Returns one field of the rows, with a column per name. Each column has its own dtype, which a pivot would lose."""
    columns: dict[str, dict[Any, Any]] = {}
    quantities: dict[str, tuple[str | None, str | None]] = {}
    for row in rows:
        label = row.name or UNNAMED
        quantity = (row.name, row.unit)
        if quantities.setdefault(label, quantity) != quantity:
            raise ValueError(f"the column {label!r} would mix the names and units {quantities[label]} and {quantity}; use wide=False")
        value = getattr(row, field)
        # The server keeps readings with the same name and time if they are in the same batch.
        if columns.setdefault(label, {}).setdefault(row.time, value) != value:
            raise ValueError(f"the column {label!r} has several values at {row.time}; use wide=False")
    times = sorted({row.time for row in rows})
    data = {label: _column(field, [columns[label].get(time) for time in times]) for label in sorted(columns)}
    return pandas.DataFrame(data).set_axis(_index(times, zone))


def _index(times: list[Any], zone: str | None) -> pandas.DatetimeIndex:
    index = pandas.DatetimeIndex(times, dtype="datetime64[us, UTC]", name="time")
    return index if zone is None else index.tz_convert(parse_zone(zone))


def _column(field: str, values: list[Any]) -> "pandas.Series[Any]":
    column: pandas.Series[Any] = pandas.Series(values, dtype=_dtype(field, values))
    return column


def _dtype(field: str, values: list[Any]) -> str:
    """Returns a dtype that represents every value exactly."""
    types = {type(value) for value in values}
    has_gaps = type(None) in types
    types.discard(type(None))
    if field in ("name", "unit") or types == {str}:
        return "string"
    if field == "mean":
        return "float64"
    if types == {bool}:
        return "boolean" if has_gaps else "bool"
    integers = [value for value in values if type(value) is int]
    low, high = min(integers, default=0), max(integers, default=0)
    if types == {int} or field in ("count", "resets"):
        if low >= -(2**63) and high < 2**63:
            return "Int64" if has_gaps else "int64"
        if low >= 0 and high < 2**64:
            return "UInt64" if has_gaps else "uint64"
    return "float64" if types <= {int, float} and max(-low, high) <= FLOAT_INTEGER_MAX else "object"
