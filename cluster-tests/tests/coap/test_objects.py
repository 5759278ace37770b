"""LwM2M object definitions, from `banyan ctl object` to the readings of every edge."""

import json
from concurrent.futures import ThreadPoolExecutor

from aiocoap import POST, Code
from cluster import ClusterTest, http, wait_for
from wire import Peer, message

COLLECTION = "/m2m/scls/mgmtObjs"
STORED = f"{COLLECTION}/lwm2m-objects"


class Objects(ClusterTest):
    def setUp(self):
        self.addCleanup(http, self.edge.http, "DELETE", STORED)

    def file(self, *ids, unit="l/s", kind="Float"):
        item = f'<Item ID="1"><Name>Flow</Name>\n<Type>{kind}</Type><Units>{unit}</Units></Item>'
        objects = "".join(f"<Object><Name>Valve</Name><ObjectID>{one}</ObjectID><Resources>{item}</Resources></Object>" for one in ids)
        path = self.folder / f"{ids[0]}-{kind}.xml"
        path.write_text(f"<LWM2M>{objects}</LWM2M>", encoding="utf-16")
        return path

    def objects(self, *arguments):
        return json.loads(self.ctl("object", *arguments, "-o", "json"))["objects"]

    def meter(self, name, edge):
        """Registers a device. Returns a function that sends a value and returns the unit of its reading."""
        device = Peer(self, edge.coap)
        self.assertEqual(device.exchange(message(POST, f"/rd?ep={name}&lwm2m=1.1", b"</33000/0>")).code, Code.CREATED)

        def send():
            self.assertEqual(device.exchange(self.value()).code, Code.CHANGED)
            table = self.ask(200, "GET", f"/m2m/scls/{name}/containers/object33000/readings?newest=1", Accept="text/csv")
            return table.decode().strip().rsplit(",", 1)[1]

        return send

    def value(self):
        return message(POST, "/dp", b'[{"n":"/33000/0/1","v":2}]', content_format=110)

    def test_objects_are_added_replaced_and_deleted_with_audit_records(self):
        self.assertEqual([one["state"] for one in self.objects("add", self.file(3424, 33000))], ["created", "created"])
        files = [self.file(3424), self.file(33000, unit="m3/s")]
        self.assertEqual([one["state"] for one in self.objects("add", *files)], ["unchanged", "replaced"])
        self.assertRegex(self.ctl("object", "show", "3424"), "Flow +Float +l/s")
        self.assertEqual(len(self.objects("list", "--all")), 326)
        self.ctl("object", "delete", "3424")
        self.assertRegex(self.ctl("object", "show", "3424"), "Cumulated water volume +Float +m3")
        self.assertRaisesRegex(AssertionError, "has not been added", self.ctl, "object", "delete", "3424")
        self.ctl("object", "delete", "33000")
        self.assertEqual(self.objects("list"), [])
        for action in ["create", "update", "delete"]:
            self.assertRegex(self.ctl("audit"), f"{action} +{STORED}")

    def test_nothing_is_added_if_one_file_is_invalid(self):
        for kind, cause in [("Real", '7-Real.xml: line 2: invalid Type "Real"'), ("Time", "object 7 has a different definition")]:
            self.assertRaisesRegex(AssertionError, cause, self.ctl, "object", "add", self.file(7), self.file(7, kind=kind))
        self.assertEqual(self.objects("list"), [])

    def test_concurrent_changes_are_all_kept(self):
        ids = list(range(33000, 33005))
        with ThreadPoolExecutor(len(ids)) as pool:
            list(pool.map(lambda one: self.objects("add", self.file(one)), ids))
        self.assertEqual([one["id"] for one in self.objects("list")], ids)

    def test_applications_and_devices_cannot_change_definitions(self):
        self.container("other")
        self.meter("plain", self.edge)
        entities = ["/m2m/applications/other", "/m2m/scls/plain"]
        for entity in entities:
            self.ask(404, "POST", COLLECTION, {"mgmtObj": {"id": "lwm2m-objects", "moID": "x"}}, From=entity)
        self.objects("add", self.file(33000))
        for entity in entities:
            self.ask(404, "PUT", STORED, {"mgmtObj": {}}, From=entity)
            self.ask(404, "DELETE", STORED, From=entity)

    def test_running_and_new_edges_use_a_definition(self):
        send = self.meter("running", self.edge)
        self.objects("add", self.file(33000, unit="l/h"))
        wait_for("the unit", lambda: send() == "l/h")
        self.assertEqual(self.meter("new", self.another_edge())(), "l/h")

    def test_no_value_is_decoded_without_the_definitions(self):
        self.objects("add", self.file(33000))
        running, new = self.another_edge(), self.another_edge()
        send = self.meter("kept", running)
        self.assertEqual(send(), "l/s")
        http(self.edge.http, "PUT", STORED, {"mgmtObj": {"{urn:banyan:lwm2m:objects}definitions": "<"}})
        wait_for("the warning", lambda: send() and "using the previous ones" in running.log.read_text())
        self.assertEqual(send(), "l/s")

        device = Peer(self, new.coap)
        device.exchange(message(POST, "/rd?ep=waiting&lwm2m=1.1", b"</33000/0>"))
        device.send(self.value())
        wait_for("the dropped value", lambda: any("dropped" in line and "invalid definitions" in line for line in new.log.read_text().splitlines()))
        self.ask(404, "GET", "/m2m/scls/waiting/containers/object33000")
