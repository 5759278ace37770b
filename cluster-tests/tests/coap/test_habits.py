"""Devices that do not behave as the standards say, and edges that must not make them give up."""

import json
import signal
import time

from aiocoap import ACK, CON, NON, POST, PUT, Code
from cluster import OWNER, Edge, free_port, http, libcoap, wait_for
from device import SENML_JSON, Device
from managed import PARAMETER, DeviceTest
from wire import CLIENT_HELLO, Peer, message, reply

TEMPERATURE = "/3303/0/5700"
SILENCES = 'banyan_edge_lwm2m_events_total{event="silent"}'
REBOOT = (POST, "/3/0/4", b"")


class TextDevice(Device):
    """Reads only single resources, as text, and names no format."""

    def read(self, request, path):
        if path not in self.values:
            return reply(request, Code.NOT_ACCEPTABLE)
        return reply(request, Code.CONTENT, str(self.values[path]).encode())


class EchoingDevice(Device):
    """Answers each request twice: rightly with its token, and then with an error without it."""

    def send(self, what):
        if what.mtype != ACK or not what.code.is_response():
            super().send(what)
            return
        error = reply(what, Code.INTERNAL_SERVER_ERROR)
        what.mtype, error.token = NON, b""
        super().send(what)
        super().send(error)


class HastyDevice(Device):
    """Reports a written value before it answers the Write."""

    def serve(self, request):
        if request.code == PUT:
            self.change(TEMPERATURE, float(request.payload), CON)
        super().serve(request)


def lose_port(device):
    """Lets the NAT of a device forget it, after its first session."""
    time.sleep(2)
    device.move()
    time.sleep(1)


