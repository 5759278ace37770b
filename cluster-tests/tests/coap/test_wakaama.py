"""Interoperability with Wakaama, a third-party LwM2M client."""

import json
import os
import subprocess

from cluster import wait_for
from managed import PARAMETER, DeviceTest
from wire import Nat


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

    def test_the_client_is_read_written_executed_and_observed_over_dtls_behind_a_nat(self):
        edge = self.another_edge(is_open=False)
        nat = Nat(self, edge.coaps)
        self.start("secure", nat.port, *self.add("secure"))
        self.wait_for_text("/m2m/scls/secure/mgmtObjs/deviceInfo", "manufacturer")
        self.wait_for_temperature("secure", 21.5)
        nat.change_port()
        self.measure(22.5)
        self.wait_for_temperature("secure", 22.5)
        sensor = self.show("secure", "./3303/0")
        # The value arrives after the device's next registration update.
        self.wait_for_text(sensor, "hall", 90)
        self.ask(200, "PUT", sensor, {"mgmtObj": {f"{PARAMETER}r5750": "cellar"}})
        wait_for("the write", lambda: "updated /3303/0/5750" in self.output.read_text())
        self.wait_for_success(self.execute("secure", "execute", resource="/3303/0/5605"))
        wait_for("the execution", lambda: "executed /3303/0/5605" in self.output.read_text())
        self.assertIn("secure", self.ctl("device", "show", "secure"))
        self.assertEqual(edge.sessions(), 1)
        self.ctl("device", "remove", "secure")
        wait_for("the end of the session", lambda: edge.sessions() == 0)

    def test_the_client_receives_a_preset_and_one_that_it_rejects_is_reported(self):
        self.ctl("preset", "put", "room", "--where", "name=configured", "/3303/0/5750=room-{name:3}")
        self.ctl("preset", "put", "unknown", "--where", "name=configured", "/3304/0/5750=x")
        self.start("configured", self.edge.coaps, *self.add("configured"))
        wait_for("the write", lambda: "updated /3303/0/5750" in self.output.read_text())
        wait_for("the result", lambda: self.ctl("preset", "show", "room").startswith("1 in sync"))
        wait_for("the rejection", lambda: "1 rejected" in self.ctl("preset", "show", "unknown"))

    def test_the_client_is_bootstrapped(self):
        self.start("new", self.edge.coaps, *self.add("new"), BOOTSTRAP="1")
        self.wait_for_temperature("new", 21.5, 60)
        self.assertIn("bootstrapped an LwM2M device", self.edge.log.read_text())

    def test_the_client_survives_an_edge_crash_over_dtls(self):
        first = self.another_edge()
        balancer = Nat(self, first.coaps)
        self.start("survivor", balancer.port, *self.add("survivor"))
        self.wait_for_temperature("survivor", 21.5)
        first.kill()
        balancer.target = self.edge.coaps
        self.measure(30.5)
        execution = self.execute("survivor", "execute", resource="/3303/0/5605")
        # The client's next update gets no response, so the client opens a new session.
        self.wait_for_temperature("survivor", 30.5, 240)
        self.wait_for_success(execution)

    def test_the_client_firmware_is_updated(self):
        self.start("updated", self.edge.coaps, *self.add("updated"))
        self.wait_for_temperature("updated", 21.5)
        self.wait_for_success(self.execute("updated", "download", url="coap://files.invalid/2.0"))
        self.assertIn("installed coap://files.invalid/2.0", self.output.read_text())
