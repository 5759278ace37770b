"""Devices of LwM2M: Wakaama, and mocks with the habits of others."""

import functools
import http.server
import json
import os
import subprocess
import threading
import time

from aiocoap import DELETE, POST, PUT, Code
from cluster import ClusterTest, wait_for
from device import SENML_JSON, Device
from wire import Nat, Peer, message

PARAMETER = "{urn:banyan:oma-dm}"


class DeviceTest(ClusterTest):
    def show(self, name, original):
        """Has an object of the device shown; returns the path of its mgmtObj."""
        self.ask(201, "POST", f"/m2m/scls/{name}/mgmtObjs", {"mgmtObj": {"id": "object", "moID": "urn:oma:lwm2m", "originalMO": original}})
        return f"/m2m/scls/{name}/mgmtObjs/object"

    def execute(self, name, command, **arguments):
        """Returns the path of the execInstance."""
        path = f"/m2m/scls/{name}/mgmtObjs/{command}"
        self.wait_for_text(path, "cmdType")
        body = {"execReqArgs": {"execReqArg": [{"name": key, "value": value} for key, value in arguments.items()]}}
        return self.location(202, f"{path}/execEnable", body)

    def wait_for_success(self, execution):
        self.wait_for_text(execution, "FINISHED")
        self.assertRegex(self.text_at(execution), r'"faultCode"[^}]*"0"')

    def wait_for_temperature(self, name, value, seconds=30):
        self.wait_for_text(f"/m2m/scls/{name}/containers/temperature/contentInstances/latest/content", str(value), seconds)


class Wakaama(DeviceTest):
    def start(self, name, port, *login, **environment):
        self.output = self.folder / f"{name}.txt"
        with self.output.open("w") as output:
            command = ["node", "wakaama.js", name, str(port), *login]
            self.client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, env=os.environ | environment)
        self.addCleanup(self.client.communicate, timeout=30)

    def measure(self, value):
        self.client.stdin.write(f"{value}\n".encode())
        self.client.stdin.flush()

    def add(self, name):
        account = json.loads(self.ctl("device", "add", name, "--protocol", "lwm2m", "-o", "json"))
        return account["user"], account["password"]

    def test_it_is_read_written_executed_and_observed_over_dtls_behind_a_nat(self):
        edge = self.another_edge(is_open=False)
        nat = Nat(self, edge.coaps)
        self.start("secure", nat.port, *self.add("secure"))
        self.wait_for_text("/m2m/scls/secure/mgmtObjs/deviceInfo", "manufacturer")
        self.wait_for_temperature("secure", 21.5)
        nat.change_port()
        self.measure(22.5)
        self.wait_for_temperature("secure", 22.5)
        sensor = self.show("secure", "./3303/0")
        self.wait_for_text(sensor, "hall")
        self.ask(200, "PUT", sensor, {"mgmtObj": {f"{PARAMETER}r5750": "cellar"}})
        wait_for("the write", lambda: "updated /3303/0/5750" in self.output.read_text())
        self.wait_for_success(self.execute("secure", "execute", resource="/3303/0/5605"))
        wait_for("the execution", lambda: "executed /3303/0/5605" in self.output.read_text())
        self.assertIn("secure", self.ctl("device", "show", "secure"))
        self.assertEqual(edge.sessions(), 1)
        self.ctl("device", "remove", "secure")
        wait_for("the end of the session", lambda: edge.sessions() == 0)

    def test_it_is_bootstrapped(self):
        self.start("new", self.edge.coaps, *self.add("new"), BOOTSTRAP="1")
        self.wait_for_temperature("new", 21.5, 60)
        self.assertIn("a device was bootstrapped", self.edge.log.read_text())

    def test_it_survives_the_death_of_its_edge(self):
        first = self.another_edge()
        balancer = Nat(self, first.coap)
        self.start("survivor", balancer.port)
        self.wait_for_temperature("survivor", 21.5)
        first.kill()
        balancer.target = self.edge.coap
        self.measure(30.5)
        execution = self.execute("survivor", "execute", resource="/3303/0/5605")
        # With its next update.
        self.wait_for_temperature("survivor", 30.5, 90)
        self.wait_for_success(execution)


class Mocks(DeviceTest):
    def device(self, name, query="", **habits):
        device = Device(self, name, self.edge.coap, **habits)
        self.assertEqual(device.register(query), Code.CREATED)
        self.wait_for_temperature(name, 21.5)
        return device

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
        time.sleep(1)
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
        device = self.device("pushed", block_exponent=2)
        device.values["/5/0/9"] = 1
        self.wait_for_success(self.execute("pushed", "download", url=f"http://127.0.0.1:{files.server_port}/package"))
        self.assertEqual(device.package, package)

    def test_a_registration_with_10000_objects_is_refused(self):
        objects = ",".join(f"</3303/{number}>" for number in range(10_000)).encode()
        peer = Peer(self, self.edge.coap)
        for start in range(0, len(objects), 1_024):
            block = (start // 1_024, start + 1_024 < len(objects), 6)
            response = peer.exchange(message(POST, "/rd?ep=many", objects[start:][:1_024], block1=block))
        self.assertEqual(response.code, Code.BAD_REQUEST)
        self.ask(404, "GET", "/m2m/scls/many")
