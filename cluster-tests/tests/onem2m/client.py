"""Runs cases against one server over a keep-alive connection, and records what happens."""

import http.client
import itertools
import json
import re
import time
from dataclasses import dataclass, field

from case import ADMIN, BASE, GATEWAY, METHODS, Request

FUTURE = time.strftime("%Y%m%dT000000", time.gmtime(time.time() + 366 * 86400))
RESPONSE_TIMEOUT, NOTIFICATION_TIMEOUT = 30, 5
# After the expected notifications have arrived, the client waits this many seconds for unexpected ones.
QUIET_PERIOD = 0.3
PENDING, INSTANCE = 3, 4
PAGES_MAX = 100
COMPARED_HEADERS = ("X-M2M-CTS", "X-M2M-CTO", "X-M2M-VSI")
SERIAL = itertools.count()


@dataclass
class Response:
    # The status is X-M2M-RSC, or the HTTP status after "HTTP-" if that header is missing.
    status: str
    body: object
    headers: dict

    @property
    def is_success(self):
        return self.status[0] in "12"


@dataclass
class Outcome:
    setup_failure: Response | None = None
    responses: list = field(default_factory=list)
    notifications: list = field(default_factory=list)
    # The server's values and the placeholders that stand for them.
    placeholders: dict = field(default_factory=dict)
    # The structured addresses of the resources that the case has created, by resource ID.
    addresses: dict = field(default_factory=dict)
    # For each rejected step that has changed the tree: its index, and the tree before and after it.
    side_effects: list = field(default_factory=list)


class Connection(http.client.HTTPConnection):
    """Writes the head and the body of a request together. A server that rejects the head before the body arrives may close the connection."""

    pending = b""

    def send(self, data):
        self.pending += data

    def getresponse(self):
        data, self.pending = self.pending, b""
        super().send(data)
        return super().getresponse()


def nested_resources(content, path=""):
    """Yields the path and the type of each resource in a content, according to its nesting."""
    for element, value in content.items():
        if ":" in element:
            for attributes in value if isinstance(value, list) else [value]:
                own = f"{path}/{attributes.get('rn', '')}"
                yield own, attributes.get("ty")
                yield from nested_resources(attributes, own)


def merged(pages):
    """Returns what the pages of a result list. A resource may be repeated only to enclose the descendants on a later page."""
    listed, enclosing = [], set()
    for page in pages:
        if "m2m:uril" in page:
            listed += page["m2m:uril"]
        elif "m2m:rrl" in page:
            listed += [reference["val"].removeprefix("/id-in/") for reference in page["m2m:rrl"]["rrf"]]
        else:
            resources = list(nested_resources(page))
            listed += [path for path, number in resources if number == INSTANCE]
            enclosing |= {path for path, number in resources if number != INSTANCE}
    return {"pages": sorted([*listed, *enclosing])}


