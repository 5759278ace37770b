"""Fixtures: an SCL that runs for the whole test session."""

import os
import queue
import re
import subprocess
import threading
from pathlib import Path
from uuid import uuid4

import pytest

from banyan_client import Application

PROGRAMS = Path(os.environ["PROGRAMS"])
# Long enough for debug builds on a busy machine.
PATIENCE_S = 60


class Program:
    """A child process and its output lines."""

    def __init__(self, *command, **options):
        self.process = subprocess.Popen(
            list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options
        )
        self.lines, self.printed = queue.Queue(), []
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            self.lines.put(line)
        self.lines.put(None)

    def wait_for(self, pattern):
        """Waits for the next line that matches the pattern, and returns the match."""
        while True:
            try:
                line = self.lines.get(timeout=PATIENCE_S)
            except queue.Empty:
                line = None
            assert line is not None, f"no output line matches {pattern}\n{''.join(self.printed)}"
            self.printed.append(line)
            if found := re.search(pattern, line):
                return found[0]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        try:
            self.process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


@pytest.fixture(scope="session")
def scl_base():
    with Program(PROGRAMS / "banyan", "dev", "--listen", "127.0.0.1:0") as program:
        program.wait_for("Banyan is ready")
        yield program.wait_for(r"http://\S+/m2m")


@pytest.fixture
def application(scl_base):
    """A registered application that no other test uses."""
    with Application(scl_base, f"meter-{uuid4().hex[:8]}") as application:
        application.register()
        yield application
        application.deregister()


@pytest.fixture
def container(application):
    """An empty container."""
    return application.create_container("measured")
