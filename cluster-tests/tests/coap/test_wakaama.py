"""Interoperability with Wakaama, a third-party LwM2M client."""

import csv
import json
import os
import subprocess
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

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

    def connect(self, name):
        self.name = name
        self.start(name, self.edge.coaps, *self.add(name))
        self.wait_for_temperature(name, 21.5)

    def command(self, command, fault="0", **arguments):
        """Runs a command on the connected client, asserts its fault code and returns its results."""
        execution = self.execute(self.name, command, **arguments)
        self.wait_for_text(execution, "FINISHED")
        (items,) = json.loads(self.text_at(execution))["execInstance"]["execResult"].values()
        results = {item["name"]: item["value"] for item in items}
        self.assertEqual(results["faultCode"], fault, results)
        return results

    def read(self, path):
        return {entry["path"]: entry["value"] for entry in json.loads(self.command("read", path=path)["values"])}

    def test_commands_read_and_write_typed_values(self):
        self.connect("typed")
        self.command("write", **{"/3303/0/5750": "0123"})
        (entry,) = json.loads(self.command("read", path="/3303/0/5750")["values"])
        self.assertEqual(entry, {"path": "/3303/0/5750", "value": "0123", "name": "Application Type"})
        values = {"/3303/0/5700": "1234.5", "/3303/0/5750": "1.10"}
        self.command("write", **values)
        self.assertEqual(self.read("/3303/0"), values)
        self.command("read", "4.04", path="/3303/7")
        self.assertIn("no composite operations", self.command("read", "4.00", path="/3/0/0,/3303/0")["faultString"])

    def test_commands_create_and_delete_an_instance(self):
        self.connect("extended")
        self.assertEqual(self.command("create", path="/3303/2", **{"5750": "roof"})["path"], "/3303/2")
        self.assertIn("</3303/2/5750>", self.command("discover", path="/3303/2")["links"])
        self.command("delete", path="/3303/2")
        self.command("read", "4.04", path="/3303/2")

    def test_discover_shows_the_attributes_that_are_set(self):
        self.connect("tuned")
        path = "/3303/0/5700"
        # The client crashes during a Discover if only one of pmin and pmax is set.
        self.command("attributes", path=path, pmin="10", pmax="60", gt="30.5")
        self.assertEqual(self.command("discover", path=path)["links"], f"<{path}>;pmin=10;pmax=60;gt=30.5")
        self.command("attributes", path=path, gt="")
        self.assertEqual(self.command("discover", path=path)["links"], f"<{path}>;pmin=10;pmax=60")

    def test_an_observation_is_canceled_and_started_again(self):
        self.connect("observed")
        path = "/3303/0/5700"
        self.command("cancel", path=path)
        for value in ("22.5", "23.5"):
            self.command("write", **{path: value})
        self.command("observe", path=path)
        self.measure(24.5)
        self.wait_for_temperature("observed", 24.5)
        rows = csv.DictReader(self.text_at("/m2m/scls/observed/containers/temperature/readings?format=csv").splitlines())
        self.assertEqual([row["value"] for row in rows], ["21.5", "23.5", "24.5"])

    def test_a_profile_makes_the_client_report_a_constant_value(self):
        self.ctl("preset", "put", "periodic", "--where", "name=constant", "lwm2m.observe=/3303/*/5700", "lwm2m.attributes=/3303/*/5700?pmax=1")
        self.connect("constant")
        wait_for("repeated values", lambda: self.count("/m2m/scls/constant/containers/temperature/contentInstances") >= 3)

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
        self.wait_for_text(sensor, "hall")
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
        self.ctl("preset", "put", "daily", "--where", "name=new", "lwm2m.bootstrap.lifetime=86400")
        self.start("new", self.edge.coaps, *self.add("new"), BOOTSTRAP="1")
        self.wait_for_temperature("new", 21.5, 60)
        self.assertIn("bootstrapped an LwM2M device", self.edge.log.read_text())
        self.assertIn("86400", self.text_at("/m2m/scls/new/mgmtObjs/registration"))

    def test_the_client_survives_an_edge_crash_over_dtls(self):
        first = self.another_edge()
        balancer = Nat(self, first.coaps)
        self.start("survivor", balancer.port, *self.add("survivor"))
        self.wait_for_temperature("survivor", 21.5)
        first.kill()
        second = self.another_edge()
        balancer.target = second.coaps
        # The notifications are not confirmable, so the edge must skip the first one.
        self.measure(29.5)
        execution = self.execute("survivor", "execute", resource="/3303/0/5605")
        self.wait_for_success(execution)
        self.measure(30.5)
        self.wait_for_temperature("survivor", 30.5)
        self.assertEqual(second.metric('banyan_edge_coap_dtls_events_total{event="established"}'), 0)

    def test_a_onem2m_update_reboots_the_client(self):
        self.connect("node")
        self.wait_for_text("/m2m/scls/node/mgmtObjs/restart/rebootAction", "reboot")
        administrator = {"X_M2M_Origin": "CAdmin", "X_M2M_RI": "1", "X_M2M_RVI": "3"}
        self.assertEqual(json.loads(self.ask(200, "GET", "/cse-in/node", **administrator))["m2m:nod"]["ty"], 14)
        self.ask(200, "PUT", "/cse-in/node/restart", {"m2m:rbo": {"rbo": True}}, **administrator)
        wait_for("the reboot", lambda: "executed /3/0/4" in self.output.read_text())

    def test_the_client_firmware_is_updated(self):
        self.connect("updated")
        self.wait_for_success(self.execute("updated", "download", url="coap://files.invalid/2.0"))
        self.assertIn("installed coap://files.invalid/2.0", self.output.read_text())

    def test_a_campaign_reaches_a_client_at_its_first_registration(self):
        login = self.add("late")
        self.ctl("campaign", "start", "update", "--where", "name=late", "--command", "download", "url=coap://files.invalid/3.0")
        wait_for("the first stage", lambda: "1 pending" in self.ctl("campaign", "show", "update"))
        self.start("late", self.edge.coaps, *login)
        wait_for("the end", lambda: self.ctl("campaign", "show", "update").startswith("finished"), 60)
        self.assertEqual(self.output.read_text().count("installed coap://files.invalid/3.0"), 1)

    def test_firmware_is_pushed_to_the_client_in_blocks(self):
        image = ",".join(map(str, range(500)))
        (self.folder / "image").write_text(image)
        files = self.enterContext(HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=self.folder)))
        threading.Thread(target=files.serve_forever).start()
        self.addCleanup(files.shutdown)
        self.connect("pushed")
        self.command("download", url=f"http://127.0.0.1:{files.server_port}/image", method="push")
        self.assertIn(f"installed {image}\n", self.output.read_text())
