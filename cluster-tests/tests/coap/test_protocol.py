"""Requirements of RFC 7252, 7959 and 8323 that client libraries do not exercise."""

import socket

from aiocoap import GET, NON, POST, PUT, RST, Code, Message
from aiocoap.optiontypes import OpaqueOption
from cluster import ClusterTest, libcoap
from wire import Peer, message

EMPTY, CSM, PING, ABORT = b"\x00\x00", b"\x00\xe1", b"\x00\xe2", 0xE5
ACCEPT = 17


class Connection:
    """A CoAP over TCP connection whose first bytes are `greeting`."""

    def __init__(self, test, greeting):
        self.tcp = test.enterContext(socket.create_connection(("127.0.0.1", test.edge.coap), timeout=30))
        self.stream = test.enterContext(self.tcp.makefile("rb"))
        test.assertEqual(self.receive().code, Code.CSM)
        self.tcp.sendall(greeting)

    def exchange(self, request):
        options = request.opt.encode()
        self.tcp.sendall(bytes([0xD0 | len(request.token), len(options) - 13, request.code]) + request.token + options)
        return self.receive()

    def receive(self):
        """Returns the next message, and sets `size` to its length."""
        nibble, token = divmod(self.stream.read(1)[0], 16)
        extension, base = {13: (1, 13), 14: (2, 269)}.get(nibble, (0, nibble))
        rest = self.stream.read(1 + token + base + int.from_bytes(self.stream.read(extension)))
        self.size = 1 + extension + len(rest)
        return Message.decode(bytes([0x40 | token, rest[0], 0, 0]) + rest[1:])


class Protocol(ClusterTest):
    def test_discovery_lists_the_entry_points_without_a_credential(self):
        uri = f"coap://127.0.0.1:{self.another_edge(is_open=False).coap}/.well-known/core"
        tree, directory = '</m2m>;ct="41 50"', '</rd>;rt="core.rd"'
        for query, links in (("", f"{tree},{directory}"), ("?rt=core.rd*", directory), ("?ct=50", tree), ("?href=/other", "")):
            self.assertEqual(libcoap("-B", 20, uri + query).strip(), links)
        self.assertIn("4.05", libcoap("-B", 20, "-m", "delete", uri))

    def test_invalid_methods_and_options_are_rejected(self):
        peer, target = Peer(self, self.edge.coap), "/m2m?RequestingEntity=/m2m"
        repeated = message(GET, target, accept=50)
        repeated.opt.add_option(OpaqueOption(ACCEPT, b"\x29"))
        for request, code in (
            (message(Code(8), target), Code.METHOD_NOT_ALLOWED),
            (repeated, Code.BAD_OPTION),
            (message(GET, target, block2=(0, False, 7)), Code.BAD_REQUEST),
            (message(POST, target, b"x" * 1_024, block1=(0, True, 7)), Code.BAD_REQUEST),
        ):
            self.assertEqual(peer.exchange(request).code, code)
        repeated.mtype = NON
        peer.send(repeated)
        self.assertEqual(Message.decode(peer.udp.recv(2048)).mtype, RST)

    def test_an_upload_has_the_content_format_of_its_first_block(self):
        instances, peer = self.container("upload"), Peer(self, self.edge.coap)
        target = f"{instances}?RequestingEntity=upload"
        for second_format, code in ((0, Code.REQUEST_ENTITY_INCOMPLETE), (None, Code.CREATED)):
            self.assertEqual(peer.exchange(message(POST, target, b"x" * 16, block1=(0, True, 0), content_format=42)).code, Code.CONTINUE)
            self.assertEqual(peer.exchange(message(POST, target, b"x", block1=(1, False, 0), content_format=second_format)).code, code)
        self.assertEqual(self.count(instances), 1)
        self.assertIn("application/octet-stream", self.text_at(f"{instances}/latest"))

    def test_if_none_match_in_the_first_block_applies_to_the_upload(self):
        peer, body = Peer(self, self.edge.coap), b'{"container": {}}'
        target = self.container("exists").removesuffix("/contentInstances") + "?RequestingEntity=exists"
        self.assertEqual(peer.exchange(message(PUT, target, body[:16], block1=(0, True, 0), if_none_match=True)).code, Code.CONTINUE)
        self.assertEqual(peer.exchange(message(PUT, target, body[16:], block1=(1, False, 0))).code, Code.PRECONDITION_FAILED)

    def test_a_missing_csm_or_a_critical_signaling_option_aborts_a_connection(self):
        # The Abort for a CSM names the option in Bad-CSM-Option.
        for greeting, options in ((PING, b""), (b"\x10\xe1\x90", b"\x21\x09"), (CSM + b"\x10\xe2\x90", b"")):
            connection = Connection(self, greeting)
            abort = connection.receive()
            self.assertEqual((abort.code, abort.opt.encode(), connection.stream.read()), (ABORT, options, b""))
        self.assertEqual(Connection(self, EMPTY + b"\x10\xe1\x80" + PING).receive().code, Code.PONG)

    def test_no_message_exceeds_the_max_message_size_of_the_peer(self):
        instances = self.container("tcp")
        self.store(instances, "A" * 700)
        target = f"{instances}/latest/content?RequestingEntity=tcp"
        connection = Connection(self, b"\x30\xe1\x22" + (256).to_bytes(2))

        def download(response):
            self.assertLessEqual(connection.size, 256)
            number, has_more, exponent = response.opt.block2
            return response.payload + (download(connection.exchange(message(GET, target, block2=(number + 1, False, exponent)))) if has_more else b"")

        self.assertEqual(download(connection.exchange(message(GET, target, observe=0))), b"A" * 700)
        self.store(instances, "B" * 700)
        self.assertEqual(download(connection.receive()), b"B" * 700)
        tiny = Connection(self, b"\x20\xe1\x21\x40")
        self.assertEqual(tiny.exchange(message(GET, f"{instances}/missing?RequestingEntity=tcp")).code, Code.NOT_FOUND)
        self.assertLessEqual(tiny.size, 64)
