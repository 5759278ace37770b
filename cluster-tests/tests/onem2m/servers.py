"""Runs ACME and Banyan as processes on the loopback interface."""

import contextlib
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
        self.processes = []

    def start(self, *command, **variables):
        """Starts a process without the caller's proxy variables, so that notifications go directly to the receiver."""
        environment = {"PATH": os.environ["PATH"], "HOME": self.directory, "TMPDIR": self.directory, **variables}
        with self.log.open("a") as log:
            self.processes.append(subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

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
def acme():
    with temporary_server("ACME") as server:
        (server.directory / "acme.ini").write_text(Path(__file__).with_name("acme.ini").read_text())
        server.start(sys.executable, "-c", START_ACME, "--headless", ACME_PORT=str(server.port))
        yield server


@contextlib.contextmanager
def banyan():
    """Runs one node and one edge, which need about a third of the CPU time of the three nodes in `banyan dev`."""
    binary = Path(os.environ["PROGRAMS"]) / "banyan"
    with temporary_server("Banyan") as server:
        node, edge = f"127.0.0.1:{free_port()}", f"127.0.0.1:{server.port}"
        (server.directory / "kek").write_text("5a" * 32)
        settings = {
            "node": f"""
                data = "{server.directory}/data"
                listen = "{node}"
                founders = ["{node}"]
                authorities = ["{edge}"]
                replication_factor = 1
                shards = 2
                keys.kek = "{server.directory}/kek"
            """,
            "edge": f"""
                listen = "{edge}"
                nodes = ["{node}"]
                open = true
                onem2m.enabled = true
            """,
        }
        for role, text in settings.items():
            (server.directory / f"{role}.toml").write_text(f'admin = "127.0.0.1:{free_port()}"\nplaintext = true\n{text}')
            server.start(binary, role, "--config", f"{role}.toml", RUST_LOG="warn")
        yield server
