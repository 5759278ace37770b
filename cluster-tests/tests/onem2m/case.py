"""The data that the generators produce: requests and cases.

Strings in a request may contain placeholders, which the client fills in for each server:

    <receiver>           the URL of the case's notification inbox
    <gateway>            the URL of a CSE that stores the copies of announced resources
    <future>             a fixed time about a year from now
    <unique>             a string that no other request contains
    <NAME of ADDRESS>    an attribute of a resource that the case has created, such as <ri of cse-in/ae/cnt>
"""

import json
from dataclasses import dataclass, field, replace

BASE, ADMIN, OWNER, OTHER = "cse-in", "CAdmin", "Capp", "Cother"
GATEWAY = "/id-mn"
PAST = "20200101T000000"
METHODS = {"create": "POST", "retrieve": "GET", "update": "PUT", "delete": "DELETE", "notify": "POST"}


@dataclass(frozen=True)
class Request:
    operation: str
    to: str
    body: object = None
    ty: object = None
    originator: str = OWNER
    release: str = "3"
    query: str = ""
    # These headers replace the usual ones, and the value None omits a header.
    headers: dict = field(default_factory=dict)
    # The client waits this many seconds before it sends the request.
    delay: float = 0
    # If set, Banyan's result is read in pages of this size, and ACME's in one piece, because ACME does not report the next offset.
    page_size: int | None = None

    def but(self, **changes):
        return replace(self, **changes)

    def __str__(self):
        parts = [METHODS[self.operation], f"/{self.to}{'?' if self.query else ''}{self.query}", f"from={self.originator}", f"rvi={self.release}"]
        parts += [f"ty={self.ty}"] if self.ty is not None else []
        parts += [f"{name}={value}" for name, value in self.headers.items()]
        parts += [f"in pages of {self.page_size}"] if self.page_size else []
        parts += [json.dumps(self.body)] if self.body is not None else []
        return " ".join(parts)


@dataclass(frozen=True)
class Case:
    """The responses to `steps` are compared. The requests in `setup` must succeed on both servers."""

    name: str
    setup: list
    steps: list
    # If the first step is invalid by the standard's tables, Banyan must reject it even if ACME accepts it.
    is_invalid: bool = False
    # If Banyan rejects the first step because of an attribute, m2m:dbg must contain one of these names.
    culprits: tuple = ()
    compares_notifications: bool = False
    # ACME sends notifications before it responds, except those of timers. A case with a timer states how many notifications to wait for.
    awaited_notifications: int = 0
    # If ACME cannot run the case, only the tables decide whether Banyan must accept the first step.
    runs_on_acme: bool = True
    # The content that the first step must return, in a case that ACME cannot run.
    expected_content: object = None
