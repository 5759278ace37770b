"""Encodes readings as JSON batches, and rejects those that the server would skip, alter or overwrite.

A record has the form {"time": ..., "name": ..., "value": ..., "unit": ...}. Unlike CSV, JSON distinguishes the text "1"
from the number 1, and unlike SenML, this form can express times before 1978.
"""

import json
import math
import sys
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timezone
from decimal import Decimal
from typing import Any, NamedTuple

from banyan_client.connection import BanyanError, Connection

# The server's limits for a batch and for a name or unit.
READINGS_MAX, NAME_BYTES_MAX = 10_000, 256
# Half of the server's default limit for a request.
BATCH_BYTES_MAX = 512 * 1024


class Record(NamedTuple):
    """A validated reading. `time` and `name` identify the reading, and are empty if it has none."""

    time: str
    name: str
    encoded: bytes


def timestamp(time: datetime) -> str:
    """Returns a time in UTC, truncated to the server's resolution of a millisecond."""
    if time.utcoffset() is None:
        raise ValueError(f"{time} has no time zone; add one with replace(tzinfo=...), or with astimezone() for local time")
    return time.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def measurement_time(time: object) -> str:
    """Returns the timestamp of a new reading."""
    # The NaT of pandas is a datetime that does not equal itself.
    if not isinstance(time, datetime) or time != time:  # noqa: PLR0124
        raise TypeError(f"invalid time {time!r}; expected a datetime with a time zone")
    text = timestamp(time)
    if text.startswith("1970"):
        raise ValueError(f"{text} is in 1970, which the server treats as an unset clock; check the clock or the unit of the time")
    return text


def pushed_records(value: object, time: datetime | None, name: str | None, unit: str | None) -> list[Record]:
    """Returns the records for a single value, or for a mapping of names to values."""
    if isinstance(value, Mapping):
        if name is not None:
            raise ValueError("the keys of a dict are the names of its readings; omit name=, or push a single value")
        if reserved := value.keys() & {"time", "name", "value", "unit"}:
            raise ValueError(f"the key {min(reserved)!r} is ambiguous; use push(value, time=..., name=..., unit=...) for that reading")
    text = "" if time is None else measurement_time(time)
    values = value.items() if isinstance(value, Mapping) else [(name, value)]
    records = [found for key, item in values if (found := record(text, key, item, unit))]
    if not records:
        raise ValueError(f"{value!r} has no value to store; skip readings that are None or NaN")
    return records


def record(time: str, name: object, value: object, unit: object) -> Record | None:
    """Validates and encodes a reading. Returns None if the value is None or NaN."""
    literal = _literal(value)
    if literal is None:
        return None
    label = _label("name", name)
    members = {"time": _string(time), "name": _string(label), "value": literal, "unit": _string(_label("unit", unit))}
    encoded = ("{" + ",".join(f'"{key}":{text}' for key, text in members.items() if text) + "}").encode()
    if len(encoded) + 2 > BATCH_BYTES_MAX:
        raise ValueError(f"a reading of {len(encoded)} bytes is too large; store the value with push(value) instead")
    return Record(time, label, encoded)


def batches(records: Iterable[Record]) -> Iterator[list[Record]]:
    """Splits records into batches, which do not depend on the order of the records. Checks all records before the first batch."""
    unique: list[Record] = []
    for current in sorted(records):
        if not unique or (current.time, current.name) != (unique[-1].time, unique[-1].name):
            unique.append(current)
        elif current != unique[-1]:
            raise ValueError(
                f"{unique[-1].encoded.decode()} and {current.encoded.decode()} have the same name and millisecond, so one would "
                "replace the other; give them different names, or remove one"
            )
    batch: list[Record] = []
    size = 1
    for current in unique:
        if len(batch) == READINGS_MAX or size + len(current.encoded) + 1 > BATCH_BYTES_MAX:
            yield batch
            batch, size = [], 1
        batch.append(current)
        size += len(current.encoded) + 1
    if batch:
        yield batch


def only_batch(records: Iterable[Record]) -> list[Record]:
    """Returns the records as one batch."""
    batch, *others = batches(records)
    if others:
        raise ValueError("the readings do not fit into one batch; push fewer values, or use push_frame")
    return batch


def body(batch: list[Record]) -> bytes:
    """Returns the JSON document of a batch."""
    return b"[" + b",".join(current.encoded for current in batch) + b"]"


def store(connection: Connection, path: str, batch: list[Record]) -> str:
    """Sends a batch in which every record has a time. Returns the path of the instance that contains the batch."""
    # A retry is safe, because a reading replaces the one with the same name and time.
    receipt = connection.request("POST", path, body=body(batch), repeatable=True)
    if receipt["readings"] != len(batch):
        info = f"the server found {receipt['readings']} of {len(batch)} readings in {receipt['address']}; check the server's version"
        raise BanyanError(f"POST {path}", 200, additional_info=info)
    return str(receipt["address"])


def _literal(value: Any) -> str | None:
    """Returns a value as JSON, or None if it is missing."""
    # A numpy scalar is recognized by its dtype, because numpy is optional.
    kind = value.dtype.kind if getattr(value, "shape", None) == () else ""
    if value is None:
        return None
    if isinstance(value, bool) or kind == "b":
        return "true" if value else "false"
    if isinstance(value, int) or kind in ("i", "u"):
        if abs(int(value)) > sys.float_info.max:
            raise ValueError("the integer is too large for a reading; convert it to a str")
        return str(int(value))
    if isinstance(value, float | Decimal) or kind == "f":
        if math.isinf(value):
            raise ValueError(f"{value} is not a finite number; replace it with None to skip the reading")
        # Converting a float32 to float would turn 0.1 into 0.10000000149011612.
        return None if math.isnan(value) else str(value)
    if isinstance(value, str):
        if not value:
            raise ValueError("an empty string cannot be a reading; replace it with None to skip the reading")
        return _string(value)
    raise TypeError(f"a value of type {type(value).__name__} cannot be a reading; convert it to a number, bool or str")


def _label(kind: str, text: object) -> str:
    """Validates a name or unit, and returns an empty string for None."""
    if not isinstance(text, str | None):
        raise TypeError(f"the {kind} {text!r} is not a string; convert it with str")
    if text and text != text.strip():
        raise ValueError(f"the {kind} {text!r} starts or ends with whitespace, which the server would remove; strip it")
    if text and len(text.encode()) > NAME_BYTES_MAX:
        raise ValueError(f"the {kind} {text!r} is longer than {NAME_BYTES_MAX} bytes; shorten it")
    return text or ""


def _string(text: str) -> str:
    """Returns text as JSON. Empty text stays empty, so that a record omits it."""
    return text and json.dumps(text, ensure_ascii=False)
