"""Rate limits, and observers that never respond."""

import http.server
import json
import queue
import threading
import time

from aiocoap import GET, NON, POST, Code
from cluster import ClusterTest, wait_for
from device import SENML_JSON, Device
from wire import CLIENT_HELLO, Peer, message

RATE = 5


class Rates(ClusterTest):
    # The shared edge has no limits, so it must not send the notifications.
    edge_settings = "egress.slots = 0"

    def test_a_rate_limit_does_not_cancel_an_observation(self):
        instances = self.container("limited")
        peer = Peer(self, self.another_edge(settings=f"limits.identity_requests_per_second = {RATE}").coap)
        target = f"{instances}/latest/content?RequestingEntity=limited"
        self.assertIsNotNone(peer.exchange(message(GET, target, observe=0)).opt.observe)
        values = [str(number) for number in range(60)]
        for value in values:
            self.store(instances, value)
        received = {}
        while values[-1] not in received.values():
            notification = peer.receive(60)
            self.assertEqual(notification.code, Code.CONTENT)
            received[notification.mid] = notification.payload.decode()
        self.assertEqual(list(received.values()), values)
        # An Observe request does count against the limit.
        for _ in range(10 * RATE):
            peer.send(message(GET, target, observe=0))
        self.assertIn(Code.TOO_MANY_REQUESTS, (peer.receive().code for _ in range(10 * RATE)))

    def test_lwm2m_requests_and_notifications_are_limited(self):
        edge = self.another_edge(settings=f"limits.identity_requests_per_second = {RATE}")
        values = json.dumps([{"n": "/3304/0/5700", "v": 40}]).encode()
        for name, event in (("updates", "updated"), ("sends", "values"), ("notifies", "values")):
            device = Device(self, name, edge.coap)
            self.assertEqual(device.register(), Code.CREATED)
            wait_for("the first value", lambda: "21.5" in self.text_at(f"/m2m/scls/{name}/containers/temperature/contentInstances/latest/content"))  # noqa: B023
            series = f'banyan_edge_lwm2m_events_total{{event="{event}"}}'
            before, start = edge.metric(series), time.monotonic()
            for number in range(100):
                if name == "notifies":
                    device.change("/3303/0/5700", number, NON)
                else:
                    device.send(message(POST, device.location) if name == "updates" else message(POST, "/dp", values, content_format=SENML_JSON))
            time.sleep(3)
            self.assertIn(edge.metric(series) - before, range(RATE, int(RATE * (3 + time.monotonic() - start))), name)
            self.assertEqual(device.update(), Code.CHANGED)

    def test_failed_handshakes_count_against_their_source(self):
        edge = self.another_edge(settings="limits.source_requests_per_second = 1")
        start = time.monotonic()
        for _ in range(50):
            peer = Peer(self, edge.coaps)
            peer.send(CLIENT_HELLO)
            peer.udp.settimeout(10)
            # The same ClientHello with the cookie, and with a cipher suite that the edge does not support.
            body = CLIENT_HELLO[25:60] + peer.udp.recv(2048)[27:] + bytes.fromhex("0002 002f 0100")
            handshake = b"\1" + len(body).to_bytes(3) + bytes.fromhex("0001 000000") + len(body).to_bytes(3) + body
            peer.send(bytes.fromhex("16fefd 0000 000000000001") + len(handshake).to_bytes(2) + handshake)
        time.sleep(1)
        self.assertIn(edge.metric("banyan_edge_coap_handshakes_refused_total"), range(1, int(4 + time.monotonic() - start)))


class DeadObservers(ClusterTest):
    def observe(self, instances, name):
        peer = Peer(self, self.edge.coap)
        self.assertIsNotNone(peer.exchange(message(GET, f"{instances}/latest/content?RequestingEntity={name}", observe=0)).opt.observe)
        return peer

    def receiver(self, instances):
        """Subscribes over HTTP. Returns a queue with an entry for each notification."""
        notifications = queue.Queue()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                notifications.put(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_):
                pass

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        self.ask(201, "POST", f"{instances}/subscriptions", {"subscription": {"contact": f"http://127.0.0.1:{server.server_port}/"}})
        return notifications

    def test_dead_observers_delay_no_other_subscriber_and_are_removed(self):
        dead, other = self.container("dead"), self.container("other")
        notifications = self.receiver(other)
        live = self.observe(other, "other")
        # More than the 256 egress slots.
        peers = [self.observe(dead, "dead") for _ in range(300)]
        self.store(dead, "unheard")
        peers[0].udp.settimeout(30)
        peers[0].udp.recv(2048)
        for number in range(5):
            time.sleep(1)
            self.store(other, str(number))
            notifications.get(timeout=4)
            self.assertEqual(live.receive(4).payload.decode(), str(number))
        # The last retransmission times out after 93 s at most.
        wait_for("no subscription", lambda: time.sleep(1) or "subscriptions/" not in self.text_at(f"{dead}/subscriptions"), 110)
        self.assertEqual(len(peers[1].datagrams(0)), 5)

    def test_a_slow_observer_gets_each_value_once_and_in_order(self):
        instances = self.container("slow")
        peer = self.observe(instances, "slow")
        for value in "012":
            self.store(instances, value)
        # Message IDs distinguish retransmissions from new notifications.
        received = {}
        while "2" not in received.values():
            time.sleep(4)
            notification = peer.receive()
            received[notification.mid] = notification.payload.decode()
        self.store(instances, "3")
        while "3" not in received.values():
            notification = peer.receive(60)
            received[notification.mid] = notification.payload.decode()
        self.assertEqual(list(received.values()), list("0123"))
