"""DTLS in a mobile network, with OpenSSL, GnuTLS and libcoap: resumption, certificates, binary identities and slow links."""

import heapq
import itertools
import os
import select
import subprocess
import threading
import time
from pathlib import Path

from aiocoap import GET, POST, Code, Message
from cluster import IDENTITY, KEY, OWNER, ClusterTest, Edge, libcoap, wait_for
from wire import Nat, message, reply, udp_socket

PING, RESET = bytes.fromhex("40000007"), bytes.fromhex("70000007")
PSK = ("-psk_identity", IDENTITY, "-psk", KEY.encode().hex())
GNUTLS_PSK = ("--pskusername", IDENTITY, "--pskkey", KEY.encode().hex(), "--priority", "NORMAL:-KX-ALL:+PSK:+AES-128-CCM-8")
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


class Authority:
    """A CA with its files in one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir()
        (directory / "index").touch()
        (directory / "number").write_text("01\n")
        (directory / "ca.cnf").write_text(
            "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ncertificate=ca.pem\nprivate_key=ca.key\nnew_certs_dir=.\nrand_serial=yes\n"
            "default_md=sha256\ndefault_crl_days=1\npolicy=any\nx509_extensions=leaf\n[any]\ncommonName=supplied\n[leaf]\nsubjectAltName=IP:127.0.0.1,DNS:127.0.0.1\n"
        )
        self.openssl("req", "-x509", *NEW_KEY, "-subj", "/CN=factory", "-keyout", "ca.key", "-out", "ca.pem")
        self.issue("edge")
        self.revoke()
        files = {"certificate": "edge.pem", "key": "edge.key", "client_ca": "ca.pem", "client_crl": "crl.pem"}
        self.settings = "".join(f'coap.{setting} = "{directory / name}"\n' for setting, name in files.items())

    def openssl(self, *arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=self.directory, check=True, capture_output=True)

    def issue(self, name: str, seconds: int = 3_600) -> tuple[str, ...]:
        """Returns the options with which s_client presents the new certificate."""
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        self.openssl("req", *NEW_KEY, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", "request")
        self.openssl("ca", "-config", "ca.cnf", "-batch", "-notext", "-enddate", end, "-in", "request", "-out", f"{name}.pem")
        return "-cert", f"{self.directory}/{name}.pem", "-key", f"{self.directory}/{name}.key"

    def revoke(self, *names: str) -> None:
        for name in names:
            self.openssl("ca", "-config", "ca.cnf", "-revoke", f"{name}.pem")
        self.openssl("ca", "-config", "ca.cnf", "-gencrl", "-out", "crl.new")
        (self.directory / "crl.new").replace(self.directory / "crl.pem")


class Client:
    """A command-line client that sends its input as records, and prints the records that it receives."""

    def __init__(self, test: ClusterTest, *command: str) -> None:
        self.process = test.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0))
        test.addCleanup(self.process.kill)
        assert self.process.stdin and self.process.stdout
        self.input, self.output = self.process.stdin, self.process.stdout
        os.set_blocking(self.output.fileno(), False)

    def ping(self, seconds: int = 30) -> "Client":
        self.input.write(PING)
        return self.wait_for_reset(seconds)

    def wait_for_reset(self, seconds: int) -> "Client":
        wait_for(f"a Reset for {self.process.args!r}", lambda: RESET in (self.output.read() or b""), seconds)
        return self

    def get(self, target: str) -> Code:
        request = message(GET, target)
        self.input.write(request.encode())
        while (response := Message.decode(wait_for("a response", self.output.read))).token != request.token:
            pass
        return response.code

    def bootstrap(self) -> dict[str, bytes]:
        """Returns the payloads that the bootstrap server writes, by path."""
        self.input.write(message(POST, "/bs?ep=factory").encode())
        written = {}
        while "bs" not in written:
            output = wait_for("a bootstrap message", self.output.read)
            # The first request may arrive in one piece with the 2.04, which has only a header and a token.
            if output := output[4 + output[0] % 16 :] if output[1] == Code.CHANGED else output:
                request = Message.decode(output)
                written["/".join(request.opt.uri_path)] = request.payload
                self.input.write(reply(request, Code.BAD_REQUEST if request.code == GET else Code.CHANGED).encode())
        return written


class SlowLink:
    """Delays one client's datagrams by five seconds in each direction, and drops every tenth that belongs to a handshake."""

    def __init__(self, test: ClusterTest, target: int, phase: int) -> None:
        self.udp = test.enterContext(udp_socket())
        self.port = self.udp.getsockname()[1]
        self.stop = threading.Event()
        thread = threading.Thread(target=self.run, args=(target, phase))
        thread.start()
        test.addCleanup(thread.join)
        test.addCleanup(self.stop.set)

    def run(self, target: int, phase: int) -> None:
        delayed: list[tuple[float, bytes, int]] = []
        numbers, client = itertools.count(phase), 0
        while not self.stop.is_set():
            if select.select([self.udp], [], [], 0.1)[0]:
                datagram, (_, source) = self.udp.recvfrom(4_096)
                client = client or source
                if datagram[0] == 23 or next(numbers) % 10:
                    heapq.heappush(delayed, (time.monotonic() + 5, datagram, client if source == target else target))
            while delayed and delayed[0][0] <= time.monotonic():
                _, datagram, port = heapq.heappop(delayed)
                self.udp.sendto(datagram, ("127.0.0.1", port))


