"""Runs a node and its edges as processes, and sends HTTP requests to them."""

import json
import os
import re
import socket
import subprocess
import tempfile
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

BANYAN = Path(os.environ["PROGRAMS"]) / "banyan"
IDENTITY, KEY, OWNER = "meter", "sesame", "/m2m/applications/meter"
KEYS = f'coap.keys = [{{ identity = "{IDENTITY}", key_hex = "{KEY.encode().hex()}", entity = "{OWNER}" }}]'
KNOWN_ADDRESS = "127.0.0.7"
LOGIN = ("-u", IDENTITY, "-k", KEY)
PORTS = 400
FIRST_PORT = 7000 + PORTS * int(os.environ.get("PORT_RANGE", "0"))


def free_port():
    """Returns a port that is free for TCP and UDP, below the kernel's ephemeral range."""
    while True:
        port = FIRST_PORT + int.from_bytes(os.urandom(2)) % PORTS
        try:
            with socket.create_server(("127.0.0.1", port)), socket.socket(type=socket.SOCK_DGRAM) as udp:
                udp.bind(("127.0.0.1", port))
        except OSError:
            continue
        if port not in free_port.taken:
            free_port.taken.add(port)
            return port


free_port.taken = set()


def wait_for(what, probe, seconds=30):
    end = time.monotonic() + seconds
    while not (result := probe()):
        assert time.monotonic() < end, f"timed out after {seconds} s waiting for: {what}"
        time.sleep(0.05)
    return result


def http(port, method, path, body=None, headers=None):
    """Returns the status, the body and the headers of the response; the status is 0 if the connection fails."""
    fields = {"Host": "nscl", "From": "/m2m", "Accept": "application/json, */*;q=0.1", "Content-Type": "application/json", **(headers or {})}
    octets = json.dumps(body).encode() if isinstance(body, dict) else body
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", octets, fields, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.read(), response.headers
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read(), error.headers
    except urllib.error.URLError:
        return 0, b"", {}


def libcoap(*arguments, library="openssl"):
    command = [f"coap-client-{library}", *map(str, arguments)]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", timeout=200, check=False).stdout


class Program:
    def __init__(self, folder, role, settings, *arguments, binary=BANYAN):
        self.admin = free_port()
        file = folder / f"{role}-{self.admin}.toml"
        file.write_text(f'admin = "127.0.0.1:{self.admin}"\n{settings}')
        self.log = file.with_suffix(".log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen([binary, role, "--config", file, *arguments], stdout=log, stderr=log)

    def wait_until_ready(self):
        def is_ready():
            assert self.process.poll() is None, self.log.read_text()
            return http(self.admin, "GET", "/readyz")[0] == 200

        wait_for("ready", is_ready, 60)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Edge(Program):
    def __init__(self, folder, node, is_open, settings="", binary=BANYAN):
        self.http, self.coap, self.coaps = free_port(), free_port(), free_port()
        settings = f"""
            listen = "127.0.0.1:{self.http}"
            nodes = ["{node}"]
            plaintext = true
            {"open" if is_open else "plaintext_credentials"} = true
            onem2m.enabled = true
            {settings}
            coap.plain = [{{ source = "{KNOWN_ADDRESS}", entity = "{OWNER}" }}]
            coap.listen = "127.0.0.1:{self.coap}"
            coap.listen_tcp = "127.0.0.1:{self.coap}"
            coap.listen_dtls = "127.0.0.1:{self.coaps}"
            coap.public_host = "127.0.0.1"
            {"" if "coap.awake_ms" in settings else "coap.awake_ms = 1000"}
        """
        self.secrets = folder / f"secrets-{self.http}.toml"
        password = f'credentials = [{{ user = "{IDENTITY}", password = "{KEY}", entity = "{OWNER}" }}]'
        self.secrets.write_text(f"{KEYS}\n{'' if is_open else password}")
        super().__init__(folder, "edge", settings, "--credentials", self.secrets, binary=binary)

    def replace_secrets(self, text):
        new = self.secrets.with_suffix(".new")
        new.write_text(text)
        new.replace(self.secrets)

    def metric(self, series):
        return int(re.search(rf"^{re.escape(series)} (\d+)", http(self.admin, "GET", "/metrics")[1].decode(), re.MULTILINE)[1])

    def sessions(self):
        return self.metric("banyan_edge_coap_sessions")


class ClusterTest(unittest.TestCase):
    """The tests of a class share one node and one long-lived edge."""

    binary = BANYAN
    edge_settings = ""

    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.node = f"127.0.0.1:{free_port()}"
        (cls.folder / "kek").write_text("5a" * 32)
        settings = f"""
            data = "{cls.folder}/data"
            listen = "{cls.node}"
            founders = ["{cls.node}"]
            authorities = ["nscl"]
            replication_factor = 1
            shards = 2
            plaintext = true
            keys.kek = "{cls.folder}/kek"
        """
        cls.node_program = Program(cls.folder, "node", settings, binary=cls.binary)
        cls.addClassCleanup(cls.node_program.kill)
        cls.node_program.wait_until_ready()
        cls.edge = Edge(cls.folder, cls.node, is_open=True, settings=cls.edge_settings, binary=cls.binary)
        cls.addClassCleanup(cls.edge.kill)
        cls.edge.wait_until_ready()

    def tearDown(self):
        for log in self.folder.glob("*.log"):
            text = log.read_text()
            if "SHOW_LOGS" in os.environ:
                print(text)
            self.assertNotIn("panicked", text)

    def another_edge(self, is_open=True, settings=""):
        edge = Edge(self.folder, self.node, is_open, settings, self.binary)
        self.addCleanup(edge.kill)
        edge.wait_until_ready()
        return edge

    def ask(self, status, method, path, body=None, **headers):
        """Sends a request, asserts the response status and returns the body."""
        actual, text, _ = http(self.edge.http, method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        self.assertEqual(actual, status, text)
        return text

    def location(self, status, path, body):
        """Sends a POST and returns the path from the Location header."""

        def post():
            response = http(self.edge.http, "POST", path, body)
            # An overloaded node rejects the request without executing it.
            return None if response[0] == 503 and b"too many requests in flight" in response[1] else response

        actual, text, headers = wait_for("the node has capacity", post)
        self.assertEqual(actual, status, text)
        return urllib.parse.urlsplit(headers["Location"]).path

    def text_at(self, path):
        return http(self.edge.http, "GET", path)[1].decode()

    def wait_for_text(self, path, wanted, seconds=30):
        try:
            wait_for(f"{wanted} at {path}", lambda: wanted in self.text_at(path), seconds)
        except AssertionError as error:
            self.fail(f"{error}: {self.text_at(path)}")

    def container(self, name):
        """Creates an application with a container; returns the path of its contentInstances."""
        application = f"/m2m/applications/{name}"
        self.ask(201, "POST", "/m2m/applications", {"application": {"appId": name}}, From=application)
        self.ask(201, "POST", f"{application}/containers", {"container": {"id": "data"}}, From=application)
        return f"{application}/containers/data/contentInstances"

    def store(self, instances, text):
        self.ask(201, "POST", instances, text.encode(), Content_Type="text/plain")

    def count(self, instances):
        return json.loads(self.ask(200, "GET", instances))["contentInstances"]["currentNrOfInstances"]

    def ctl(self, *arguments):
        result = subprocess.run([self.binary, "ctl", "--profile", "", "--node", self.node, *arguments], capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout
