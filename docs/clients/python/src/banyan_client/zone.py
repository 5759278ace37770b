"""Parses the time zone of a DataFrame. The parser of pandas is not used, because it reads +0530 as +05:00."""

import re
from datetime import timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo


def parse_zone(zone: str) -> tzinfo:
    """Returns the time zone for an IANA name, an offset or Z."""
    if zone in ("Z", "UTC"):
        return timezone.utc
    if offset := re.fullmatch(r"([+-])([01]\d|2[0-3])(?::?([0-5]\d))?", zone):
        sign, hours, minutes = offset.groups("0")
        return timezone(timedelta(hours=int(sign + hours), minutes=int(sign + minutes)))
    try:
        return ZoneInfo(zone)
    except (KeyError, OSError, ValueError):
        raise ValueError(f"unknown time zone {zone!r}; expected a name such as Europe/Berlin, or an offset such as +01:00") from None
