"""A mock LwM2M 1.1 meter in queue mode, with the retransmission and deduplication of RFC 7252. One event loop runs thousands."""

import asyncio
import collections
import json
import random
import resource
import struct
import time

from aiocoap import ACK, CON, EMPTY, GET, POST, RST, Code, Message
from cluster import KEY
from dtls_client import DtlsClient
from wire import message, reply

SENML_JSON, SENML_CBOR = 110, 112
OBSERVED, SENT, EXECUTABLE = "/3303/0/5700", "/3304/0/5700", "/3303/0/5605"
# The value in responses to Read and Observe, which are not confirmable.
UNCONFIRMED = -1
RESOURCES = {"/3/0/0": "Acme", "/3/0/1": "Meter", "/3/0/3": "1.0", OBSERVED: UNCONFIRMED, SENT: UNCONFIRMED}
TRANSMISSIONS, EXCHANGE_LIFETIME = 5, 247
CBOR_LABELS = {"n": 0, "v": 2, "vs": 3, "t": 6}


def provision(test, names):
    """Adds meters with keys to the registry, and allows this process a socket for each."""
    file = test.folder / "meters.csv"
    for start in range(0, len(names), 2_000):
        file.write_text("name,password\n" + "".join(f"{name},{KEY}\n" for name in names[start : start + 2_000]))
        test.ctl("device", "import", file, "--protocol", "lwm2m")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def cbor(item):
    """Encodes SenML whose lists and strings are shorter than 24."""
    if isinstance(item, list):
        return bytes([0x80 + len(item)]) + b"".join(map(cbor, item))
    if isinstance(item, dict):
        return bytes([0xA0 + len(item)]) + b"".join(bytes([CBOR_LABELS[label]]) + cbor(value) for label, value in item.items())
    return bytes([0x60 + len(item)]) + item.encode() if isinstance(item, str) else struct.pack(">Bd", 0xFB, item)


def senml(values, content_format, timestamp=None):
    stamp = {"t": timestamp} if timestamp else {}
    records = [{"n": path, "vs" if isinstance(value, str) else "v": value, **stamp} for path, value in values.items()]
    return {"payload": cbor(records) if content_format == SENML_CBOR else json.dumps(records).encode(), "content_format": content_format}


class Meter:
    """The network calls `receive` with each datagram, and the meter calls `transmit`."""

    def __init__(self, name, is_secure, transmit, ack_timeout=2):
        self.name, self.is_secure, self.transmit, self.ack_timeout = name, is_secure, transmit, ack_timeout
        self.dtls = self.location = self.request = self.response = None
        self.mid, self.sequence, self.last_heard = random.randrange(1 << 16), 0, 0
        self.observations, self.replies = {}, {}
        self.executions = collections.Counter()
        self.received = asyncio.Event()

    def log(self, direction, what):
        """Subclasses may record each message."""

    async def until(self, condition, seconds):
        """Waits for a datagram that makes the condition true. Returns false after a timeout."""
        try:
            async with asyncio.timeout(seconds):
                while not condition():
                    self.received.clear()
                    await self.received.wait()
        except TimeoutError:
            return False
        return True

    def is_connected(self):
        return not self.is_secure or (self.dtls and self.dtls.is_open())

    async def connect(self):
        while not self.is_connected():
            self.log(">", "ClientHello")
            self.dtls, self.replies = DtlsClient(self.name, self.transmit), {}
            for _ in range(2**TRANSMISSIONS):
                if await self.until(lambda: self.dtls.is_closed or self.dtls.is_open(), self.ack_timeout):
                    break
                self.dtls.retransmit_if_due()

    def numbered(self, what):
        what.mid = self.mid = (self.mid + 1) % (1 << 16)
        return what

    def send(self, what):
        self.log(">", what)
        (self.dtls.write if self.is_secure else self.transmit)(what.encode())

    async def confirm(self, what):
        """Returns the acknowledgement or Reset of a message. After a timeout, drops the DTLS session and returns None."""
        await self.connect()
        self.request, self.response = self.numbered(what), None
        delay = self.ack_timeout * random.uniform(1, 1.5)
        for attempt in range(TRANSMISSIONS):
            self.send(what)
            if await self.until(lambda: self.response or not self.is_connected(), delay * 2**attempt):
                return self.response
        self.dtls = None
        return None

    async def update(self):
        """Sends Update, or Register if necessary, until the server accepts one."""
        while True:
            if self.location:
                response = await self.confirm(message(POST, self.location))
            else:
                self.observations.clear()
                target = f"/rd?ep={self.name}&lt=86400&lwm2m=1.1&b=U&Q"
                response = await self.confirm(message(POST, target, b"</1/0>,</3/0>,</3303/0>,</3304/0>", content_format=40))
            if response:
                assert response.code.is_successful(), f"{self.name}: {self.request.opt.uri_path} got {response.code} {response.payload}"
                self.location = self.location or "/".join(response.opt.location_path)
                return

    def notification(self, value, timestamp=None, mtype=CON):
        token, content_format = self.observations[OBSERVED]
        self.sequence += 1
        result = message(Code.CONTENT, observe=self.sequence, **senml({OBSERVED: value}, content_format, timestamp))
        result.token, result.mtype = token, mtype
        return result

    def receive(self, datagram):
        if self.is_secure and not self.dtls:
            return
        for plaintext in self.dtls.read(datagram) if self.is_secure else [datagram]:
            received, self.last_heard = Message.decode(plaintext), time.monotonic()
            self.log("<", received)
            if received.mtype in (ACK, RST):
                if self.request and received.mid == self.request.mid:
                    self.response = self.response or received
            elif received.code == EMPTY:
                self.send(reply(received, mtype=RST))
            else:
                self.replies = {mid: entry for mid, entry in self.replies.items() if entry[0] > self.last_heard}
                if received.mid not in self.replies:
                    self.replies[received.mid] = (self.last_heard + EXCHANGE_LIFETIME, self.serve(received))
                self.send(self.replies[received.mid][1])
        self.received.set()

    def serve(self, request):
        path = "/" + "/".join(request.opt.uri_path)
        if (request.code, path) == (POST, EXECUTABLE):
            self.executions[request.payload.decode()] += 1
        if request.code != GET:
            return reply(request, Code.CHANGED)
        values = {name: value for name, value in RESOURCES.items() if f"{name}/".startswith(f"{path}/")}
        content_format = SENML_CBOR if request.opt.accept is None else request.opt.accept
        if not values or content_format not in (SENML_JSON, SENML_CBOR):
            return reply(request, Code.NOT_ACCEPTABLE if values else Code.NOT_FOUND)
        response = reply(request, Code.CONTENT, **senml(values, content_format))
        if request.opt.observe == 0:
            self.observations[path] = (request.token, content_format)
            response.opt.observe = self.sequence = self.sequence + 1
        elif request.opt.observe == 1 and self.observations.get(path, [None])[0] == request.token:
            del self.observations[path]
        return response
