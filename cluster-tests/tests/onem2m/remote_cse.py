"""Stands in for a registered CSE, and stores the copies that a server announces to it."""

import itertools
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from case import GATEWAY

ROOT = GATEWAY[1:]
CSE_BASE_COPY = 10_005


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # One write for the head and the body avoids the delayed acknowledgement of TCP.
    wbufsize = -1

    def respond(self):
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        number = (self.headers["Content-Type"] or "").partition("ty=")[2]
        with self.server.change:
            status, content = self.server.execute(self.command, urlsplit(self.path).path, number, sent)
            self.server.change.notify_all()
        body = json.dumps(content).encode()
        self.send_response({2001: 201, 4004: 404, 4105: 409}.get(status, 200))
        headers = {"X-M2M-RSC": status, "X-M2M-RI": self.headers["X-M2M-RI"], "X-M2M-RVI": "3", "Content-Type": "application/json", "Content-Length": len(body)}
        for name, value in headers.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = respond

    def log_message(self, *_):
        pass


class RemoteCse(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # The element name and the attributes of each resource, by resource ID.
        self.resources = {ROOT: ("m2m:cb", {"ri": ROOT, "rn": "cse-mn", "pi": "", "ty": 5, "csi": GATEWAY})}
        self.serial = itertools.count()
        self.change = threading.Condition()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def child(self, parent, name):
        return next((ri for ri, (_, attributes) in self.resources.items() if (attributes["pi"], attributes["rn"]) == (parent, name)), None)

    def resolve(self, address):
        first, *names = address.removeprefix("/~").removeprefix(GATEWAY).strip("/").split("/")
        ri = ROOT if first in ("", "-", "cse-mn") else first
        for name in names:
            ri = self.child(ri, name)
        return ri if ri in self.resources else None

    def execute(self, method, address, number, sent):
        ri = self.resolve(address)
        if ri is None:
            return 4004, {"m2m:dbg": "not found"}
        if method == "DELETE":
            self.delete(ri)
            return 2002, {}
        if method == "POST":
            ((element, attributes),) = sent.items()
            if self.child(ri, attributes.get("rn")):
                return 4105, {"m2m:dbg": "conflict"}
            parent, ri = ri, f"copy{next(self.serial)}"
            self.resources[ri] = element, {"rn": ri, **attributes, "ri": ri, "pi": parent, "ty": int(number)}
        return {"GET": 2000, "POST": 2001, "PUT": 2004}[method], dict([self.resources[ri]])

    def delete(self, ri):
        for child in [child for child, (_, attributes) in self.resources.items() if attributes["pi"] == ri]:
            self.delete(child)
        del self.resources[ri]

    def describe(self, address, addresses):
        """Returns the type, the original and the parent of the copy at an address. `addresses` has the originals by resource ID."""
        with self.change:
            ri = self.resolve(address)
            if ri in (None, ROOT):
                return "<no copy>"
            element, attributes = self.resources[ri]
            original = addresses.get(attributes["lnk"].removeprefix("/id-in/"), attributes["lnk"])
            return f"<{element} of {original} below {self.resources[attributes['pi']][0]}>"

    def wait_until_empty(self, timeout):
        """Waits until only CSEBase and the server's CSEBaseAnnc remain."""
        with self.change:
            self.change.wait_for(lambda: all(attributes["ty"] in (5, CSE_BASE_COPY) for _, attributes in self.resources.values()), timeout)

    def handle_error(self, request, client_address):
        """Ignores the connection resets that occur when a server is stopped."""
