"""Runs a node, an edge, a gateway and an exporter on the loopback, and reads what they tell Prometheus."""

import os
import socket
import subprocess
import time
from contextlib import ExitStack, contextmanager
from urllib.error import HTTPError, URLError
from urllib.request import urlopen

import pytest
import render

# From founding to the first answer.
WITHIN_S = 60

NODE = """
data = "{folder}/node"
listen = "127.0.0.1:{node}"
admin = "127.0.0.1:{node_admin}"
founders = ["127.0.0.1:{node}"]
plaintext = true
shards = 1
replication_factor = 1
"""

EDGE = """
listen = "127.0.0.1:{http}"
listen_tls = "127.0.0.1:{https}"
admin = "127.0.0.1:{edge_admin}"
nodes = ["127.0.0.1:{node}"]
plaintext = true

[tls]
certificate = "{etc}/https/tls.crt"
key = "{etc}/https/tls.key"

[mid]
listen_psk = "127.0.0.1:{mid}"
"""

GATEWAY = """
data = "{folder}/gateway"
listen = "127.0.0.1:{dia}"
admin = "127.0.0.1:{gateway_admin}"
scl_id = "gw"
public_uri = "http://gw.example.com"
open = true
reach.polling = true

[nscl]
base = "http://nscl.example.com/m2m"
edges = ["127.0.0.1:{nobody}"]
plaintext = true
"""

PORTS = ["node", "node_admin", "http", "https", "edge_admin", "mid", "dia", "gateway_admin", "export", "nobody"]


def scraped(etc, folder):
    """The pages of all four, once a request was answered and everything that repeats itself has begun."""
    if "PROGRAMS" not in os.environ:
        pytest.skip("PROGRAMS does not name the folder of banyan and banyan-edge")
    ports = free_ports()
    with ExitStack() as running:
        for program, settings in [(["banyan", "node"], NODE), (["banyan-edge"], EDGE), (["banyan", "gateway"], GATEWAY)]:
            file = folder / f"{program[-1]}.toml"
            file.write_text(settings.format(folder=folder, etc=etc, **ports))
            running.enter_context(run([*program, "--config", file], folder / f"{program[-1]}.log"))
        until(lambda: ask(ports["edge_admin"], "/readyz")[0] == 200)
        assert (answer := ask(ports["http"], "/m2m/applications"))[0] == 402, answer
        pages = [("node_admin", "banyan_clock_offset_seconds{"), ("edge_admin", "banyan_edge_mid_closures_total"), ("gateway_admin", "banyan_ready 1")]
        texts = [until(lambda: page(ports[admin], sign)) for admin, sign in pages]
        export = ["banyan", "export", "#", f"--to={folder}/lake", "--every=1h", f"--edge=http://127.0.0.1:{ports['dia']}"]
        running.enter_context(run([*export, f"--metrics=127.0.0.1:{ports['export']}"], folder / "export.log"))
        return [*texts, until(lambda: page(ports["export"], "banyan_export_rows_total"))]


def free_ports():
    """Held all at once, so that none is given out twice."""
    with ExitStack() as held:
        sockets = {name: held.enter_context(socket.create_server(("127.0.0.1", 0))) for name in PORTS}
        return {name: one.getsockname()[1] for name, one in sockets.items()}


@contextmanager
def run(command, log):
    command = [render.CHART.parent.parent / os.environ["PROGRAMS"] / command[0], *command[1:]]
    with log.open("w") as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
        try:
            yield
            assert process.poll() is None, log.read_text()
        finally:
            process.kill()


def ask(port, path):
    """Status and text; 0: nobody is there yet."""
    try:
        with urlopen(f"http://127.0.0.1:{port}{path}", timeout=5) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as refused:
        return refused.code, ""
    except URLError:
        return 0, ""


def page(port, sign):
    text = ask(port, "/metrics")[1]
    return text if f"\n{sign}" in text else None


def until(found):
    end = time.monotonic() + WITHIN_S
    while time.monotonic() < end:
        if answer := found():
            return answer
        time.sleep(0.05)
    raise TimeoutError(f"not within {WITHIN_S} s")