class Client:
    def __init__(self, port, receiver, remote_cse=None, is_banyan=False):
        self.connection = Connection("127.0.0.1", port, timeout=RESPONSE_TIMEOUT)
        self.receiver = receiver
        self.remote_cse = remote_cse
        self.is_banyan = is_banyan
        # All resources, if they have been read since the last change.
        self.tree = None
        self.requests = 0
        self.inbox = None
        self.setup = []
        self.created = {}
        # Unlike `created`, this includes the resources whose names have been reused.
        self.addresses = {}
        # The previous case, if it left its setup unchanged. A case with the same setup then reuses the resources.
        self.reusable = None

    def fill(self, text):
        def value(match):
            if match[2]:
                return self.created[match[3]][match[2]]
            return {"receiver": self.receiver.url(self.inbox), "gateway": self.remote_cse.url, "future": FUTURE, "unique": f"unique{next(SERIAL)}"}[match[1]]

        return re.sub(r"<(receiver|gateway|future|unique|(\w+) of ([^>]+))>", value, text)

    def send(self, request):
        self.requests += 1
        headers = {"X-M2M-Origin": request.originator, "X-M2M-RI": f"r{self.requests}", "X-M2M-RVI": request.release, "Accept": "application/json"}
        if request.body is not None or request.ty is not None:
            headers["Content-Type"] = "application/json" + ("" if request.ty is None else f";ty={request.ty}")
        headers = {name: self.fill(value) for name, value in (headers | request.headers).items() if value is not None}
        body = None if request.body is None else self.fill(json.dumps(request.body)).encode()
        self.connection.request(METHODS[request.operation], self.fill(f"/{request.to}?{request.query}").removesuffix("?"), body, headers)
        reply = self.connection.getresponse()
        text = reply.read().decode(errors="replace")
        try:
            content = json.loads(text) if text else None
        except ValueError:
            content = text
        compared = {name: reply.headers[name] for name in COMPARED_HEADERS if name in reply.headers}
        if reply.status < 300:
            compared["echoes X-M2M-RI"] = reply.headers["X-M2M-RI"] == headers.get("X-M2M-RI")
        return Response(reply.headers["X-M2M-RSC"] or f"HTTP-{reply.status}", content, compared)

    def execute(self, request):
        """Sends a request, remembers the resource that it creates, and waits for the result of a non-blocking request."""
        time.sleep(request.delay)
        response = self.read_pages(request) if request.page_size else self.send(request)
        if response.is_success and request.operation != "retrieve":
            self.tree = None
        if response.status == "2001" and isinstance(response.body, dict):
            attributes = next(iter(response.body.values()))
            if isinstance(attributes, dict) and "ri" in attributes and "rn" in attributes:
                self.created[f"{request.to}/{attributes['rn']}"] = attributes
                self.addresses[attributes["ri"]] = f"{request.to}/{attributes['rn']}"
                if "at" in attributes and any("<gateway>" in str(earlier.body) for earlier in self.setup):
                    attributes["at"] = [self.remote_cse.describe(copy, self.addresses) for copy in attributes["at"]]
        if response.status in ("1000", "1001", "1002") and isinstance(response.body, dict):
            response.body = self.result_of(response.body["m2m:uri"], request)
        return response

    def read_pages(self, request):
        pages, offset = [], ""
        limit = f"&lim={request.page_size}" if self.is_banyan else ""
        for _ in range(PAGES_MAX):
            response = self.send(request.but(query=request.query + limit + offset))
            if not response.is_success:
                return response
            pages.append(response.body or {})
            if response.headers.get("X-M2M-CTS") != "1":
                return Response(response.status, merged(pages), {})
            offset = f"&ofst={response.headers['X-M2M-CTO']}"
        return Response(response.status, {"pages": "without end"}, {})

    def read_tree(self):
        response = self.send(Request("retrieve", BASE, originator=ADMIN, query="rcn=8"))
        if not response.is_success or "X-M2M-CTS" in response.headers:
            raise RuntimeError(f"cannot read the whole tree: {response}")
        return response.body

    def execute_step(self, index, step, outcome):
        """Executes a step, and checks that Banyan changes nothing if it rejects a write."""
        is_checked = self.is_banyan and step.operation != "retrieve"
        if is_checked and self.tree is None:
            self.tree = self.read_tree()
        response = self.execute(step)
        if is_checked and not response.is_success:
            before, self.tree = self.tree, self.read_tree()
            if before != self.tree:
                outcome.side_effects.append((index, before, self.tree))
                self.remember_roots(self.tree)
        return response

    def remember_roots(self, tree):
        """Makes `clean_up` delete all children of CSEBase."""
        for children in tree["m2m:cb"].values():
            self.created |= {f"{BASE}/{child['rn']}": child for child in children}

    def result_of(self, address, request):
        deadline = time.monotonic() + NOTIFICATION_TIMEOUT
        while True:
            response = self.send(Request("retrieve", f"~{address}" if address.startswith("/") else address, originator=request.originator))
            if not response.is_success:
                return {"request resource": response.status}
            resource = self.created["request"] = response.body["m2m:req"]
            if resource["rs"] != PENDING or time.monotonic() > deadline:
                result = resource.get("ors", {})
                shown = {name: resource.get(name) for name in ("ty", "op", "org", "pc")} | {"mi": resource["mi"].get("ty")}
                return {"request": shown, "rs": resource["rs"], "rsc": result.get("rsc"), "pc": result.get("pc")}
            time.sleep(0.05)

    def clean_up(self, case):
        """Deletes everything that the case may have created directly below CSEBase."""
        addresses = {address for address in self.created if address.count("/") == 1}
        for request in case.steps:
            if request.operation == "create" and request.to == BASE and "rcn=" in request.query:
                addresses.add(f"{BASE}/{next(iter(request.body.values()))['rn']}")
        gateway = BASE + GATEWAY
        for address in sorted(addresses, key=lambda address: (address != gateway, address), reverse=True):
            if address == gateway:
                # The deletion of a copy needs the registration.
                self.remote_cse.wait_until_empty(QUIET_PERIOD)
            ri = self.created.get(address, {}).get("ri")
            response = self.send(Request("delete", ri or address, originator=ADMIN))
            if response.status not in ("2002", "4004"):
                raise RuntimeError(f"cannot delete {address} after the case {case.name}: {response}")
        self.created, self.addresses, self.reusable, self.tree = {}, {}, None, None

    def run(self, case, expected_notifications):
        outcome = Outcome()
        if self.reusable and (self.reusable.setup != case.setup or case.compares_notifications):
            self.clean_up(self.reusable)
        if not self.reusable:
            self.inbox, self.setup = str(next(SERIAL)), case.setup
            failures = (response for response in map(self.execute, case.setup) if not response.is_success)
            outcome.setup_failure = next(failures, None)
        is_intact = outcome.setup_failure is None
        for index, step in enumerate(case.steps if is_intact else []):
            response = self.execute_step(index, step, outcome)
            outcome.responses.append(response)
            is_rejected = response.status[0] == "4" or response.status == "5001"
            is_intact = is_intact and not outcome.side_effects and (is_rejected or step.operation == "retrieve")
            if index == 0 and not response.is_success and (case.culprits or case.compares_notifications):
                break
        if case.compares_notifications and outcome.responses:
            if outcome.responses[0].is_success:
                self.receiver.wait_for(self.inbox, expected_notifications, NOTIFICATION_TIMEOUT)
            time.sleep(QUIET_PERIOD)
            outcome.notifications = self.receiver.wait_for(self.inbox, 0, 0)
        outcome.placeholders = {self.receiver.url(self.inbox): "<receiver>", self.remote_cse.url: "<gateway>", f"http://127.0.0.1:{self.connection.port}": "<server>", FUTURE: "<future>"}
        outcome.addresses = self.addresses | {attributes["ri"]: address for address, attributes in self.created.items()}
        if is_intact and not case.compares_notifications:
            self.reusable = case
        else:
            self.clean_up(case)
        return outcome
