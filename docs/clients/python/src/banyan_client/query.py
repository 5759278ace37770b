"""Queries of a container's readings. A response is parsed as it arrives, and an incomplete one raises an error."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import fields
from datetime import date, datetime
from typing import Any, TypedDict

import requests

from banyan_client.batch import timestamp
from banyan_client.connection import BanyanError, Connection
from banyan_client.reading import Reading, Summary

CHUNK_BYTES = 64 * 1024


class Selection(TypedDict, total=False):
    """The parameters that queries of readings and of summaries have in common."""

    since: datetime | date | str | None
    until: datetime | date | str | None
    newest: int | None
    name: str | Iterable[str] | None
    zone: str | None


def parameters(selection: Selection, every: str | None, columns: str | Iterable[str]) -> dict[str, Any]:
    """Returns the query parameters of a request."""
    if unknown := selection.keys() - Selection.__optional_keys__:
        raise TypeError(f"unknown argument {min(unknown)!r}; expected since, until, newest, name, every, zone or columns")
    query: dict[str, Any] = {**selection, "every": every, "format": "json"}
    query["columns"] = (columns if isinstance(columns, str) else ",".join(columns)) or None
    for bound in ("since", "until"):
        if isinstance(query.get(bound), datetime):
            query[bound] = timestamp(query[bound])
    if not isinstance(query.get("name"), str | None):
        query["name"] = list(query["name"])
        # An empty list would send no parameter, which selects every name.
        if not query["name"]:
            raise ValueError("the list of names is empty; pass at least one name, or None for all names")
    return query


def rows(connection: Connection, path: str, query: dict[str, Any]) -> Iterator[Reading | Summary]:
    """Yields the readings at `path`, or their summaries if the query has `every`."""
    kind = Reading if query["every"] is None else Summary
    names = [field.name for field in fields(kind)]
    for row in _objects(connection, path, query):
        # Python 3.10 cannot parse the suffix Z.
        row["time"] = datetime.fromisoformat(row["time"].replace("Z", "+00:00"))
        if "mean" in row:
            row["mean"] = float(row["mean"])
        values: list[Any] = [row.get(name) for name in names]
        yield kind(*values)


def _objects(connection: Connection, path: str, query: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yields the members of a JSON array that has one member per line.

    Unlike JSON Lines, an array has a closing bracket, which reveals truncation even if a proxy ends the response normally.
    """

    def incomplete(reason: str) -> BanyanError:
        return BanyanError(f"GET {path}", additional_info=f"the readings are incomplete ({reason}); repeat the query")

    is_complete = False
    with connection.request("GET", path, query=query, stream=True, accept="application/json") as response:
        try:
            for line in response.iter_lines(CHUNK_BYTES):
                if line in (b"]", b"[]"):
                    is_complete = True
                elif line not in (b"[", b""):
                    row = json.loads(line.removesuffix(b","))
                    if "error" in row:
                        raise incomplete(row["error"])
                    yield row
        except requests.RequestException as error:
            raise incomplete(f"the response was aborted: {error}") from error
        except ValueError as error:
            raise incomplete("a line of the response is not valid JSON") from error
    if not is_complete:
        raise incomplete("the response ended early")
