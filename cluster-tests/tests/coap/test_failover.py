"""DTLS sessions of libcoap, OpenSSL and GnuTLS that continue at another edge, and LwM2M keys that rotate through bootstrap."""

import itertools
import re
import signal
import subprocess

from aiocoap import POST, Code, Message
from cluster import LOGIN, OWNER, Edge, wait_for
from test_dtls import GNUTLS_PSK, PING, PSK, RESET, Client, DtlsTest, events
from wire import Nat, message, reply

VALUES = 10


class Failover(DtlsTest):
    def test_libcoap_loses_and_repeats_no_value_when_its_edge_stops_or_crashes(self) -> None:
        certificate = self.certified("valve")
        logins = {"meter": LOGIN, "valve": ("-c", certificate[1], "-j", certificate[3], "-C", f"{self.authority.directory}/ca.pem")}
        for owner in logins:
            self.container(owner)
        survivor = self.secure_edge()
        for stop in (signal.SIGTERM, signal.SIGKILL):
            edge = self.secure_edge()
            runs = []
            for library, (owner, login) in itertools.product(("openssl", "gnutls"), logins.items()):
                containers, name = f"/m2m/applications/{owner}/containers", f"{library}-{stop}"
                self.ask(201, "POST", containers, {"container": {"id": name}}, From=f"/m2m/applications/{owner}")
                nat, instances = Nat(self, edge.coaps), f"{containers}/{name}/contentInstances"
                command = [f"coap-client-{library}", *login, "-m", "post", "-e", "1", "-G", str(VALUES), f"coaps://127.0.0.1:{nat.port}{instances}"]
                client = self.enterContext(subprocess.Popen(command, stdout=subprocess.DEVNULL))
                self.addCleanup(client.kill)
                runs.append((nat, instances, client))
            wait_for("the first values", lambda runs=runs: all(self.count(instances) >= 2 for _, instances, _ in runs))
            edge.process.send_signal(stop)
            edge.process.wait()
            for nat, _, _ in runs:
                nat.target = survivor.coaps
            for _, instances, client in runs:
                self.assertEqual(client.wait(120), 0)
                self.assertEqual(self.count(instances), VALUES, instances)
        self.assertEqual((events(survivor, "established"), events(survivor, "recovered")), (0, 8))

    def test_every_aead_suite_continues_from_a_new_port_and_the_cbc_suite_is_closed(self) -> None:
        edge, survivor = self.secure_edge(), self.secure_edge()
        certificate = self.certified("pump")
        suites = [(f"{prefix}-AES128-{suite}", login) for prefix, login in (("PSK", PSK), ("ECDHE-ECDSA", certificate)) for suite in ("CCM8", "CCM", "GCM-SHA256")]
        nats = [Nat(self, edge.coaps) for _ in range(len(suites) + 1)]
        clients = [self.openssl(nat.port, *login, "-cipher", f"{suite}:@SECLEVEL=0").ping() for nat, (suite, login) in zip(nats, suites, strict=False)]
        clients.append(self.gnutls(nats[-1].port, *GNUTLS_PSK).ping())
        legacy = self.openssl(edge.coaps, *PSK, "-cipher", "PSK-AES128-CBC-SHA256").ping()
        edge.process.terminate()
        self.assertEqual((edge.process.wait(30), legacy.process.wait(30)), (0, 0))
        for nat, client in zip(nats, clients, strict=True):
            nat.target = survivor.coaps
            nat.change_port()
            client.ping()
        self.assertEqual((events(survivor, "recovered"), events(survivor, "skipped")), (len(clients), 0))

    def test_a_session_outlasts_a_slow_lookup_of_its_changed_device(self) -> None:
        edge = self.secure_edge()
        self.add_device("slow", key_hex="5a")
        client = self.openssl(edge.coaps, "-psk_identity", "slow", "-psk", "5a").ping()
        # The edge learns of the change while the node is frozen.
        edge.process.send_signal(signal.SIGSTOP)
        self.add_device("slow", key_hex="5a", certificate="serial-slow")
        self.node_program.process.send_signal(signal.SIGSTOP)
        edge.process.send_signal(signal.SIGCONT)
        try:
            wait_for("the suspension", lambda: client.input.write(PING) and events(edge, "dropped"))
        finally:
            self.node_program.process.send_signal(signal.SIGCONT)
        client.output.read()
        wait_for("a Reset", lambda: client.input.write(PING) and RESET in (client.output.read() or b""))

    def test_a_stopping_edge_closes_a_session_that_it_cannot_store(self) -> None:
        edge = self.secure_edge("drain_timeout_ms = 1000")
        self.node_program.process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.node_program.process.send_signal, signal.SIGCONT)
        client = self.openssl(edge.coaps, *PSK).ping()
        edge.process.terminate()
        self.assertEqual(client.process.wait(30), 0)

    def test_a_stopping_edge_closes_the_session_of_an_observer(self) -> None:
        edge = self.secure_edge()
        instances = self.container("watcher")
        self.add_device("watcher", key_hex="5a")
        client = self.openssl(edge.coaps, "-psk_identity", "watcher", "-psk", "5a")
        self.assertEqual(exchange(client, message(Code.GET, f"{instances}/latest/content", observe=0)).code, Code.CONTENT)
        edge.process.terminate()
        self.assertEqual(client.process.wait(30), 0)


