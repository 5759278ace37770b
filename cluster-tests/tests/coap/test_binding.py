"""CoAP requests from libcoap and aiocoap."""

import asyncio
import os
import random
import re
import subprocess

import aiocoap
from aiocoap import DELETE, GET, POST, PUT, RST, Code, Message
from aiocoap.optiontypes import OpaqueOption
from cluster import (
    IDENTITY,
    KEY,
    KEYS,
    KNOWN_ADDRESS,
    LOGIN,
    OWNER,
    ClusterTest,
    Program,
    free_port,
    libcoap,
    wait_for,
)
from wire import CLIENT_HELLO, Nat, Peer, message

JSON, OCTETS = 50, 42
DTLS_ALERT = 21


class Requests(ClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.instances = cls().container("meter")

    def test_libcoap_can_use_all_methods_over_all_transports(self):
        plain = (f"127.0.0.1:{self.edge.coap}", f"?RequestingEntity={OWNER}", ())
        secure = (f"127.0.0.1:{self.edge.coaps}", "", LOGIN)
        ways = [("coap", "openssl", *plain), ("coap+tcp", "openssl", *plain), ("coaps", "openssl", *secure), ("coaps", "gnutls", *secure)]
        for scheme, library, host, query, login in ways:
            with self.subTest(scheme=scheme, library=library):
                containers = f"{scheme}://{host}{OWNER}/containers"
                options = ("-B", 20, "-A", JSON, "-t", JSON, *login)
                libcoap(*options, "-m", "post", "-e", '{"container": {"id": "c"}}', containers + query, library=library)
                libcoap(*options, "-m", "put", "-e", '{"container": {"maxNrOfInstances": 7}}', f"{containers}/c{query}", library=library)
                self.assertIn('"maxNrOfInstances":7', libcoap(*options, f"{containers}/c{query}", library=library))
                libcoap(*options, "-m", "delete", f"{containers}/c{query}", library=library)
                self.ask(404, "GET", f"{OWNER}/containers/c")

    def test_aiocoap_can_use_all_methods_block_transfers_and_conditional_requests(self):
        async def run(base):
            context = await aiocoap.Context.create_client_context()
            context.client_credentials.load_from_dict({"coaps://*": {"dtls": {"psk": KEY.encode(), "client-identity": IDENTITY.encode()}}})

            async def ask(code, path, **options):
                return await context.request(Message(code=code, uri=f"{base}{path}?RequestingEntity={OWNER}", **options)).response

            container = f"{OWNER}/containers/a"
            created = await ask(POST, f"{OWNER}/containers", payload=b'{"container": {"id": "a"}}', content_format=JSON)
            self.assertEqual((created.code, "/" + "/".join(created.opt.location_path)), (Code.CREATED, container))
            tag = (await ask(GET, container, accept=JSON)).opt.etag
            self.assertEqual((await ask(GET, container, accept=JSON, etags=[tag])).code, Code.VALID)
            change = {"payload": b'{"container": {"maxNrOfInstances": 3}}', "content_format": JSON, "if_match": [tag]}
            self.assertEqual((await ask(PUT, container, **change)).code, Code.CHANGED)
            self.assertEqual((await ask(PUT, container, **change)).code, Code.PRECONDITION_FAILED)
            content = os.urandom(70_000)
            self.assertEqual((await ask(POST, f"{container}/contentInstances", payload=content, content_format=OCTETS)).code, Code.CREATED)
            self.assertEqual((await ask(GET, f"{container}/contentInstances/latest/content")).payload, content)
            self.assertEqual((await ask(DELETE, container)).code, Code.DELETED)
            self.assertEqual((await ask(GET, container)).code, Code.NOT_FOUND)
            await context.shutdown()

        for scheme, port in (("coap", self.edge.coap), ("coap+tcp", self.edge.coap), ("coaps", self.edge.coaps)):
            with self.subTest(scheme):
                asyncio.run(run(f"{scheme}://127.0.0.1:{port}"))

    def test_a_retransmitted_post_creates_one_instance_even_at_another_edge(self):
        instances, first = self.container("once"), self.another_edge()
        peer = Peer(self, first.coap)
        request = message(POST, f"{instances}?RequestingEntity=once", b"21.5")
        places = [peer.exchange(request).opt.location_path for _ in range(2)]
        first.kill()
        peer.server = ("127.0.0.1", self.edge.coap)
        response = peer.exchange(request)
        self.assertEqual((response.code, self.count(instances)), (Code.CREATED, 1))
        self.assertEqual(places, [response.opt.location_path] * 2)
        # A token may be reused.
        request.mid = (request.mid + 1) % 65_536
        self.assertEqual((peer.exchange(request).code, self.count(instances)), (Code.CREATED, 2))

    def test_devices_that_start_with_the_same_message_id_and_no_token_are_distinguished(self):
        instances = self.container("clockless")
        one, other = Peer(self, self.edge.coap), Peer(self, self.edge.coap)
        for peer, value in ((one, b"1"), (other, b"1"), (one, b"2")):
            request = message(POST, f"{instances}?RequestingEntity=clockless", value)
            request.mid, request.token = 0, b""
            self.assertEqual(peer.exchange(request).code, Code.CREATED)
        self.assertEqual(self.count(instances), 3)

    def test_a_client_hello_gets_one_short_response(self):
        peer = Peer(self, self.edge.coaps)
        peer.send(CLIENT_HELLO)
        (answer,) = peer.datagrams(4)
        # A HelloVerifyRequest in a DTLS 1.2 record, which old versions of tinydtls require.
        self.assertEqual((answer[:3].hex(), answer[13]), ("16fefd", 3))
        self.assertLessEqual(len(answer), len(CLIENT_HELLO))

    def test_a_device_can_handshake_again_from_the_same_port_after_a_power_loss(self):
        edge = self.another_edge(is_open=False)
        # The old session is never closed.
        nat = Nat(self, edge.coaps, lambda is_from_client, octets: is_from_client and octets[0] == DTLS_ALERT)
        for _ in range(2):
            self.assertIn('appId="meter"', libcoap(*LOGIN, "-B", 20, f"coaps://127.0.0.1:{nat.port}{OWNER}"))
        wait_for("two lost alerts, and one session", lambda: (nat.losses, edge.sessions()) == (2, 1))

    def test_a_wrong_key_and_an_unknown_identity_look_the_same(self):
        def attempt(identity, key):
            text = libcoap("-B", 3, "-v", 7, "-u", identity, "-k", key, f"coaps://127.0.0.1:{self.edge.coaps}/m2m")
            self.assertNotIn("sclBase", text)
            return {line.split(": ")[-1] for line in text.splitlines() if "received" in line or "alert" in line}

        wrong_key = attempt(IDENTITY, "guess")
        self.assertTrue(wrong_key)
        self.assertEqual(wrong_key, attempt("nobdy", KEY))

    def test_a_closed_edge_accepts_only_keys_passwords_and_listed_addresses(self):
        edge = self.another_edge(is_open=False)
        self.assertEqual(Peer(self, edge.coap).exchange(message(GET, f"{OWNER}?RequestingEntity={OWNER}")).code, Code.UNAUTHORIZED)
        self.assertEqual(Peer(self, edge.coap).exchange(message(POST, "/rd?ep=stranger", b"</3/0>")).code, Code.FORBIDDEN)
        for password, code in ((KEY, Code.CONTENT), ("guess", Code.UNAUTHORIZED)):
            self.assertEqual(Peer(self, edge.coap).exchange(message(GET, f"{OWNER}?Authorization={IDENTITY}:{password}")).code, code)
        self.assertEqual(Peer(self, edge.coap, KNOWN_ADDRESS).exchange(message(GET, OWNER)).code, Code.CONTENT)
        uri = f"coaps://127.0.0.1:{edge.coaps}{OWNER}"
        self.assertIn('appId="meter"', libcoap(*LOGIN, uri))
        self.assertIn("STATUS_FORBIDDEN", libcoap(*LOGIN, f"{uri}?RequestingEntity=/m2m"))

    def test_a_gateway_accepts_coap_from_its_devices(self):
        port = free_port()
        settings = f"""
            data = "{self.folder}/gateway"
            listen = "127.0.0.1:{free_port()}"
            scl_id = "gateway"
            public_uri = "http://gateway.invalid"
            nscl = {{ base = "http://nscl/m2m", edges = ["127.0.0.1:{self.edge.http}"], plaintext = true }}
            reach.polling = true
            coap.listen_dtls = "127.0.0.1:{port}"
            {KEYS}
        """
        self.addCleanup(Program(self.folder, "gateway", settings).kill)
        applications = f"coaps://127.0.0.1:{port}/m2m/applications"
        register = (*LOGIN, "-B", 3, "-m", "post", "-e", '{"application": {"appId": "meter"}}', applications)
        wait_for("a second registration to be rejected", lambda: "STATUS_CONFLICT" in libcoap(*register))
        self.assertIn('appId="meter"', libcoap(*LOGIN, f"{applications}/meter"))

    def test_an_unverified_source_gets_at_most_136_bytes(self):
        self.store(self.instances, "x" * 5_000)
        query = f"?RequestingEntity={OWNER}"
        requests = [
            message(GET, OWNER + query),
            message(GET, f"{self.instances}/latest/content{query}", observe=0),
            message(GET, f"{self.instances}/latest/content{query}", block2=(1, False, 6)),
            message(POST, f"{OWNER}/containers{query}", b'{"container": {"id": "large"}}'),
            message(POST, f"{OWNER}/containers{query}", b"<wrong/>"),
            message(POST, "/rd?ep=spoofed", b"</3/0>,</3303/0>"),
            message(POST, "/rd?ep=rooted", b'</a-long-root-path>;rt="oma.lwm2m",</a-long-root-path/3/0>'),
            message(POST, "/bs?ep=spoofed"),
        ]
        peers = [Peer(self, self.edge.coap) for _ in requests]
        for peer, request in zip(peers, requests, strict=True):
            peer.send(request)
        received = [peers[0].datagrams(8)] + [peer.datagrams(0) for peer in peers[1:]]
        for request, datagrams in zip(requests, received, strict=True):
            self.assertIn(sum(map(len, datagrams)), range(1, 137), (request, datagrams))

    def test_requests_above_the_source_rate_limit_are_dropped_and_other_sources_are_served(self):
        edge = self.another_edge(settings="limits.source_requests_per_second = 5")
        loud, quiet = Peer(self, edge.coap, "127.0.0.8"), Peer(self, edge.coap, "127.0.0.9")
        self.store(self.instances, "short")
        target = f"{self.instances}/latest/content?RequestingEntity={OWNER}"
        for _ in range(100):
            loud.send(message(GET, target))
        self.assertEqual(quiet.exchange(message(GET, target)).code, Code.CONTENT)
        self.assertIn(len(loud.datagrams(2)), range(1, 50))

    def test_bad_input_is_rejected_or_ignored(self):
        peer = Peer(self, self.edge.coap)
        target = f"{self.instances}?RequestingEntity={OWNER}"
        critical = message(GET, target)
        critical.opt.add_option(OpaqueOption(2_049, b"?"))
        self.assertEqual(peer.exchange(critical).code, Code.BAD_OPTION)
        elective = message(GET, target)
        elective.opt.add_option(OpaqueOption(3_332, b"SHSW-1#1#2"))
        self.assertEqual(peer.exchange(elective).code, Code.CONTENT)
        self.assertEqual(peer.exchange(message(POST, target, b"x" * 16, block1=(5, True, 0))).code, Code.REQUEST_ENTITY_INCOMPLETE)
        huge = message(POST, target, b"x" * 16, block1=(0, True, 0), size1=1 << 30)
        self.assertEqual(peer.exchange(huge).code, Code.REQUEST_ENTITY_TOO_LARGE)
        peer.send(b"\x48\x01\x12\x34\x00")
        self.assertEqual([Message.decode(octets).mtype for octets in peer.datagrams(1)], [RST])

        # The reserved code 0.30, as Shelly sends it.
        peer.send(b"\x50\x1e\x12\x35")
        self.assertEqual(peer.datagrams(1), [])

        dice, whole = random.Random(1), message(GET, target, block2=(0, False, 2)).encode()
        for port in (self.edge.coap, self.edge.coaps):
            noisy = Peer(self, port)
            for length in range(len(whole)):
                noisy.send(whole[:length])
                noisy.send(bytes(dice.randrange(256) if dice.random() < 0.1 else octet for octet in whole))
                noisy.send(b"\x16\xfe\xfd" + dice.randbytes(length))
        self.assertIn('appId="meter"', libcoap(*LOGIN, f"coaps://127.0.0.1:{self.edge.coaps}{OWNER}"))

    def test_notifications_and_retargeted_requests_reach_a_libcoap_server(self):
        port = free_port()
        news = f"coap://127.0.0.1:{port}/news"
        server = subprocess.Popen(["coap-server-notls", "-A", "127.0.0.1", "-p", str(port), "-d", "10"])
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_for("the server", lambda: libcoap("-B", 2, "-m", "put", "-e", "none", news) == "")
        instances = self.container("notified")
        self.ask(201, "POST", f"{instances}/subscriptions", {"subscription": {"contact": news}})
        self.store(instances, "x" * 2_000)
        wait_for("the complete notification", lambda: re.fullmatch(r'\{"notify":.{2000,}\}\s*', libcoap("-B", 2, news)))

        lamp = {"appId": "lamp", "aPoC": f"coap://127.0.0.1:{port}", "aPoCPaths": {"aPoCPath": [{"path": "state"}]}}
        self.ask(201, "POST", "/m2m/applications", {"application": lamp}, From="lamp")
        self.ask(201, "PUT", "/m2m/applications/lamp/state", b"on", Content_Type="text/plain")
        self.assertEqual(self.ask(200, "GET", "/m2m/applications/lamp/state", Accept="*/*"), b"on")
        peer = Peer(self, self.edge.coap)
        by_proxy = message(GET, "?RequestingEntity=lamp", proxy_uri="http://nscl/m2m/applications/lamp/state")
        self.assertEqual(peer.exchange(by_proxy).payload, b"on")
        elsewhere = message(GET, "?RequestingEntity=lamp", proxy_uri="coap://other.invalid/x")
        self.assertEqual(peer.exchange(elsewhere).code, Code.PROXYING_NOT_SUPPORTED)