def events(edge: Edge, event: str) -> int:
    return int(edge.metric(f'banyan_edge_coap_dtls_events_total{{event="{event}"}}'))


class DtlsTest(ClusterTest):
    def setUp(self) -> None:
        self.authority = Authority(self.folder / self.id())
        self.session = str(self.authority.directory / "session")

    def secure_edge(self, settings: str = "") -> Edge:
        edge: Edge = self.another_edge(is_open=False, settings=self.authority.settings + settings)
        return edge

    def openssl(self, port: int, *options: str) -> Client:
        return Client(self, "openssl", "s_client", "-dtls1_2", "-quiet", "-connect", f"127.0.0.1:{port}", "-cipher", "ALL:@SECLEVEL=0", *options)

    def gnutls(self, port: int, *options: str) -> Client:
        return Client(self, "gnutls-cli", "--udp", "--port", str(port), "--x509cafile", f"{self.authority.directory}/ca.pem", *options, "127.0.0.1")

    def add_device(self, name: str, **columns: str) -> None:
        file = self.authority.directory / "device.csv"
        file.write_text(f"name,protocol,{','.join(columns)}\n{name},coap,{','.join(columns.values())}\n")
        self.ctl("device", "import", file)

    def certified(self, name: str, seconds: int = 3_600) -> tuple[str, ...]:
        self.add_device(name, certificate=f"serial-{name}")
        return self.authority.issue(f"serial-{name}", seconds)


