"""Anjay's unchanged demo client at the cluster that `banyan init` writes: ANJAY=/path/to/demo check anjay"""

import csv
import json
import os
import re
import select
import signal
import socket
import subprocess
import tempfile
import threading
import unittest
import urllib.request
from pathlib import Path

from cluster import BANYAN, wait_for
from test_dtls import Authority
from wire import udp_socket

HOSTS = [f"127.85.0.{number}" for number in (1, 2, 3)]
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


class Anjay(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="banyan-anjay-")))
        self.banyan("init", "cluster", "--local", "--initial-members", ",".join(HOSTS), "--enable", "coap")
        self.authority = Authority(self.directory / "authority")
        for host in HOSTS:
            settings = self.directory / "cluster" / host / "edge.toml"
            settings.write_text(settings.read_text().replace("[coap]\n", "[coap]\n" + self.authority.settings.replace("coap.", "")))
        nodes = [self.start("node", index) for index in range(3)]
        self.edges = [self.start("edge", index) for index in range(2)]
        wait_for("the cluster", lambda: all(node.poll() is None for node in nodes) and all(map(self.is_ready, range(2))), 120)

    def banyan(self, *arguments: str) -> str:
        environment = {**os.environ, "XDG_CONFIG_HOME": str(self.directory)}
        return subprocess.check_output([BANYAN, *arguments], cwd=self.directory, env=environment, text=True, timeout=120)

    def spawn(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        with (Path(os.environ.get("ANJAY_LOGS", self.directory)) / f"{name}.log").open("a") as log:
            process = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        self.addCleanup(process.kill)
        return process

    def start(self, role: str, index: int) -> subprocess.Popen[bytes]:
        return self.spawn(f"{role}-{index}", str(BANYAN), role, "--config", f"{self.directory}/cluster/{HOSTS[index]}/{role}.toml")

    def is_ready(self, edge: int) -> bool:
        command = [BANYAN, "edge", "--ready", "--config", self.directory / "cluster" / HOSTS[edge] / "edge.toml"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def restart(self, edge: int, stop: signal.Signals, balancers: list[Balancer]) -> None:
        """Points the balancers at the other edge once this one has exited."""
        self.edges[edge].send_signal(stop)
        self.edges[edge].wait()
        for balancer in balancers:
            balancer.edge = 1 - edge
        self.edges[edge] = self.start("edge", edge)
        wait_for("the edge", lambda: self.is_ready(edge))

    def add(self, header: str, *lines: str) -> None:
        (self.directory / "devices.csv").write_text("\n".join((header, *lines)))
        self.banyan("ctl", "device", "import", "devices.csv", "--protocol", "lwm2m")

    def demo(self, name: str, balancer: Balancer, *options: str) -> subprocess.Popen[bytes]:
        return self.spawn(name, os.environ["ANJAY"], "--endpoint-name", name, "--server-uri", balancer.uri, *options)

    def log(self, name: str) -> str:
        return (Path(os.environ.get("ANJAY_LOGS", self.directory)) / f"{name}.log").read_text(errors="replace")

    def stored(self, name: str) -> int:
        command = ("get", f"/m2m/scls/{name}/containers/temperature", "-o", "csv", "--edge", f"https://{HOSTS[0]}:8443")
        try:
            return len(list(csv.DictReader(self.banyan(*command).splitlines())))
        except subprocess.CalledProcessError:
            return 0

    def wait_for_values(self, names: list[str]) -> None:
        for name, before in [(name, self.stored(name)) for name in names]:
            wait_for(f"values of {name}", lambda name=name, before=before: self.stored(name) >= before + 4, 90)

    def read(self, name: str) -> None:
        self.assertIn("Anjay", self.banyan("ctl", "device", "run", name, "read", "path=/3/0/0"))

    def test_a_session_survives_sigterm_and_sigkill(self) -> None:
        self.add("name,password,certificate", f"psk,{KEY},", f"moving,{KEY},", f"non,{KEY},", f"idle,{KEY},", "cert,,cert")
        for name in ("psk", "moving", "non", "cert"):
            self.banyan("ctl", "device", "set", name, f"lwm2m.observe={OBSERVED}", f"lwm2m.attributes={OBSERVED}?pmin=2&pmax=2")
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

        def unmatched() -> int:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{HOSTS[0]}:9091/metrics") as response:
                return sum(map(int, re.findall(r'event="unmatched"} (\d+)', response.read().decode())))

        wait_for("records without a session", lambda: unmatched() >= 3)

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
