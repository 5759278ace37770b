"""The expiry and the order of LwM2M registrations, and devices without a key in a trusted network."""

import signal
import time

from aiocoap import POST, Code
from cluster import KEY, http, libcoap, wait_for
from device import Device
from managed import DeviceTest
from meter import provision
from wire import Peer, message


class Registrations(DeviceTest):
    def test_a_registration_ends_with_its_lifetime_unless_another_edge_gets_updates(self):
        other = self.another_edge()
        moved, silent = self.device("moved"), self.device("silent")
        start = time.monotonic()
        # This device closes its DTLS session, so the edge remembers only when its registration ends.
        provision(self, ["gone"])
        libcoap("-u", "gone", "-k", KEY, "-m", "post", "-e", "</1/0>", f"coaps://127.0.0.1:{self.edge.coaps}/rd?ep=gone&lt=1&lwm2m=1.1")
        self.ask(200, "GET", "/m2m/scls/gone/mgmtObjs/registration")
        for device in (moved, silent):
            self.assertEqual(device.exchange(message(POST, f"{device.location}?lt=1")).code, Code.CHANGED)
        moved.server = ("127.0.0.1", other.coap)

        def has_expired():
            time.sleep(2)
            self.assertEqual(moved.update(), Code.CHANGED)
            return all(http(self.edge.http, "GET", f"/m2m/scls/{name}/mgmtObjs/registration")[0] == 404 for name in ("silent", "gone"))

        wait_for("the expiry", has_expired, 180)
        self.assertGreater(time.monotonic() - start, 93, "the grace period")
        self.assertEqual((moved.update(), silent.update()), (Code.CHANGED, Code.NOT_FOUND))

    def test_a_delayed_register_does_not_replace_a_later_one(self):
        names = [f"impatient-{number}" for number in range(20)]

        def register(name):
            peer = Peer(self, self.edge.coap)
            request = message(POST, f"/rd?ep={name}&lt=86400&lwm2m=1.1", b"</1/0>", content_format=40)
            peer.send(request)
            return peer, request

        # Half of the devices wait longer in their first Register, which creates their scl.
        for name in names[::2]:
            register(name)[0].receive()
        self.node_program.process.send_signal(signal.SIGSTOP)
        try:
            for name in names:
                register(name)
            time.sleep(1)
            later = [register(name) for name in names]
            time.sleep(0.5)
        finally:
            self.node_program.process.send_signal(signal.SIGCONT)
        locations = ["/".join(peer.response_to(request).opt.location_path) for peer, request in later]
        time.sleep(1)
        codes = [peer.exchange(message(POST, location)).code for (peer, _), location in zip(later, locations, strict=True)]
        self.assertEqual(codes, [Code.CHANGED] * len(names))

    def test_a_trusted_network_needs_no_key_but_cannot_act_for_other_devices(self):
        trusting = self.another_edge(is_open=False, settings='coap.lwm2m_networks = ["127.0.0.0/8"]')
        strict = self.another_edge(is_open=False, settings='coap.lwm2m_networks = ["10.0.0.0/8"]')
        self.ctl("device", "add", "keyed", "--protocol", "lwm2m")
        self.assertEqual(Device(self, "keyed", trusting.coap).register(), Code.FORBIDDEN)

        device = Device(self, "keyless", trusting.coap)
        self.assertEqual(device.register(), Code.CREATED)
        self.wait_for_temperature("keyless", 21.5)
        device.server = ("127.0.0.1", strict.coap)
        self.assertEqual((device.update(), device.register()), (Code.NOT_FOUND, Code.FORBIDDEN))

        device.server = ("127.0.0.1", trusting.coap)
        self.assertEqual((device.register(), device.update()), (Code.CREATED, Code.CHANGED))
        self.ctl("device", "block", "keyless")
        wait_for("the block", lambda: device.update() == Code.NOT_FOUND)
        self.assertEqual(device.register(), Code.FORBIDDEN)