class Dtls(DtlsTest):
    def resumed(self, edge: Edge, *login: str) -> Client:
        """Establishes and resumes a session. The second client has a wrong key, so a full handshake would fail."""
        self.openssl(edge.coaps, *login, "-sess_out", self.session).ping()
        return self.openssl(edge.coaps, "-psk", "00", "-sess_in", self.session).ping()

    def assert_revoked(self, edge: Edge, client: Client) -> None:
        """Asserts that the session closes, and that an attempt to resume it results in a full handshake."""
        self.assertEqual(client.process.wait(60), 0)
        before = events(edge, "resumed")
        fallback = self.openssl(edge.coaps, *PSK, "-sess_in", self.session).ping()
        self.assertEqual(events(edge, "resumed"), before)
        self.assertEqual(fallback.get(f"{OWNER}/containers/none?RequestingEntity={OWNER}"), Code.NOT_FOUND)

    def test_a_resumed_session_replaces_its_predecessor(self) -> None:
        edge = self.secure_edge()
        self.resumed(edge, *PSK)
        self.assertEqual((events(edge, "established"), events(edge, "resumed"), edge.sessions()), (1, 1, 1))
        self.gnutls(edge.coaps, *GNUTLS_PSK, "--resume").ping()
        self.assertEqual((events(edge, "resumed"), edge.sessions()), (2, 2))

    def test_another_edge_assigns_a_new_session_id_and_no_ticket(self) -> None:
        other = self.session + "-other"
        self.openssl(self.edge.coaps, *PSK, "-sess_out", self.session).ping()
        self.openssl(self.secure_edge().coaps, *PSK, "-sess_in", self.session, "-sess_out", other).ping()
        texts = [subprocess.check_output(["openssl", "sess_id", "-text", "-in", file], text=True) for file in (self.session, other)]
        ids = {text.split("Session-ID: ")[1].split("\n")[0] for text in texts}
        self.assertEqual([len(one) for one in ids], [64, 64])
        self.assertNotIn("ticket", "".join(texts))

    def test_a_key_that_is_blocked_rotated_or_deleted_does_not_resume(self) -> None:
        edge = self.secure_edge()
        for command, *options in (("block",), ("rotate", "--now"), ("delete",)):
            name = f"key-{command}"
            self.add_device(name, key_hex="5a5a")
            client = self.resumed(edge, "-psk_identity", name, "-psk", "5a5a")
            self.ctl("device", command, name, *options)
            self.assert_revoked(edge, client)

    def test_a_listed_key_of_a_blocked_device_does_not_resume(self) -> None:
        self.add_device("listed", region="north")
        edge = self.secure_edge('coap.keys = [{ identity = "listed", key_hex = "5a", entity = "/m2m/applications/listed" }]')
        client = self.resumed(edge, "-psk_identity", "listed", "-psk", "5a")
        self.ctl("device", "block", "listed")
        self.assert_revoked(edge, client)

    def test_a_key_that_leaves_the_credentials_file_neither_resumes_nor_connects(self) -> None:
        edge = self.secure_edge()
        bystander = self.openssl(edge.coaps, *self.certified("bystander")).ping()
        client = self.resumed(edge, *PSK)
        edge.replace_secrets("")
        self.assertEqual(client.process.wait(30), 0)
        self.openssl(edge.coaps, *PSK, "-sess_in", self.session)
        wait_for("the rejection", lambda: "unknown identity" in edge.log.read_text())
        bystander.ping()
        self.assertEqual(edge.sessions(), 1)

    def test_a_certificate_that_is_blocked_deleted_revoked_or_expired_does_not_resume(self) -> None:
        edge = self.secure_edge()
        for command in ("block", "delete"):
            client = self.resumed(edge, *self.certified(command))
            self.ctl("device", command, command)
            self.assert_revoked(edge, client)
        client = self.resumed(edge, *self.certified("revoked"))
        self.authority.revoke("serial-revoked")
        self.assert_revoked(edge, client)
        self.assert_revoked(edge, self.resumed(edge, *self.certified("expired", seconds=12)))

    def test_a_certificate_authenticates_its_device_with_every_suite_and_library(self) -> None:
        edge = self.secure_edge('credentials = [{ certificate = "spare", entity = "/m2m/applications/valve" }]')
        login, own = self.certified("valve"), "/m2m/applications/valve/containers"
        self.container("valve")
        for suite in ("CCM8", "CCM", "GCM-SHA256", "SHA256"):
            nat = Nat(self, edge.coaps)
            client = self.openssl(nat.port, *login, "-mtu", "256", "-cipher", f"ECDHE-ECDSA-AES128-{suite}:@SECLEVEL=0").ping()
            nat.change_port()
            self.assertEqual(client.get(own), Code.CONTENT)
            self.assertEqual(client.get(f"{own}?RequestingEntity=/m2m"), Code.FORBIDDEN)
        self.assertEqual(self.openssl(edge.coaps, *self.authority.issue("spare")).get(own), Code.CONTENT)
        self.gnutls(edge.coaps, "--x509certfile", login[1], "--x509keyfile", login[3], "--resume").ping()
        self.assertEqual(events(edge, "resumed"), 1)
        for library in ("openssl", "gnutls"):
            files = ("-c", login[1], "-j", login[3], "-C", self.authority.directory / "ca.pem")
            self.assertIn("creationTime", libcoap(*files, f"coaps://127.0.0.1:{edge.coaps}{own}", library=library))

    def test_even_an_open_edge_rejects_unknown_certificates_and_logs_the_reason(self) -> None:
        edge = self.another_edge(settings=self.authority.settings)
        client = self.openssl(edge.coaps, *self.certified("pump")).ping()
        foreign = Authority(self.authority.directory / "foreign").issue("serial-pump")
        for login, reason in ((self.authority.issue("unknown"), "belongs to no device"), (foreign, "invalid peer certificate"), ((), "did not return a cert")):
            self.assertNotEqual(self.openssl(edge.coaps, *login).process.wait(30), 0)
            wait_for(reason, lambda reason=reason: reason in edge.log.read_text())
        self.ctl("device", "delete", "pump")
        self.assertEqual(client.process.wait(30), 0)

    def test_binary_identities_work_in_the_settings_and_in_the_registry(self) -> None:
        self.add_device("binary", identity_hex="ff01fe", key_hex="5a")
        edge = self.secure_edge('coap.keys = [{ identity_hex = "FF02", key_hex = "5a", entity = "/m2m/applications/binary" }]')
        self.container("binary")
        for identity in (b"\xff\x01\xfe", b"\xff\x02"):
            client = self.resumed(edge, "-psk_identity", os.fsdecode(identity), "-psk", "5a")
            self.assertEqual(client.get("/m2m/applications/binary/containers"), Code.CONTENT)

    def test_bootstrap_with_a_certificate_writes_the_key_of_the_registry(self) -> None:
        file = self.authority.directory / "devices.csv"
        file.write_text("name,certificate,identity_hex,key_hex\nfactory,serial-factory,ff03fe,5a5b\n")
        self.ctl("device", "import", str(file), "--protocol", "lwm2m")
        client = self.openssl(self.secure_edge().coaps, *self.authority.issue("serial-factory")).ping()
        security = client.bootstrap()["0/1"]
        # In TLV: the mode for pre-shared keys, the identity, no public key of the server, and the key.
        self.assertIn(bytes.fromhex("c10200 c303ff03fe c004 c2055a5b"), security)

    def test_handshakes_survive_loss_and_round_trips_of_ten_seconds(self) -> None:
        edge = self.secure_edge()
        certificate = self.certified("remote")
        clients = []
        for phase in (0, 3, 5, 8):
            session = f"{self.session}-{phase}"
            self.openssl(edge.coaps, *PSK, "-sess_out", session).ping()
            for login in (PSK, certificate, (*PSK, "-sess_in", session)):
                clients.append(self.openssl(SlowLink(self, edge.coaps, phase).port, "-mtu", "1200", *login))
                clients[-1].input.write(PING)
        for client in clients:
            client.wait_for_reset(200)
        self.assertEqual((events(edge, "resumed"), edge.metric("banyan_edge_coap_handshakes_refused_total")), (4, 0))
