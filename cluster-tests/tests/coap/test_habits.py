"""LwM2M while processes pause or stop, and operations through ctl. The other mock device tests are in node/crates/devices."""

import os
import signal
import time

from aiocoap import POST, Code
from cluster import OWNER, Edge, free_port, http, libcoap, wait_for
from device import Device
from managed import DeviceTest
from wire import CLIENT_HELLO, Peer, message

SILENCES = 'banyan_edge_lwm2m_events_total{event="silent"}'
REBOOT = (POST, "/3/0/4", b"")


def lose_port(device):
    """Simulates the loss of the device's NAT binding after its first session."""
    time.sleep(2)
    device.move()
    time.sleep(1)


class Habits(DeviceTest):
    def test_a_command_stays_queued_while_a_device_behind_nat_is_unreachable(self):
        self.ctl("preset", "put", "impatient", "--where", "name=hidden", "lwm2m.response_timeout=10s")
        device = self.device("hidden")
        lose_port(device)
        silences = self.edge.metric(SILENCES)
        execution = self.execute("hidden", "reboot")
        wait_for("the edge gives up", lambda: self.edge.metric(SILENCES) > silences, 60)
        self.assertIn("INITIATED", self.text_at(execution))
        self.assertEqual(device.update(), Code.CHANGED)
        self.wait_for_success(execution)
        self.assertEqual(device.requests.count(REBOOT), 1)

    def test_a_campaign_reaches_each_device_once(self):
        devices = [self.device(f"member-{number}") for number in range(3)]
        members = {"reference": [f"/m2m/scls/{device.name}" for device in devices]}
        self.ask(201, "POST", "/m2m/groups", {"group": {"id": "meters", "memberType": "SCL", "members": members}})
        self.ctl("campaign", "start", "restart", "--group", "meters", "--command", "reboot")
        wait_for("all restarts", lambda: [device.requests.count(REBOOT) for device in devices] == [1, 1, 1], 60)

    def test_an_update_gets_no_error_while_the_cluster_is_unresponsive(self):
        edge = self.another_edge(settings="request_timeout_ms = 2000")
        device = Device(self, "patient", edge.coap)
        self.assertEqual(device.register(), Code.CREATED)
        self.wait_for_temperature("patient", 21.5)
        update = message(POST, device.location)
        self.node_program.process.send_signal(signal.SIGSTOP)
        try:
            # Until all its threads have stopped, the node can still serve the read that an update needs.
            os.waitid(os.P_PID, self.node_program.process.pid, os.WSTOPPED)
            device.send(update)
            wait_for("the edge gives up", lambda: "the device must retransmit it" in edge.log.read_text(), 60)
            time.sleep(0.5)
        finally:
            self.node_program.process.send_signal(signal.SIGCONT)
        self.assertEqual([response.code for response in device.responses.queue], [])
        self.assertNotIn(update.mid, device.acknowledgements)
        wait_for("a response to a retransmission", lambda: device.send(update) or not device.responses.empty())
        self.assertEqual(device.responses.get().code, Code.CHANGED)

    def test_an_edge_without_a_cluster_opens_its_port_and_drops_requests(self):
        edge = Edge(self.folder, f"127.0.0.1:{free_port()}", is_open=True)
        self.addCleanup(edge.kill)
        wait_for("the edge to start", lambda: "coap.listen accepts CoAP" in edge.log.read_text())
        peer = Peer(self, edge.coap)
        # Only a connected UDP socket reports that the remote port is closed.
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

    def test_the_handshake_rate_limit_drops_no_initial_client_hello(self):
        edge = self.another_edge(settings="limits.handshakes_per_second = 1")
        peers = [Peer(self, edge.coaps) for _ in range(50)]
        for peer in peers:
            peer.send(CLIENT_HELLO)
        wait_for("the last response", lambda: peers[-1].datagrams(0))
        self.assertEqual([len(peer.datagrams(0)) for peer in peers[:-1]], [1] * 49)

    def test_a_numeric_key_is_text_or_hexadecimal_depending_on_its_setting(self):
        keys = [f'{{ identity = "{name}", {name} = "31323334", entity = "{OWNER}" }}' for name in ("key", "key_hex")]
        edge = self.another_edge(is_open=False, settings=f"coap.keys = [{', '.join(keys)}]")
        for identity, key in (("key", "31323334"), ("key_hex", "1234")):
            self.assertIn("4.04", libcoap("-u", identity, "-k", key, f"coaps://127.0.0.1:{edge.coaps}{OWNER}"))
