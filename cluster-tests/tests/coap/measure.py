"""Measures an edge: PROGRAMS=target/release cluster-tests/tests/coap/check measure"""

import ctypes
import os
import re
import socket
import statistics
import time
from pathlib import Path

from aiocoap import GET, POST, Code, Message
from cluster import IDENTITY, OWNER, ClusterTest
from dtls_client import OPENSSL, new_ssl
from wire import message

REQUESTS, TURNS = 1_000, 5
# Sessions are created until the machine's available memory falls to this value.
RESERVE_KIB = 2 << 20


class Session:
    """A DTLS session with its own source address. `leave` sends no alert, so the edge keeps the session."""

    def __init__(self, number, port):
        self.udp = socket.socket(type=socket.SOCK_DGRAM)
        self.udp.bind((f"127.{number // 62_500 + 1}.{number // 250 % 250}.{number % 250 + 1}", 0))
        self.udp.connect(("127.0.0.1", port))
        self.ssl = new_ssl(IDENTITY)
        OPENSSL.SSL_set_fd(self.ssl, self.udp.fileno())
        assert OPENSSL.SSL_connect(self.ssl) == 1

    def exchange(self, request):
        octets, answer = request.encode(), ctypes.create_string_buffer(2_048)
        OPENSSL.SSL_write(self.ssl, octets, len(octets))
        length = OPENSSL.SSL_read(self.ssl, answer, len(answer))
        return Message.decode(answer.raw[:length])

    def leave(self):
        OPENSSL.SSL_free(self.ssl)
        self.udp.close()


def available_kibibytes():
    return int(re.search(r"MemAvailable: +(\d+)", Path("/proc/meminfo").read_text())[1])


class Costs(ClusterTest):
    def microseconds(self):
        tasks = Path(f"/proc/{self.edge.process.pid}/task").iterdir()
        return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1_000

    def kibibytes(self):
        return int(Path(f"/proc/{self.edge.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1_024

    def test_requests(self):
        instances = self.container("meter")
        session = Session(0, self.edge.coaps)
        self.addCleanup(session.leave)
        web = self.enterContext(socket.create_connection(("127.0.0.1", self.edge.http)))

        def by_http(line, body=""):
            fields = f"Host: nscl\r\nFrom: {OWNER}\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}"
            web.sendall(f"{line} HTTP/1.1\r\n{fields}\r\n\r\n{body}".encode())
            return web.recv(65_536).startswith(b"HTTP/1.1 20")

        def by_coap(code, path, payload=b""):
            return session.exchange(message(code, path, payload)).code.is_successful()

        latest = f"{instances}/latest/content"
        ways = {
            "create by HTTP": lambda: by_http(f"POST {instances}", "21.5"),
            "create by DTLS": lambda: by_coap(POST, instances, b"21.5"),
            "read by HTTP": lambda: by_http(f"GET {latest}"),
            "read by DTLS": lambda: by_coap(GET, latest),
        }
        costs = {name: [] for name in ways}
        for _ in range(TURNS):
            for name, way in ways.items():
                before = self.microseconds()
                self.assertTrue(all(way() for _ in range(REQUESTS)), name)
                costs[name].append((self.microseconds() - before) / REQUESTS)
        for name, turns in costs.items():
            print(f"{name}: {statistics.median(turns):.0f} us of the edge's CPU")

    def test_sessions(self):
        self.edge = self.another_edge(settings="coap.sessions_max = 10_000_000")
        oldest, count = Session(0, self.edge.coaps), 1
        self.addCleanup(oldest.leave)
        memory, cpu, start = self.kibibytes(), self.microseconds(), time.monotonic()
        while available_kibibytes() > RESERVE_KIB:
            for number in range(count, count + 1_000):
                Session(number, self.edge.coaps).leave()
            count += 1_000
        rate, cost = count / (time.monotonic() - start), (self.microseconds() - cpu) / count
        self.assertEqual(self.edge.sessions(), count)
        self.assertEqual(oldest.exchange(message(GET, "/m2m/applications/nobody")).code, Code.NOT_FOUND)
        print(f"{count} sessions: {(self.kibibytes() - memory) / count:.0f} KiB each; {rate:.0f} handshakes a second, {cost:.0f} us each")
