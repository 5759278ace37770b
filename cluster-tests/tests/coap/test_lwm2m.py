"""The life of a device of LwM2M, with mocks."""

import functools
import http.server
import json
import os
import threading
import time

from aiocoap import DELETE, GET, POST, PUT, Code
from cluster import wait_for
from device import SENML_JSON, Device
from managed import PARAMETER, DeviceTest
from wire import Peer, message

# The time for which a command waits for its device; hours by hand.
SLEEP_SECONDS = int(os.environ.get("SLEEP_SECONDS", "1"))


class Mocks(DeviceTest):
    def test_a_device_appears_with_its_objects_and_leaves(self):
        device = self.device("meter", block_exponent=0)
        self.wait_for_text("/m2m/scls/meter/mgmtObjs/deviceInfo", '"manufacturer":"Acme"')
        self.wait_for_text("/m2m/scls/meter/mgmtObjs/battery/current", '"battLevel":80')
        self.assertEqual(device.exchange(message(DELETE, device.location)).code, Code.DELETED)
        self.ask(404, "GET", "/m2m/scls/meter/mgmtObjs/registration")
        self.assertEqual(device.update(), Code.NOT_FOUND)

    def test_a_sleeper_gets_its_command_once_at_another_address_and_edge_after_a_lost_update(self):
        device = self.device("sleeper", "&Q")
        time.sleep(1.5)
        device.is_awake = False
        execution = self.execute("sleeper", "reboot")
        time.sleep(SLEEP_SECONDS)
        self.assertIn("INITIATED", self.text_at(execution))
        device.move()
        device.server = ("127.0.0.1", self.another_edge().coap)
        update = message(POST, device.location)
        # It does not hear the answer, and repeats the update.
        device.send(update)
        time.sleep(1)
        self.assertEqual(device.exchange(update).code, Code.CHANGED)
        self.wait_for_success(execution)
        self.assertEqual(device.requests.count((POST, "/3/0/4", b"")), 1)
        device.change("/3303/0/5700", 5.5)
        self.wait_for_temperature("sleeper", 5.5)

    def test_sent_values_keep_their_time_and_unit(self):
        device = self.device("sender")
        values = [{"bn": "/3304/0/", "n": "5700", "v": 40, "t": 1_700_000_000}, {"n": "5700", "v": 41, "t": 1_700_000_060}]
        self.assertEqual(device.exchange(message(POST, "/dp", json.dumps(values).encode(), content_format=SENML_JSON)).code, Code.CHANGED)
        table = self.ask(200, "GET", "/m2m/scls/sender/containers/humidity/readings", Accept="text/csv").decode()
        self.assertRegex(table, r"2023-11-14T22:13:20.*40.*%RH\s+2023-11-14T22:14:20.*41")
        self.assertEqual(device.exchange(message(POST, "/dp", b"[{", content_format=SENML_JSON)).code, Code.BAD_REQUEST)

    def test_a_long_name_gets_a_location_that_zephyr_takes(self):
        device = Device(self, "urn:imei:" + "1234567890" * 4, self.edge.coap)
        self.assertEqual(device.register(), Code.CREATED)
        self.assertRegex(device.location, r"^rd/[^/]{1,32}$")
        self.assertEqual(device.update(), Code.CHANGED)

    def test_a_written_lifetime_changes_the_registration(self):
        device = self.device("brief")
        device.values["/1/0/1"] = 86_400
        server = self.show("brief", "./1/0")
        device.update()
        self.wait_for_text(server, "86400")
        self.ask(200, "PUT", server, {"mgmtObj": {f"{PARAMETER}r1": "3600"}})
        self.wait_for_text("/m2m/scls/brief/mgmtObjs/registration", 'lifetime":"3600"')

    def test_instances_are_created_and_deleted(self):
        device = self.device("lamps")
        lamps = self.show("lamps", "./3311")
        self.ask(201, "POST", lamps, {"parameters": {"id": "porch", f"{PARAMETER}r5750": "porch"}})
        self.wait_for_text(f"{lamps}/porch", "./3311/7")
        self.assertEqual(device.values["/3311/7/5750"], "porch")
        self.ask(204, "DELETE", f"{lamps}/porch")
        self.assertIn((DELETE, "/3311/7", b""), device.requests)

    def test_firmware_is_pulled(self):
        device = self.device("puller")
        self.wait_for_success(self.execute("puller", "download", url="coap://files.invalid/2.0"))
        self.assertIn((PUT, "/5/0/1", b"coap://files.invalid/2.0"), device.requests)
        self.assertEqual(device.requests.count((POST, "/5/0/2", b"")), 1)

    def test_an_update_fails_with_the_step_that_the_device_refuses(self):
        device = self.device("stubborn")
        device.values["/5/0/5"] = 5
        device.refusals = {(PUT, "/5/0/1"), (PUT, "/5/0/0")}
        self.wait_for_text(self.execute("stubborn", "download", url="coap://files.invalid/2.0"), "an earlier update cannot be cleared")
        self.assertNotIn((PUT, "/5/0/1", b"coap://files.invalid/2.0"), device.requests)

        device.values["/5/0/5"], device.refusals, device.is_downloading = 0, set(), True
        execution = self.execute("stubborn", "download", url="coap://files.invalid/2.0")
        wait_for("the order", lambda: device.values["/5/0/3"] == 1)
        device.refusals = {(GET, "/5/0"), (GET, "/5/0/3")}
        device.update()
        wait_for("a warning", lambda: "the device refuses GET /5/0/3" in self.edge.log.read_text())
        self.assertIn("STARTED", self.text_at(execution))
        # It is read resource by resource.
        device.refusals = {(GET, "/5/0")}
        device.change("/5/0/3", 2)
        self.wait_for_success(execution)

    def test_a_campaign_reaches_each_device_once(self):
        devices = [self.device(f"member-{number}") for number in range(3)]
        members = {"reference": [f"/m2m/scls/{device.name}" for device in devices]}
        self.ask(201, "POST", "/m2m/groups", {"group": {"id": "meters", "memberType": "SCL", "members": members}})
        self.ctl("campaign", "start", "restart", "--group", "meters", "--command", "reboot")
        wait_for("all restarts", lambda: [device.requests.count((POST, "/3/0/4", b"")) for device in devices] == [1, 1, 1], 60)

    def test_firmware_is_pushed_in_the_blocks_that_the_device_wants(self):
        package = os.urandom(20_001)
        (self.folder / "package").write_bytes(package)
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.folder)
        files = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=files.serve_forever).start()
        self.addCleanup(files.shutdown)
        for name, refuses_large_blocks in (("pushed", False), ("picky", True)):
            device = self.device(name, block_exponent=2)
            device.values["/5/0/9"], device.refuses_large_blocks = 1, refuses_large_blocks
            self.wait_for_success(self.execute(name, "download", url=f"http://127.0.0.1:{files.server_port}/package"))
            self.assertEqual(device.package, package)
            # Larger datagrams vanish in some networks.
            self.assertEqual(max(len(payload) for _, _, payload in device.requests), 512)

    def test_a_registration_with_10000_objects_is_refused(self):
        objects = ",".join(f"</3303/{number}>" for number in range(10_000)).encode()
        peer = Peer(self, self.edge.coap)
        for start in range(0, len(objects), 1_024):
            block = (start // 1_024, start + 1_024 < len(objects), 6)
            response = peer.exchange(message(POST, "/rd?ep=many", objects[start:][:1_024], block1=block))
        self.assertEqual(response.code, Code.BAD_REQUEST)
        self.ask(404, "GET", "/m2m/scls/many")