class Habits(DeviceTest):
    def test_a_command_outlasts_the_silence_of_a_device_behind_nat(self):
        device = self.device("hidden")
        lose_port(device)
        silences = self.edge.metric(SILENCES)
        execution = self.execute("hidden", "reboot")
        wait_for("the edge gives up", lambda: self.edge.metric(SILENCES) > silences, 60)
        self.assertIn("INITIATED", self.text_at(execution))
        self.assertEqual(device.update(), Code.CHANGED)
        self.wait_for_success(execution)
        self.assertEqual(device.requests.count(REBOOT), 1)

    def test_a_notification_from_a_new_port_is_stored_and_fetches_the_tasks(self):
        device = self.device("brief", "&b=UQ")
        lose_port(device)
        execution = self.execute("brief", "reboot")
        device.change(TEMPERATURE, 7.5)
        self.wait_for_temperature("brief", 7.5)
        self.wait_for_success(execution)

    def test_a_device_is_observed_again_after_each_registration(self):
        device = self.device("forgetful")
        device.observations.clear()
        self.assertEqual(device.register(), Code.CREATED)
        wait_for("the observation", lambda: TEMPERATURE in device.observations)
        device.change(TEMPERATURE, 8.5)
        self.wait_for_temperature("forgetful", 8.5)

    def test_an_unknown_notification_gets_no_reset(self):
        peer = Peer(self, self.edge.coap)
        peer.send(message(Code.CONTENT, payload=b"1", observe=7))
        self.assertEqual(peer.datagrams(2), [])

    def test_a_device_that_knows_only_text_appears(self):
        self.device("plain", kind=TextDevice)
        self.wait_for_text("/m2m/scls/plain/mgmtObjs/deviceInfo", '"manufacturer":"Acme"')

    def test_the_first_of_two_answers_counts(self):
        device = self.device("twice", kind=EchoingDevice)
        self.wait_for_success(self.execute("twice", "reboot"))
        self.assertEqual(device.requests.count(REBOOT), 1)

    def test_a_notification_may_come_before_the_answer_to_its_write(self):
        self.device("hasty", kind=HastyDevice)
        sensor = self.show("hasty", "./3303/0")
        self.ask(200, "PUT", sensor, {"mgmtObj": {f"{PARAMETER}r5700": "9.5"}})
        self.wait_for_temperature("hasty", 9.5)

    def test_values_of_an_unknown_version_and_beside_a_bad_one_are_kept(self):
        device = Device(self, "new", self.edge.coap)
        self.assertEqual(device.register(objects=b'</3303>;ver="9.9",</3303/0>'), Code.CREATED)
        self.wait_for_temperature("new", 21.5)
        values = [{"n": "/3303/0/5701", "v": 1}, {"n": "nonsense", "v": 2}, {"n": TEMPERATURE, "vs": "5.25"}]
        self.assertEqual(device.exchange(message(POST, "/dp", json.dumps(values).encode(), content_format=SENML_JSON)).code, Code.CHANGED)
        self.wait_for_temperature("new", 5.25)

    def test_an_unfinished_update_is_cleared_before_the_next(self):
        device = self.device("again")
        device.values["/5/0/3"] = 1
        self.wait_for_success(self.execute("again", "download", url="coap://files.invalid/2.0"))
        self.assertEqual([payload for code, _, payload in device.requests if code == PUT], [b"", b"coap://files.invalid/2.0"])

    def test_an_update_gets_no_error_while_the_cluster_is_silent(self):
        edge = self.another_edge(settings="request_timeout_ms = 2000")
        device = Device(self, "patient", edge.coap)
        self.assertEqual(device.register(), Code.CREATED)
        self.wait_for_temperature("patient", 21.5)
        update = message(POST, device.location)
        self.node_program.process.send_signal(signal.SIGSTOP)
        try:
            device.send(update)
            wait_for("the edge gives up", lambda: "a device has to repeat its request" in edge.log.read_text(), 60)
            time.sleep(0.5)
        finally:
            self.node_program.process.send_signal(signal.SIGCONT)
        self.assertEqual([response.code for response in device.responses.queue], [])
        self.assertNotIn(update.mid, device.acknowledgements)
        wait_for("an answer to a repetition", lambda: device.send(update) or not device.responses.empty())
        self.assertEqual(device.responses.get().code, Code.CHANGED)

    def test_an_edge_without_a_cluster_has_its_port_open_and_is_silent(self):
        edge = Edge(self.folder, f"127.0.0.1:{free_port()}", is_open=True)
        self.addCleanup(edge.kill)
        wait_for("its start", lambda: "coap.listen takes CoAP" in edge.log.read_text())
        peer = Peer(self, edge.coap)
        # Only a connected socket learns of a closed port.
        peer.udp.connect(peer.server)
        peer.send(message(POST, "/rd?ep=early", b"</3/0>"))
        self.assertEqual(peer.datagrams(2), [])

    def test_a_stopping_edge_is_not_ready_and_keeps_its_port_open(self):
        edge = self.another_edge(settings='coap.linger_ms = "10 s"')
        peer = Peer(self, edge.coaps)
        peer.udp.connect(peer.server)
        edge.process.terminate()
        wait_for("the stop", lambda: "edge stopping" in edge.log.read_text())
        time.sleep(3)
        peer.send(CLIENT_HELLO)
        self.assertEqual((peer.datagrams(1), http(edge.admin, "GET", "/readyz")[0]), ([], 503))
        self.assertEqual(edge.process.wait(30), 0)

    def test_no_first_hello_is_lost_to_a_limit(self):
        edge = self.another_edge(settings="limits.handshakes_per_second = 1")
        peers = [Peer(self, edge.coaps) for _ in range(50)]
        for peer in peers:
            peer.send(CLIENT_HELLO)
        wait_for("the last answer", lambda: peers[-1].datagrams(0))
        self.assertEqual([len(peer.datagrams(0)) for peer in peers[:-1]], [1] * 49)

    def test_a_key_of_digits_is_text_or_hexadecimal_as_its_setting_says(self):
        keys = [f'{{ identity = "{name}", {name} = "31323334", entity = "{OWNER}" }}' for name in ("key", "key_hex")]
        edge = self.another_edge(is_open=False, settings=f"coap.keys = [{', '.join(keys)}]")
        for identity, key in (("key", "31323334"), ("key_hex", "1234")):
            self.assertIn("4.04", libcoap("-u", identity, "-k", key, f"coaps://127.0.0.1:{edge.coaps}{OWNER}"))
