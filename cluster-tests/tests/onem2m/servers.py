"""Runs ACME and Banyan as processes on the loopback interface."""

import configparser
import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

START_TIMEOUT = 120
# ACME resolves the host's name at startup, and does not start if that fails.
START_ACME = """
from acmecse.helpers import NetworkTools
NetworkTools.getIPAddress = lambda hostname=None: "127.0.0.1"
from acmecse.__main__ import main
main()
"""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Server:
    def __init__(self, name, port, directory):
        self.name, self.port, self.directory = name, port, directory
        self.log = directory / "output.log"
        self.commands, self.processes = [], []

    def start(self, *command, **variables):
        """Starts a process without the caller's proxy variables, so that notifications go directly to the receiver."""
        self.commands.append((command, variables))
        self.processes.append(self.spawn(command, variables))

    def spawn(self, command, variables):
        environment = {"PATH": os.environ["PATH"], "HOME": self.directory, "TMPDIR": self.directory, **variables}
        with self.log.open("a") as log:
            return subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    @contextlib.contextmanager
    def killed(self, index):
        """Kills a process, and starts it again with its data afterwards."""
        self.processes[index].kill()
        self.processes[index].wait()
        yield
        self.processes[index] = self.spawn(*self.commands[index])

    def wait_until(self, is_ready):
        deadline = time.monotonic() + START_TIMEOUT
        while not is_ready():
            if any(process.poll() is not None for process in self.processes) or time.monotonic() > deadline:
                sys.exit(f"{self.name} did not start:\n{self.log.read_text()}")
            time.sleep(0.2)


@contextlib.contextmanager
def temporary_server(name):
    with tempfile.TemporaryDirectory() as directory:
        server = Server(name, free_port(), Path(directory))
        try:
            yield server
        finally:
            for process in server.processes:
                process.kill()
                process.wait()


@contextlib.contextmanager
def acme(*overlays, **variables):
    """Runs ACME with acme.ini, in which the files in `overlays` replace settings."""
    settings = configparser.ConfigParser(interpolation=None)
    settings.optionxform = str
    settings.read(Path(__file__).with_name(name) for name in ("acme.ini", *overlays))
    with temporary_server("ACME") as server:
        with (server.directory / "acme.ini").open("w") as file:
            settings.write(file)
        server.start(sys.executable, "-c", START_ACME, "--headless", ACME_PORT=str(server.port), **variables)
        yield server


@contextlib.contextmanager
def banyan(node_count=1):
    """Runs the nodes and then an edge. One node needs about a third of the CPU time of the three nodes in `banyan dev`."""
    binary = Path(os.environ["PROGRAMS"]) / "banyan"
    with temporary_server("Banyan") as server:
        nodes, edge = [f"127.0.0.1:{free_port()}" for _ in range(node_count)], f"127.0.0.1:{server.port}"
        (server.directory / "kek").write_text("5a" * 32)
        node_settings = [
            f"""
                data = "{server.directory}/data{index}"
                listen = "{node}"
                founders = {json.dumps(nodes)}
                authorities = ["{edge}"]
                replication_factor = {node_count}
                shards = 2
                keys.kek = "{server.directory}/kek"
                request.rights_elsewhere_lease_ms = 1000
            """
            for index, node in enumerate(nodes)
        ]
        edge_settings = f"""
            listen = "{edge}"
            nodes = {json.dumps(nodes)}
            open = true
            onem2m.enabled = true
        """
        for index, (role, text) in enumerate([*(("node", text) for text in node_settings), ("edge", edge_settings)]):
            (server.directory / f"{index}.toml").write_text(f'admin = "127.0.0.1:{free_port()}"\nplaintext = true\n{text}')
            server.start(binary, role, "--config", f"{index}.toml", RUST_LOG="warn")
        yield server
