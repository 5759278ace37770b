"""Requests over CoAP, from libcoap and aiocoap."""

import asyncio
import json
import os
import random
import re
import subprocess

import aiocoap
from aiocoap import DELETE, GET, POST, PUT, RST, Code, Message
from aiocoap.optiontypes import OpaqueOption, UintOption
from cluster import (
    IDENTITY,
    KEY,
    KEYS,
    KNOWN_ADDRESS,
    OWNER,
    ClusterTest,
    Program,
    free_port,
    wait_for,
)
from wire import Peer, message, reply

JSON, OCTETS = 50, 42
LOGIN = ("-u", IDENTITY, "-k", KEY)


def libcoap(*arguments, library="openssl"):
    command = [f"coap-client-{library}", *map(str, arguments)]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=200, check=False).stdout


class Requests(ClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.instances = cls().container("meter")

    def test_libcoap_has_all_methods_over_all_transports(self):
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

    def test_aiocoap_has_all_methods_blocks_and_conditions(self):
        async def run(base):
            context = await aiocoap.Context.create_client_context()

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

        for scheme in ("coap", "coap+tcp"):
            with self.subTest(scheme):
                asyncio.run(run(f"{scheme}://127.0.0.1:{self.edge.coap}"))

    def test_libcoap_sends_and_gets_blocks_although_datagrams_are_lost(self):
        up, down = self.folder / "up", self.folder / "down"
        up.write_bytes(os.urandom(70_000))
        uri = f"coaps://127.0.0.1:{self.edge.coaps}{self.instances}"
        # Each lost one costs two seconds or more.
        options = (*LOGIN, "-B", 180, "-l", os.environ.get("LOSS", "9,40"))
        libcoap(*options, "-m", "post", "-t", OCTETS, "-b", 1024, "-f", up, uri)
        libcoap(*options, "-o", down, f"{uri}/latest/content")
        self.assertEqual(down.read_bytes(), up.read_bytes())

    def test_a_repeated_post_makes_one_instance_also_at_another_edge(self):
        instances, first = self.container("once"), self.another_edge()
        peer = Peer(self, first.coap)
        request = message(POST, f"{instances}?RequestingEntity=once", b"21.5")
        places = [peer.exchange(request).opt.location_path for _ in range(2)]
        first.kill()
        peer.server = ("127.0.0.1", self.edge.coap)
        response = peer.exchange(request)
        self.assertEqual((response.code, self.count(instances)), (Code.CREATED, 1))
        self.assertEqual(places, [response.opt.location_path] * 2)
        # The token may be used again.
        request.mid = (request.mid + 1) % 65_536
        self.assertEqual((peer.exchange(request).code, self.count(instances)), (Code.CREATED, 2))

    def test_a_wrong_key_and_an_unknown_identity_look_the_same(self):
        def attempt(identity, key):
            text = libcoap("-B", 3, "-v", 7, "-u", identity, "-k", key, f"coaps://127.0.0.1:{self.edge.coaps}/m2m")
            self.assertNotIn("sclBase", text)
            return {line.split(": ")[-1] for line in text.splitlines() if "received" in line or "alert" in line}

        wrong_key = attempt(IDENTITY, "guess")
        self.assertTrue(wrong_key)
        self.assertEqual(wrong_key, attempt("nobdy", KEY))

    def test_a_closed_edge_knows_only_keys_passwords_and_listed_addresses(self):
        edge = self.another_edge(is_open=False)
        self.assertEqual(Peer(self, edge.coap).exchange(message(GET, f"{OWNER}?RequestingEntity={OWNER}")).code, Code.UNAUTHORIZED)
        self.assertEqual(Peer(self, edge.coap).exchange(message(POST, "/rd?ep=stranger", b"</3/0>")).code, Code.FORBIDDEN)
        for password, code in ((KEY, Code.CONTENT), ("guess", Code.UNAUTHORIZED)):
            self.assertEqual(Peer(self, edge.coap).exchange(message(GET, f"{OWNER}?Authorization={IDENTITY}:{password}")).code, code)
        self.assertEqual(Peer(self, edge.coap, KNOWN_ADDRESS).exchange(message(GET, OWNER)).code, Code.CONTENT)
        uri = f"coaps://127.0.0.1:{edge.coaps}{OWNER}"
        self.assertIn('appId="meter"', libcoap(*LOGIN, uri))
        self.assertIn("STATUS_FORBIDDEN", libcoap(*LOGIN, f"{uri}?RequestingEntity=/m2m"))

    def test_a_gateway_takes_coap_from_its_devices(self):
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
        wait_for("a second registration to be refused", lambda: "STATUS_CONFLICT" in libcoap(*register))
        self.assertIn('appId="meter"', libcoap(*LOGIN, f"{applications}/meter"))

    def test_an_unproved_source_gets_at_most_136_octets(self):
        self.store(self.instances, "x" * 5_000)
        query = f"?RequestingEntity={OWNER}"
        requests = [
            message(GET, OWNER + query),
            message(GET, f"{self.instances}/latest/content{query}", observe=0),
            message(GET, f"{self.instances}/latest/content{query}", block2=(1, False, 6)),
            message(POST, f"{OWNER}/containers{query}", b'{"container": {"id": "large"}}'),
            message(POST, f"{OWNER}/containers{query}", b"<wrong/>"),
            message(POST, "/rd?ep=spoofed", b"</3/0>,</3303/0>"),
            message(POST, "/bs?ep=spoofed"),
        ]
        peers = [Peer(self, self.edge.coap) for _ in requests]
        for peer, request in zip(peers, requests, strict=True):
            peer.send(request)
        received = [peers[0].datagrams(8)] + [peer.datagrams(0) for peer in peers[1:]]
        for request, datagrams in zip(requests, received, strict=True):
            self.assertIn(sum(map(len, datagrams)), range(1, 137), (request, datagrams))

    def test_bad_input_gets_its_answer_or_silence(self):
        peer = Peer(self, self.edge.coap)
        target = f"{self.instances}?RequestingEntity={OWNER}"
        critical = message(GET, target)
        critical.opt.add_option(OpaqueOption(2_049, b"?"))
        self.assertEqual(peer.exchange(critical).code, Code.BAD_OPTION)
        self.assertEqual(peer.exchange(message(POST, target, b"x" * 16, block1=(5, True, 0))).code, Code.REQUEST_ENTITY_INCOMPLETE)
        huge = message(POST, target, b"x" * 16, block1=(0, True, 0), size1=1 << 30)
        self.assertEqual(peer.exchange(huge).code, Code.REQUEST_ENTITY_TOO_LARGE)
        peer.send(b"\x48\x01\x12\x34\x00")
        self.assertEqual([Message.decode(octets).mtype for octets in peer.datagrams(1)], [RST])

        dice, whole = random.Random(1), message(GET, target, block2=(0, False, 2)).encode()
        for port in (self.edge.coap, self.edge.coaps):
            noisy = Peer(self, port)
            for length in range(len(whole)):
                noisy.send(whole[:length])
                noisy.send(bytes(dice.randrange(256) if dice.random() < 0.1 else octet for octet in whole))
                noisy.send(b"\x16\xfe\xfd" + dice.randbytes(length))
        self.assertIn('appId="meter"', libcoap(*LOGIN, f"coaps://127.0.0.1:{self.edge.coaps}{OWNER}"))

    def test_onem2m_has_its_options(self):
        def ask(code, target, body=None, kind=None):
            request = message(code, target, json.dumps(body).encode() if body else b"", accept=JSON, content_format=body and JSON)
            for number, text in ((279, b"Csensor"), (283, os.urandom(4).hex().encode()), (271, b"3")):
                request.opt.add_option(OpaqueOption(number, text))
            if kind:
                request.opt.add_option(UintOption(267, kind))
            response = peer.exchange(request)
            return response.code, int.from_bytes(response.opt.get_option(307)[0].encode()), response.payload

        peer = Peer(self, self.edge.coap)
        self.assertEqual(ask(POST, "/cse-in", {"m2m:ae": {"rn": "sensor", "api": "Nsensor", "rr": False, "srv": ["3"]}}, 2)[:2], (Code.CREATED, 2001))
        self.assertEqual(ask(POST, "/cse-in/sensor", {"m2m:cnt": {"rn": "data"}}, 3)[:2], (Code.CREATED, 2001))
        self.assertEqual(ask(POST, "/cse-in/sensor/data", {"m2m:cin": {"con": "21.5"}}, 4)[:2], (Code.CREATED, 2001))
        self.assertEqual(json.loads(ask(GET, "/cse-in/sensor/data/la")[2])["m2m:cin"]["con"], "21.5")
        self.assertEqual(ask(GET, "/cse-in/sensor/other")[:2], (Code.NOT_FOUND, 4004))

    def test_notifies_and_retargeted_requests_reach_a_server_of_libcoap(self):
        port = free_port()
        news = f"coap://127.0.0.1:{port}/news"
        server = subprocess.Popen(["coap-server-notls", "-A", "127.0.0.1", "-p", str(port), "-d", "10"])
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_for("the server", lambda: libcoap("-B", 2, "-m", "put", "-e", "none", news) == "")
        instances = self.container("notified")
        self.ask(201, "POST", f"{instances}/subscriptions", {"subscription": {"contact": news}})
        self.store(instances, "x" * 2_000)
        wait_for("the whole notify", lambda: re.fullmatch(r'\{"notify":.{2000,}\}\s*', libcoap("-B", 2, news)))

        lamp = {"appId": "lamp", "aPoC": f"coap://127.0.0.1:{port}", "aPoCPaths": {"aPoCPath": [{"path": "state"}]}}
        self.ask(201, "POST", "/m2m/applications", {"application": lamp}, From="lamp")
        self.ask(201, "PUT", "/m2m/applications/lamp/state", b"on", Content_Type="text/plain")
        self.assertEqual(self.ask(200, "GET", "/m2m/applications/lamp/state", Accept="*/*"), b"on")
        peer = Peer(self, self.edge.coap)
        by_proxy = message(GET, "?RequestingEntity=lamp", proxy_uri="http://nscl/m2m/applications/lamp/state")
        self.assertEqual(peer.exchange(by_proxy).payload, b"on")
        elsewhere = message(GET, "?RequestingEntity=lamp", proxy_uri="coap://other.invalid/x")
        self.assertEqual(peer.exchange(elsewhere).code, Code.PROXYING_NOT_SUPPORTED)


class Observation(ClusterTest):
    def test_libcoap_gets_each_new_instance_over_all_transports(self):
        instances = self.container("meter")
        self.store(instances, "first")
        plain = f"127.0.0.1:{self.edge.coap}{instances}/latest/content?RequestingEntity=meter"
        ways = [(f"coap://{plain}",), (f"coap+tcp://{plain}",), (*LOGIN, f"coaps://127.0.0.1:{self.edge.coaps}{instances}/latest/content")]
        files = [self.folder / f"observer-{number}" for number in range(len(ways))]
        for way, file in zip(ways, files, strict=True):
            observer = subprocess.Popen(["coap-client-openssl", "-s", "60", "-w", "-o", file, *way])
            self.addCleanup(observer.wait)
            self.addCleanup(observer.kill)
        values = ["first", "second", "x" * 3_000, "last"]
        for count, value in enumerate(values, 1):
            if count > 1:
                self.store(instances, value)
            for file in files:
                wait_for(f"{count} in {file}", lambda: file.exists() and file.read_text().split() == values[:count])  # noqa: B023

    def test_an_observation_goes_on_when_its_edge_dies_and_ends_by_a_reset(self):
        instances, first = self.container("watcher"), self.another_edge()
        peer = Peer(self, first.coap)
        request = message(GET, f"{instances}/latest/content?RequestingEntity=watcher", observe=0)
        self.assertIsNotNone(peer.exchange(request).opt.observe)
        self.store(instances, "0")
        self.assertEqual(peer.receive().payload, b"0")
        first.kill()
        for number in range(1, 6):
            self.store(instances, str(number))
        values = []
        while values[-1:] != [b"5"]:
            notification = peer.receive(60)
            self.assertEqual(notification.token, request.token)
            values.append(notification.payload)
        # One whose acknowledgement died with the edge comes again.
        self.assertEqual([value for value in values if value != b"0"], [b"1", b"2", b"3", b"4", b"5"])

        self.assertIn("subscriptions/", self.text_at(f"{instances}/subscriptions"))
        self.store(instances, "6")
        peer.send(reply(Message.decode(peer.udp.recv(2048)), mtype=RST))
        wait_for("no subscription", lambda: "subscriptions/" not in self.text_at(f"{instances}/subscriptions"))