def exchange(client: Client, request: Message) -> Message:
    """Returns the response to a request, unless it arrives in one piece with another message."""
    client.input.write(request.encode())
    return Message.decode(wait_for("a response", client.output.read))


class Rotation(DtlsTest):
    def bootstrap(self, edge: Edge) -> tuple[str, ...]:
        """Returns the login that the device fetches with its bootstrap key."""
        security = self.openssl(edge.coaps, "-psk_identity", "bs-tap", "-psk", "b5b5").ping().bootstrap()["0/1"]
        identity = re.search(rb"tap(~[0-9a-f]{8})?", security)
        assert identity, security
        # In TLV, the key is resource 5 with 16 bytes.
        return "-psk_identity", identity[0].decode(), "-psk", security.split(bytes.fromhex("c80510"))[1][:16].hex()

    def test_a_device_fetches_its_new_key_and_the_old_one_is_revoked_at_its_first_use(self) -> None:
        edge = self.secure_edge()
        file = self.authority.directory / "devices.csv"
        file.write_text("Endpoint,Bootstrap identity,Bootstrap key (hex)\ntap,bs-tap,b5b5\n")
        self.ctl("device", "import", str(file), "--protocol", "lwm2m")
        factory = self.openssl(edge.coaps, "-psk_identity", "bs-tap", "-psk", "b5b5")
        for request in (message(Code.GET, "/m2m/scls/tap"), message(Code.GET, OWNER), message(POST, "/rd?ep=tap", b"</1/0>"), message(POST, "/dp")):
            self.assertEqual(exchange(factory, request).code, Code.FORBIDDEN)
        first = self.bootstrap(edge)
        self.assertIn("valid until", self.ctl("device", "rotate", "tap"))

        old = self.openssl(edge.coaps, *first)
        old.input.write(message(POST, "/rd?ep=tap&lwm2m=1.1", b"</1/4>").encode())
        # The request may arrive in one piece with the response, so only its path /1/4/9 is searched.
        wait_for("the trigger", lambda: b"\xb11\x014\x019" in (old.output.read() or b""))
        second = self.bootstrap(edge)
        self.assertEqual(second, self.bootstrap(edge))
        self.assertNotEqual(first[3], second[3])
        old.ping()

        self.assertEqual(self.openssl(edge.coaps, *second).get("/m2m/scls/tap"), Code.CONTENT)
        self.assertEqual(old.process.wait(30), 0)
        self.openssl(edge.coaps, *first)
        wait_for("the rejection", lambda: "wrong key" in edge.log.read_text())
        self.ctl("device", "block", "tap")
        self.assertEqual(factory.process.wait(30), 0)

    def test_the_trigger_tries_each_server_and_reports_a_device_that_lacks_it(self) -> None:
        edge = self.secure_edge()
        file = self.authority.directory / "devices.csv"
        file.write_text("name,key_hex,bootstrap_identity,bootstrap_key_hex\nold,5a,bs-old,b5b5\n")
        self.ctl("device", "import", str(file), "--protocol", "lwm2m")
        self.ctl("device", "rotate", "old")
        device = self.openssl(edge.coaps, "-psk_identity", "old", "-psk", "5a")
        device.input.write(message(POST, "/rd?ep=old&lwm2m=1.0", b"</1/1>,</1/2>").encode())
        for instance, code in ((1, Code.UNAUTHORIZED), (2, Code.NOT_FOUND)):
            # The request may arrive in one piece with the response. It has four bytes of header and eight of token.
            pattern = re.compile(rb"(?s).{12}\xb11\x01%d\x019" % instance)
            trigger = wait_for("the trigger", lambda pattern=pattern: pattern.search(device.output.read() or b""))
            device.input.write(reply(Message.decode(trigger[0]), code).encode())
        wait_for("the event", lambda: "make the device bootstrap by other means" in self.ctl("device", "show", "old"))
        device.ping()
