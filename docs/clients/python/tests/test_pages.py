"""Runs the code examples from the docs as a reader would: in order, against one SCL."""

import re
import sys
from pathlib import Path

import pytest
from conftest import Program

from banyan_client import Application

DOCS = Path(__file__).parents[3]
PRINTED = r"^```python\n(.*?)^```(?:\n\n```text\n(.*?)^```)?"


@pytest.mark.parametrize("page", ["clients/python/README.md", "api.md"])
def test_examples_print_the_documented_output(scl_base, page):
    programs = re.findall(PRINTED, (DOCS / page).read_text(), re.MULTILINE | re.DOTALL)
    assert programs
    for source, printed in programs:
        source = source.replace("http://127.0.0.1:8080/m2m", scl_base).replace("port=9000", "port=0")
        with Program(sys.executable, "-u", "-c", source) as program:
            for line in printed.splitlines():
                program.wait_for(f"^{re.escape(line)}$")
            if not printed:
                # A notification is printed after a delay, on an unpredictable line. Its value comes from the page.
                program.wait_for("230.5" if "notification" in source else r"\S")
            if "Listener" in source:
                program.process.stdin.write("\n")
                program.process.stdin.flush()
            # An example that polls a channel or follows a container runs until it is stopped.
            if "for notification in channel" not in source and ".follow(" not in source:
                assert program.process.wait(30) == 0
    with Application(scl_base, "meter") as meter:
        meter.register()
        meter.deregister()
