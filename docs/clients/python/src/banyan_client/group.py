"""Groups, which store a value in several containers with one request."""

from __future__ import annotations

from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from uuid import uuid4

from banyan_client.connection import BanyanError
from banyan_client.instance import decode_data, encode

if TYPE_CHECKING:
    from banyan_client.connection import Connection


@dataclass(frozen=True)
class Result:
    """The outcome of a push for one member. `path` is the new instance, or None if the member did not store the value.

    On failure, `status_code` and `additional_info` give the reason, as in a BanyanError.
    """

    member: str
    path: str | None
    status_code: str
    additional_info: str = ""


class Group:
    """A group of containers, which may belong to different applications."""

    def __init__(self, connection: Connection, path: str) -> None:
        self._connection = connection
        self.path = path

    def push(self, value: Any, content_type: str = "") -> list[Result]:
        """Stores a value in every container, and returns a result for each. Raises a BanyanError if none of them stored it."""
        request = f"{self.path}/membersContent/contentInstances"
        # A unique name makes the request idempotent: retries store the instance only once.
        name = uuid4().hex
        instance = {"id": name, "content": encode(value, content_type)}
        document = self._connection.request("POST", request, {"contentInstance": instance}, repeatable=True)
        results = [_result(status, name) for status in document["membersContentResponses"].get("status", [])]
        if results and not any(result.path for result in results):
            reasons = "; ".join(f"{result.member}: {result.status_code} {result.additional_info}".rstrip() for result in results)
            raise BanyanError(f"POST {request}", 200, results[0].status_code, f"no member stored the value: {reasons}")
        return results


def _result(status: dict[str, Any], name: str) -> Result:
    member, code = status["id"], status["statusCode"]
    # The name is unique, so a conflict means that an earlier attempt of this request succeeded.
    if code in ("STATUS_CREATED", "STATUS_CONFLICT"):
        return Result(member, f"{member}/contentInstances/{name}", "STATUS_CREATED")
    body = status.get("resultBody")
    document = decode_data(b64decode(body["$t"]), body["contentType"]) if body else None
    info = document.get("errorInfo", {}) if isinstance(document, dict) else {}
    return Result(member, None, code, info.get("additionalInfo", ""))
