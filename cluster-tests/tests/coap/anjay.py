"""Anjay's unchanged demo client at the cluster that `banyan init` writes: ANJAY=/path/to/demo check anjay"""

import csv
import json
import os
import re
import select
import signal
import socket
import subprocess
import threading
import unittest

from cluster import wait_for
from installation import EDGE_ADMIN, HOSTS, InstallationTest, metrics
from test_dtls import Authority
from wire import udp_socket

KEY = "sixteen-byte-key"
OBSERVED = "/3303/0/5700"


class Balancer:
    """Forwards the datagrams of one device to an edge, from a port for each of its sockets."""

    def __init__(self, test: unittest.TestCase) -> None:
        self.test, self.edge, self.is_open = test, 0, True
        self.inside = udp_socket()
        test.addClassCleanup(self.inside.close)
        self.uri = f"coaps://127.0.0.1:{self.inside.getsockname()[1]}"
        self.move("127.85.1.1")
        thread = threading.Thread(target=self.run)
        thread.start()
        test.addCleanup(thread.join)
        test.addCleanup(setattr, self, "is_open", False)

    def move(self, address: str) -> None:
        """Gives the device new ports at an IP address."""
        self.address = address
        self.outside: dict[tuple[str, int], socket.socket] = {}

    def run(self) -> None:
        while self.is_open:
            outside = self.outside
            for ready in select.select([self.inside, *outside.values()], [], [], 0.05)[0]:
                datagram, source = ready.recvfrom(4_096)
                if ready is not self.inside:
                    self.inside.sendto(datagram, next(device for device, udp in outside.items() if udp is ready))
                    continue
                if source not in outside:
                    outside[source] = udp_socket(self.address)
                    self.test.addClassCleanup(outside[source].close)
                outside[source].sendto(datagram, (HOSTS[self.edge], 5684))


class Anjay(InstallationTest):
    def setUp(self) -> None:
        self.initialize()
        self.authority = Authority(self.directory / "authority")
        for index in range(2):
            self.edit_settings(index, "edge", "[coap]\n", "[coap]\n" + self.authority.settings.replace("coap.", ""))
        self.start_cluster(nodes=3, edges=2)

    def restart(self, edge: int, stop: signal.Signals, balancers: list[Balancer]) -> None:
        """Points the balancers at the other edge once this one has exited."""
        self.edges[edge].send_signal(stop)
        self.edges[edge].wait()
        for balancer in balancers:
            balancer.edge = 1 - edge
        self.edges[edge] = self.start("edge", edge)
        wait_for("the edge", lambda: self.is_ready(edge))

    def demo(self, name: str, balancer: Balancer, *options: str) -> subprocess.Popen[bytes]:
        return self.spawn(name, os.environ["ANJAY"], "--endpoint-name", name, "--server-uri", balancer.uri, *options)

    def log(self, name: str) -> str:
        return (self.logs / f"{name}.log").read_text(errors="replace")

    def stored(self, name: str) -> int:
        command = ("get", f"/m2m/scls/{name}/containers/temperature", "-o", "csv", "--edge", f"https://{HOSTS[0]}:8443")
        try:
            return len(list(csv.DictReader(self.banyan(*command).splitlines())))
        except subprocess.CalledProcessError:
            return 0

    def wait_for_values(self, names: list[str]) -> None:
        for name, before in [(name, self.stored(name)) for name in names]:
            wait_for(f"values of {name}", lambda name=name, before=before: self.stored(name) >= before + 2, 90)

    def read(self, name: str) -> None:
        self.assertIn("Anjay", self.banyan("ctl", "device", "run", name, "read", "path=/3/0/0"))

    def test_a_session_survives_sigterm_and_sigkill(self) -> None:
        self.add("name,password,certificate", f"psk,{KEY},", f"moving,{KEY},", f"non,{KEY},", f"idle,{KEY},", "cert,,cert")
        self.banyan("ctl", "preset", "put", "p", f"lwm2m.observe={OBSERVED}", f"lwm2m.attributes={OBSERVED}?pmin=5&pmax=5")
        self.banyan("ctl", "device", "set", "idle", "lwm2m.observe=/3/0/0")
        self.authority.issue("cert")
        for name in ("cert", "edge"):
            self.authority.openssl("x509", "-in", f"{name}.pem", "-outform", "DER", "-out", f"{name}.der")
        self.authority.openssl("pkcs8", "-topk8", "-nocrypt", "-in", "cert.key", "-outform", "DER", "-out", "key.der")
        balancers = {name: Balancer(self) for name in ("psk", "moving", "non", "cert", "idle")}
        clients = {}
        for name, balancer in balancers.items():
            login = ["--security-mode", "psk", "--identity-as-string", name, "--key-as-string", KEY]
            if name == "cert":
                files = self.authority.directory
                login = ["--security-mode", "cert", "-C", f"{files}/cert.der", "-K", f"{files}/key.der", "-P", f"{files}/edge.der"]
            clients[name] = self.demo(name, balancer, *login, *([] if name == "non" else ["--confirmable-notifications"]))
        busy = ["psk", "moving", "non", "cert"]
        self.wait_for_values(busy)
        for edge, stop in ((0, signal.SIGTERM), (1, signal.SIGKILL), (0, signal.SIGKILL)):
            self.restart(edge, stop, [balancers[name] for name in busy])
            balancers["moving"].move("127.85.1.1")
            self.wait_for_values(busy)
            for name in balancers:
                self.read(name)
        for name in busy:
            clients[name].kill()
            clients[name].wait()
            sent = len(set(re.findall(r"send: 2\.05 .*Observe (\d+)", self.log(name))))
            print(f"{name}: {sent} values sent, {self.stored(name)} stored")
            # The last value may still have been on its way.
            self.assertIn(sent - self.stored(name), range(20) if name == "non" else (0, 1), name)
        self.assertEqual([self.log(name).count("socket connected") for name in balancers], [1] * len(balancers))

    def test_a_new_ip_address_continues_only_at_the_same_edge(self) -> None:
        self.add("name,password", f"roaming,{KEY}")
        balancer = Balancer(self)
        self.demo("roaming", balancer, "--security-mode", "psk", "--identity-as-string", "roaming", "--key-as-string", KEY)
        self.wait_for_values(["roaming"])
        balancer.move("127.85.1.2")
        self.wait_for_values(["roaming"])
        self.restart(0, signal.SIGKILL, [balancer])
        self.wait_for_values(["roaming"])
        balancer.edge = 0
        balancer.move("127.85.1.3")
        wait_for("records without a session", lambda: int(re.findall(r'event="unmatched"} (\d+)', metrics(0, EDGE_ADMIN))[0]) >= 3)

    def test_a_key_rotates_through_bootstrap(self) -> None:
        self.add("name,bootstrap_identity,bootstrap_key_hex", f"tap,bs-tap,{KEY.encode().hex()}")
        balancer = Balancer(self)
        self.banyan("ctl", "device", "set", "tap", f"lwm2m.bootstrap.uri={balancer.uri}")
        self.demo("tap", balancer, "--bootstrap", "--security-mode", "psk", "--identity-as-string", "bs-tap", "--key-as-string", KEY)
        wait_for("the first value", lambda: self.stored("tap"))
        for _ in range(2):
            self.read("tap")
            self.banyan("ctl", "device", "rotate", "tap")
            self.banyan("ctl", "device", "wake", "tap")
            wait_for("the new key", lambda: not json.loads(self.banyan("ctl", "device", "show", "tap", "-o", "json"))["credentials"]["has_unused_secret"], 90)
        self.read("tap")
