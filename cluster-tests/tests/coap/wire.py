"""Individual CoAP messages over UDP, encoded and decoded by aiocoap, and a simulated NAT."""

import os
import select
import socket
import subprocess
import threading

from aiocoap import ACK, CON, EMPTY, RST, Message

CLIENT_HELLO = bytes.fromhex("16feff0000000000000000 0036 0100002a0000 00000000002a fefd" + "5a" * 32 + "00 00 0002c0a8 0100")


def udp_socket(address="127.0.0.1"):
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind((address, 0))
    return udp


def message(code, target="", payload=b"", **options):
    path, _, query = target.partition("?")
    result = Message(code=code, payload=payload, **options)
    result.opt.uri_path = [segment for segment in path.split("/") if segment]
    result.opt.uri_query = query.split("&") if query else []
    result.mtype, result.mid, result.token = CON, int.from_bytes(os.urandom(2)), os.urandom(4)
    return result


def reply(to, code=EMPTY, payload=b"", mtype=ACK, **options):
    result = Message(code=code, payload=payload, **options)
    result.mtype, result.mid, result.token = mtype, to.mid, b"" if code == EMPTY else to.token
    return result


def s_client(test, port, identity, key, *options):
    """Starts OpenSSL's client with a pre-shared key. Reading its output does not block."""
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-psk_identity", identity, "-psk", key, "-ign_eof", *options]
    client = test.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0))
    test.addCleanup(client.kill)
    os.set_blocking(client.stdout.fileno(), False)
    return client


class Peer:
    """A UDP socket through which a test exchanges messages with an edge."""

    def __init__(self, test, port, address="127.0.0.1"):
        self.udp = test.enterContext(udp_socket(address))
        self.server = ("127.0.0.1", port)

    def send(self, what):
        self.udp.sendto(what if isinstance(what, bytes) else what.encode(), self.server)

    def datagrams(self, seconds):
        """Returns all datagrams that arrive until the socket is idle for `seconds`. Sends no replies."""
        result = []
        while select.select([self.udp], [], [], seconds)[0]:
            result.append(self.udp.recv(2048))
        return result

    def receive(self, seconds=30):
        """Returns the next request or response. Replies to pings, and switches to the edge that sent the last datagram."""
        self.udp.settimeout(seconds)
        while True:
            octets, self.server = self.udp.recvfrom(2048)
            received = Message.decode(octets)
            if received.code != EMPTY:
                if received.code.is_response() and received.mtype == CON:
                    self.send(reply(received))
                return received
            if received.mtype == CON:
                self.send(reply(received, mtype=RST))

    def exchange(self, request):
        self.send(request)
        return self.response_to(request)

    def response_to(self, request):
        while (response := self.receive()).token != request.token:
            pass
        return response


class Nat:
    """Forwards one client's datagrams to `target` from a port that can change. Drops those for which `loses(is_from_client, data)` is true."""

    def __init__(self, test, target, loses=lambda *_: False):
        self.target = target
        self.loses, self.losses = loses, 0
        self.sockets = [test.enterContext(udp_socket()) for _ in range(3)]
        self.inside, self.outside, _ = self.sockets
        self.port = self.inside.getsockname()[1]
        self.is_open = True
        thread = threading.Thread(target=self.run)
        thread.start()
        test.addCleanup(thread.join)
        test.addCleanup(setattr, self, "is_open", False)

    def change_port(self):
        self.outside = self.sockets[2]

    def run(self):
        client = None
        while self.is_open:
            for ready in select.select([self.inside, self.outside], [], [], 0.05)[0]:
                octets, source = ready.recvfrom(4096)
                if self.loses(ready is self.inside, octets):
                    self.losses += 1
                elif ready is self.inside:
                    client = source
                    self.outside.sendto(octets, ("127.0.0.1", self.target))
                elif ready is self.outside:
                    self.inside.sendto(octets, client)
