"""CoAP Observe, in normal operation and after the observer's edge crashes."""

import asyncio
import subprocess

import aiocoap
from aiocoap import GET, RST, Message
from cluster import LOGIN, OWNER, ClusterTest, wait_for
from wire import Nat, Peer, message, reply


class Observation(ClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.instances = cls().container("meter")

    def observe(self, name, *arguments):
        """Starts libcoap as an observer. Returns its process, and a function that returns the values received so far."""
        file = self.folder / name
        file.touch()
        observer = subprocess.Popen(["coap-client-openssl", "-s", "120", "-B", "120", "-w", "-o", file, *arguments])
        self.addCleanup(observer.wait)
        self.addCleanup(observer.kill)
        return observer, lambda: file.read_text().split()

    def test_libcoap_gets_each_new_instance_over_all_transports(self):
        instances = self.instances
        self.store(instances, "first")
        plain = f"127.0.0.1:{self.edge.coap}{instances}/latest/content?RequestingEntity=meter"
        ways = [(f"coap://{plain}",), (f"coap+tcp://{plain}",), (*LOGIN, f"coaps://127.0.0.1:{self.edge.coaps}{instances}/latest/content")]
        observers = [self.observe(f"observer-{number}", *way) for number, way in enumerate(ways)]
        values = ["first", "second", "x" * 3_000, "last"]
        for count, value in enumerate(values, 1):
            if count > 1:
                self.store(instances, value)
            for _, received in observers:
                wait_for(f"{count} values", lambda: received() == values[:count])  # noqa: B023

    def test_libcoap_gets_each_of_several_large_values(self):
        instances = self.container("large")
        values = [letter * 1_700 for letter in "ABCD"]
        self.store(instances, values[0])
        target = f"127.0.0.1:{self.edge.coap}{instances}/latest/content?RequestingEntity=large"
        observers = [self.observe(f"large-{scheme}", f"{scheme}://{target}")[1] for scheme in ("coap", "coap+tcp")]
        wait_for("the first value", lambda: all(received() == values[:1] for received in observers))
        for value in values[1:]:
            self.store(instances, value)
        wait_for("all values", lambda: all(received() == values for received in observers))

    def test_aiocoap_gets_each_of_several_large_values(self):
        instances = self.container("blocks")
        self.store(instances, "A" * 700)

        async def run():
            context = await aiocoap.Context.create_client_context()
            uri = f"coap://127.0.0.1:{self.edge.coap}{instances}/latest/content?RequestingEntity=blocks"
            request = context.request(Message(code=GET, uri=uri, observe=0))
            self.assertEqual((await request.response).payload, b"A" * 700)
            notifications = aiter(request.observation)
            for letter in "BCD":
                self.store(instances, letter * 700)
            for letter in "BCD":
                self.assertEqual((await anext(notifications)).payload.decode(), letter * 700)
            await context.shutdown()

        asyncio.run(asyncio.wait_for(run(), 60))

    def test_notifications_use_the_block_size_of_the_observe_request(self):
        instances, peer = self.container("small"), Peer(self, self.edge.coap)
        peer.exchange(message(GET, f"{instances}/latest/content?RequestingEntity=small", observe=0, block2=(0, False, 1)))
        self.store(instances, "x" * 100)
        self.assertEqual(peer.receive().payload, b"x" * 32)

    def test_libcoap_keeps_observing_behind_a_load_balancer_when_its_edge_crashes(self):
        instances, first = self.container("balanced"), self.another_edge()
        self.store(instances, "0")
        balancer = Nat(self, first.coap)
        _, received = self.observe("balanced", f"coap://127.0.0.1:{balancer.port}{instances}/latest/content?RequestingEntity=balanced")
        wait_for("the first value", lambda: received() == ["0"])
        first.kill()
        balancer.target = self.edge.coap
        for value in "123":
            self.store(instances, value)
        wait_for("all values", lambda: received() == list("0123"), 60)

    def test_a_dtls_observer_receives_missed_values_when_it_observes_again(self):
        first = self.another_edge()
        self.ask(201, "POST", f"{OWNER}/containers", {"container": {"id": "missed"}}, From=OWNER)
        instances = f"{OWNER}/containers/missed/contentInstances"
        self.store(instances, "0")
        observer, received = self.observe("before", *LOGIN, f"coaps://127.0.0.1:{first.coaps}{instances}/latest/content")
        wait_for("the first value", lambda: received() == ["0"])
        first.kill()
        observer.kill()
        for value in "123":
            self.store(instances, value)
        _, received = self.observe("after", *LOGIN, f"coaps://127.0.0.1:{self.edge.coaps}{instances}/latest/content")
        # The response to the new Observe request contains the latest value.
        wait_for("the missed values", lambda: received() == list("3123"), 60)

    def test_an_observation_survives_an_edge_crash_and_is_canceled_by_a_reset(self):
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
        # A notification is sent again if its acknowledgment was lost in the crash.
        self.assertEqual([value for value in values if value != b"0"], [b"1", b"2", b"3", b"4", b"5"])

        self.assertIn("subscriptions/", self.text_at(f"{instances}/subscriptions"))
        self.store(instances, "6")
        peer.send(reply(Message.decode(peer.udp.recv(2048)), mtype=RST))
        wait_for("no subscription", lambda: "subscriptions/" not in self.text_at(f"{instances}/subscriptions"))
