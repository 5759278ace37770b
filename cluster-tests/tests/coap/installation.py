"""Runs the cluster that `banyan init` writes."""

import os
import subprocess
import tempfile
import unittest
import urllib.request
from pathlib import Path

from cluster import BANYAN, wait_for

HOSTS = [f"127.85.0.{number}" for number in (1, 2, 3)]
NODE_ADMIN, EDGE_ADMIN = 9090, 9091


def metrics(index: int, port: int) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{HOSTS[index]}:{port}/metrics") as response:
        return response.read().decode()


class InstallationTest(unittest.TestCase):
    def initialize(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="banyan-coap-")))
        self.logs = Path(os.environ.get("KEEP_LOGS", self.directory))
        self.banyan("init", "cluster", "--local", "--initial-members", ",".join(HOSTS), "--enable", "coap")

    def edit_settings(self, index: int, role: str, old: str, new: str) -> None:
        file = self.directory / "cluster" / HOSTS[index] / f"{role}.toml"
        self.assertIn(old, file.read_text())
        file.write_text(file.read_text().replace(old, new))

    def start_cluster(self, nodes: int, edges: int) -> None:
        self.nodes = [self.start("node", index) for index in range(nodes)]
        self.edges = [self.start("edge", index) for index in range(edges)]
        wait_for("the cluster", lambda: all(node.poll() is None for node in self.nodes) and all(map(self.is_ready, range(edges))), 120)

    def banyan(self, *arguments: str) -> str:
        environment = {**os.environ, "XDG_CONFIG_HOME": str(self.directory)}
        return subprocess.check_output([BANYAN, *arguments], cwd=self.directory, env=environment, text=True, timeout=600)

    def spawn(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        with (self.logs / f"{name}.log").open("a") as log:
            process = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        self.addCleanup(process.kill)
        return process

    def start(self, role: str, index: int) -> subprocess.Popen[bytes]:
        return self.spawn(f"{role}-{index}", str(BANYAN), role, "--config", f"{self.directory}/cluster/{HOSTS[index]}/{role}.toml")

    def is_ready(self, edge: int) -> bool:
        command = [BANYAN, "edge", "--ready", "--config", self.directory / "cluster" / HOSTS[edge] / "edge.toml"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def add(self, header: str, *lines: str) -> None:
        (self.directory / "devices.csv").write_text("\n".join((header, *lines)))
        self.banyan("ctl", "device", "import", "devices.csv", "--protocol", "lwm2m")
