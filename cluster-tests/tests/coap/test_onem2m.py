"""oneM2M over CoAP (TS-0008)."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

from aiocoap import GET, POST, Code
from aiocoap.optiontypes import OpaqueOption, UintOption
from cluster import ClusterTest
from wire import Peer, message, reply

JSON = 50
RESULT_TARGETS, TYPE, RELEASE, ORIGINATOR, REQUEST_ID, STATUS = 263, 267, 271, 279, 283, 307


class OneM2m(ClusterTest):
    def request(self, code, target, body=None, kind=None, texts=None):
        """Returns the code, the response status code and the payload."""
        request = message(code, target, json.dumps(body).encode() if body else b"", accept=JSON, content_format=body and JSON)
        for number, text in {ORIGINATOR: f"C{self.name}", REQUEST_ID: os.urandom(4).hex(), RELEASE: "3", **(texts or {})}.items():
            request.opt.add_option(OpaqueOption(number, text.encode()))
        if kind:
            request.opt.add_option(UintOption(TYPE, kind))
        response = Peer(self, self.edge.coap).exchange(request)
        return response.code, int.from_bytes(response.opt.get_option(STATUS)[0].encode()), response.payload

    def register(self, name, **attributes):
        """Creates an AE with a container, and returns the container's address."""
        self.name = name
        application = {"m2m:ae": {"rn": name, "api": "Nsensor", "rr": bool(attributes), "srv": ["3"], **attributes}}
        self.assertEqual(self.request(POST, "/cse-in", application, 2)[:2], (Code.CREATED, 2001))
        self.assertEqual(self.request(POST, f"/cse-in/{name}", {"m2m:cnt": {"rn": "data"}}, 3)[:2], (Code.CREATED, 2001))
        return f"/cse-in/{name}/data"

    def target(self):
        """Returns a device that receives notifications, and its URL."""
        device = Peer(self, 0)
        return device, f"coap://127.0.0.1:{device.udp.getsockname()[1]}/news"

    def notification(self, device):
        content = b""
        while True:
            request = device.receive()
            block = request.opt.block1
            content += request.payload
            device.send(reply(request, Code.CONTINUE if block and block.more else Code.CHANGED, block1=block))
            if not (block and block.more):
                break
        self.assertEqual((request.code, request.opt.uri_path, request.opt.content_format), (POST, ("news",), JSON))
        self.assertEqual(request.opt.get_option(ORIGINATOR)[0].encode(), b"/id-in")
        return json.loads(content)

    def test_requests_and_responses_use_the_onem2m_options(self):
        container = self.register("sensor")
        self.assertEqual(self.request(POST, container, {"m2m:cin": {"con": "21.5"}}, 4)[:2], (Code.CREATED, 2001))
        self.assertEqual(json.loads(self.request(GET, f"{container}/la")[2])["m2m:cin"]["con"], "21.5")
        self.assertEqual(self.request(GET, "/cse-in/sensor/other")[:2], (Code.NOT_FOUND, 4004))

    def test_a_url_is_verified_and_notified(self):
        container, (device, url) = self.register("watcher"), self.target()
        subscription = {"m2m:sub": {"rn": "watch", "nu": [f"{url}?ct=json"], "enc": {"net": [3]}}}
        with ThreadPoolExecutor() as threads:
            verification = threads.submit(self.notification, device)
            self.assertEqual(self.request(POST, container, subscription, 23)[:2], (Code.CREATED, 2001))
        self.assertTrue(verification.result()["m2m:sgn"]["vrq"])
        self.request(POST, container, {"m2m:cin": {"con": "x" * 900}}, 4)
        self.assertEqual(self.notification(device)["m2m:sgn"]["nev"]["rep"]["m2m:cin"]["con"], "x" * 900)

    def test_an_application_is_notified_at_its_point_of_access(self):
        device, url = self.target()
        container = self.register("lamp", poa=[url])
        self.assertEqual(self.request(POST, container, {"m2m:sub": {"nu": ["Clamp"], "enc": {"net": [3]}}}, 23)[1], 2001)
        self.request(POST, container, {"m2m:cin": {"con": "on"}}, 4)
        self.assertEqual(self.notification(device)["m2m:sgn"]["nev"]["rep"]["m2m:cin"]["con"], "on")

    def test_the_result_of_a_non_blocking_request_is_sent(self):
        container, (device, url) = self.register("hasty"), self.target()
        self.assertEqual(self.request(POST, f"{container}?rt=2", {"m2m:cin": {"con": "1"}}, 4, {RESULT_TARGETS: url})[1], 1002)
        self.assertEqual(self.notification(device)["m2m:rsp"]["rsc"], 2001)
        self.assertEqual(self.request(POST, f"{container}/la?rt=2&op=2", texts={RESULT_TARGETS: url})[1], 1002)
        self.assertEqual(self.notification(device)["m2m:rsp"]["pc"]["m2m:cin"]["con"], "1")

    def test_a_notification_that_loops_back_is_not_forwarded(self):
        self.register("mirror", poa=[f"coap://127.0.0.1:{self.edge.coap}/cse-in/mirror"])
        _, status, text = self.request(POST, "/cse-in/mirror", {"m2m:sgn": {"sur": "x"}})
        self.assertEqual(status, 5103)
        self.assertIn(b"status 400", text)
