"""Unchanged device clients outside the cluster. Each reports continuously, and knows which of its values were acknowledged."""

import contextlib
import csv
import itertools
import json
import os
import re
import subprocess
import threading
from http.client import HTTPConnection, HTTPException

from .cluster import RUN
from .load import JSON, TEXT

PASSWORD = "sixteen-byte-key"
INTERVAL_S = 0.5


def spawn(name, *command):
    with open(RUN / f"{name}.log", "a") as log:
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)


def log_of(name):
    return (RUN / f"{name}.log").read_text(errors="replace")


def values(operator, container):
    """Returns the distinct values of a container, or none before its first one."""
    operator.connection.close()
    with contextlib.suppress(HTTPException):
        text = operator.ask("GET", f"{container}/readings?format=csv", "text/csv").decode()
        return {row["value"] for row in csv.DictReader(text.splitlines())}
    return set()


class Reporter:
    """Calls `report` with consecutive numbers until it is stopped."""

    def start(self):
        self.is_done = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.thread.start()

    def work(self):
        for number in itertools.count(1):
            if self.is_done.wait(INTERVAL_S):
                return
            self.report(number)

    def stop(self):
        self.is_done.set()
        self.thread.join()

    def count_lost(self, operator):
        return len({str(number) for number in self.acknowledged()} - values(operator, self.container))


class Mosquitto(Reporter):
    """Publishes with QoS 1 on one connection. The client exits after some TLS errors, and is then started again."""

    container = "/m2m/applications/plug/containers/power"

    def __init__(self, host, address, roots):
        (RUN / "roots.pem").write_text(roots)
        with open(RUN / "hosts", "a") as hosts:
            hosts.write(f"{address} {host}\n")
        self.command = ["mosquitto_pub", "-h", host, "-p", "8883", "--cafile", RUN / "roots.pem", "-u", "plug", "-P", PASSWORD, "-t", "power", "-q", "1"]
        self.process, self.firsts = None, []
        self.start()

    def report(self, number):
        if not self.process or self.process.poll() is not None:
            self.process = spawn(f"mosquitto-{number}", "stdbuf", "-oL", *self.command, "-d", "-l")
            self.firsts.append(number)
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(b"%d\n" % number)

    def acknowledged(self):
        # Each process numbers its packets from 1.
        pattern = r"received PUBACK \(Mid: (\d+), RC:0\)"
        return [first + int(packet) - 1 for first in self.firsts for packet in re.findall(pattern, log_of(f"mosquitto-{first}"))]


class Anjay:
    """Notifies its clock in confirmable messages, so that all of its values differ."""

    def __init__(self, address):
        login = ("--security-mode", "psk", "--identity-as-string", "anjay", "--key-as-string", PASSWORD)
        self.process = spawn("anjay", os.environ["ANJAY"], "--endpoint-name", "anjay", "--server-uri", f"coaps://{address}:5684", "--confirmable-notifications", *login)

    def stop(self):
        self.process.kill()

    def handshakes(self):
        return log_of("anjay").count("socket connected")

    def acknowledged(self):
        return re.findall("Acknowledgement for notification was received", log_of("anjay"))

    def count_lost(self, operator):
        """The response to each Observe request also has a value."""
        responses = len(set(re.findall(r"send: 2\.05 Content \(ID: (\d+).*Observe 0,", log_of("anjay"))))
        return max(0, len(self.acknowledged()) + responses - len(values(operator, "/m2m/scls/anjay/containers/object3")))


class Gateway(Reporter):
    """A gateway with a root key, and its meter, whose values a subscription forwards to the cluster."""

    NODE, ROOT_KEY = "0f" * 16, "5a" * 32
    METER = "/m2m/applications/meter"
    container = "/m2m/applications/site/containers/power"

    def __init__(self, binary, host, address):
        self.base, self.written = f"https://{host}", []
        (RUN / "root-key").write_text(self.ROOT_KEY)
        (RUN / "root-key").chmod(0o600)
        (RUN / "gateway.toml").write_text(f"""
            data = "{RUN}/gateway"
            listen = "127.0.0.1:8080"
            admin = "127.0.0.1:9090"
            scl_id = "gw-1"
            public_uri = "http://gw-1.invalid"
            open = true
            reach.polling = true
            nscl = {{ base = "{self.base}/m2m", scl_id = "nscl", edges = ["{address}:8445"] }}
            key = {{ node_id = "{self.NODE}", index = 1, kmr_file = "{RUN}/root-key", mas = "mas.example.com" }}
        """)
        self.process = None
        self.run(binary)

    def run(self, binary):
        """Replaces the binary as docs/upgrade.md describes it."""
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = spawn("gateway", binary, "gateway", "--config", RUN / "gateway.toml")

    def ask(self, port, method, path, media=JSON, body=None):
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection, contextlib.suppress(OSError, HTTPException):
            connection.request(method, path, body, {"From": self.METER, "Content-Type": media})
            return connection.getresponse().status
        return None

    def is_ready(self):
        return self.ask(9090, "GET", "/readyz") == 200

    def forward(self, operator):
        def permissions(holder):
            flags = {"flag": ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"]}
            return {"permission": [{"id": "all", "permissionFlags": flags, "permissionHolders": {"holderRefs": {"holderRef": [holder]}}}]}

        site = "/m2m/applications/site"
        right = {"id": "meter", "permissions": permissions(f"http://gw-1.invalid{self.METER}"), "selfPermissions": permissions(site)}
        for path, body in (
            ("/m2m/applications", {"application": {"appId": "site"}}),
            (f"{site}/accessRights", {"accessRight": right}),
            (f"{site}/containers", {"container": {"id": "power", "accessRightID": f"{site}/accessRights/meter"}}),
        ):
            operator.ask("POST", path, JSON, json.dumps(body))
        self.instances = f"{self.METER}/containers/power/contentInstances"
        for path, body in (
            ("/m2m/applications", {"application": {"appId": "meter"}}),
            (f"{self.METER}/containers", {"container": {"id": "power"}}),
            (f"{self.instances}/subscriptions", {"subscription": {"contact": f"{self.base}{self.container}/contentInstances"}}),
        ):
            status = self.ask(8080, "POST", path, JSON, json.dumps(body))
            assert status == 201, f"{path}: {status}"
        self.start()

    def report(self, number):
        if self.ask(8080, "POST", self.instances, TEXT, str(number)) == 201:
            self.written.append(number)

    def acknowledged(self):
        return self.written
