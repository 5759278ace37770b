"""The rows that a query of a container's readings returns."""

from dataclasses import dataclass
from datetime import datetime

Value = bool | int | float | str


@dataclass(frozen=True, slots=True)
class Reading:
    """A measured value. `time` is the time of measurement, in UTC."""

    time: datetime
    name: str | None
    value: Value
    unit: str | None = None


@dataclass(frozen=True, slots=True)
class Summary:
    """Aggregates of the readings with one name and unit in the interval that starts at `time`, which is in UTC.

    `min`, `max` and `mean` are None if no value is a number. The fields after `count` are None unless the query
    requested them with `columns`. With `consumption`, an interval within a gap has the count 0, and `last` is None.
    """

    time: datetime
    name: str | None
    unit: str | None
    min: float | None
    max: float | None
    mean: float | None
    last: Value | None
    count: int
    first: Value | None = None
    sum: float | None = None
    increase: float | None = None
    resets: int | None = None
    consumption: float | None = None
    estimated: bool | None = None
