"""Observations and sessions are closed when their credentials become invalid."""

import hashlib
import json
import re
import subprocess

from aiocoap import GET, POST, Code
from cluster import IDENTITY, KEY, OWNER, ClusterTest, wait_for
from device import SENML_JSON, Device
from wire import Peer, message, s_client

DTLS = ("-dtls1_2", "-quiet")


def keys(**entries):
    """Returns a credentials file with a key and an entity for each identity."""
    return "".join(f'[[coap.keys]]\nidentity = "{name}"\nkey = "{key}"\nentity = "{entity}"\n' for name, (key, entity) in entries.items())


class Observations(ClusterTest):
    # The shared edge is open, so it would resume any observer.
    edge_settings = "egress.slots = 0"

    def token(self, name, *options):
        return re.search(r"bny_[\w-]+", self.ctl("token", "create", "--for", name, *options))[0]

    def revoke(self, token):
        self.ctl("token", "revoke", hashlib.sha256(token.encode()).hexdigest()[:16])

    def observe(self, edge, instances, authorization):
        """Returns an observer that has received one notification, and its request."""
        peer = Peer(self, edge.coap)
        request = message(GET, f"{instances}/latest/content?Authorization={authorization}", observe=0)
        self.assertIsNotNone(peer.exchange(request).opt.observe)
        self.store(instances, "allowed")
        self.assertEqual(peer.receive().payload, b"allowed")
        return peer, request

    def assert_ended(self, peer, instances, seconds=10):
        while (notification := peer.receive(seconds)).payload == b"allowed":
            pass
        self.assertEqual(notification.code, Code.UNAUTHORIZED, notification.payload)
        wait_for("no subscription", lambda: "subscriptions/" not in self.text_at(f"{instances}/subscriptions"))

    def test_a_revoked_token_cancels_its_observations_over_udp_and_tcp(self):
        instances, token, edge = self.container("revoked"), self.token("revoked"), self.another_edge(is_open=False)
        peer, _ = self.observe(edge, instances, token)
        output = self.folder / "tcp"
        output.touch()
        uri = f"coap+tcp://127.0.0.1:{edge.coap}{instances}/latest/content?Authorization={token}"
        client = self.enterContext(subprocess.Popen(["coap-client-notls", "-s", "60", "-o", output, uri], stderr=subprocess.DEVNULL))
        self.addCleanup(client.kill)
        wait_for("the value over TCP", lambda: "allowed" in output.read_text())
        self.revoke(token)
        self.assert_ended(peer, instances)

    def test_an_expired_token_cancels_its_observation(self):
        instances, edge = self.container("expired"), self.another_edge(is_open=False)
        peer, _ = self.observe(edge, instances, self.token("expired", "--expires", "1m"))
        self.assert_ended(peer, instances, 70)

    def test_a_changed_password_cancels_its_observation(self):
        instances, edge = self.container("meter"), self.another_edge(is_open=False)
        peer, _ = self.observe(edge, instances, f"{IDENTITY}:{KEY}")
        [subscription] = re.findall(r"/subscriptions/[\w-]+", self.text_at(f"{instances}/subscriptions"))
        self.assertNotIn("credential=", self.text_at(instances + subscription))
        edge.replace_secrets(f'credentials = [{{ user = "{IDENTITY}", password = "another", entity = "{OWNER}" }}]')
        self.assert_ended(peer, instances)

    def test_another_edge_resumes_an_observation_only_while_its_token_is_valid(self):
        first = self.another_edge(is_open=False)
        self.another_edge(is_open=False)
        observers = {}
        for name in ("valid", "invalid"):
            instances, token = self.container(name), self.token(name)
            observers[name] = (self.observe(first, instances, token)[0], instances, token)
        first.kill()
        peer, instances, token = observers["invalid"]
        self.revoke(token)
        self.store(instances, "secret")
        self.assert_ended(peer, instances, 30)

        peer, instances, token = observers["valid"]
        self.store(instances, "resumed")
        while peer.receive().payload != b"resumed":
            pass
        self.revoke(token)
        self.assert_ended(peer, instances)

    def test_an_observation_with_a_renewed_token_outlives_the_old_token(self):
        instances, edge = self.container("renewed"), self.another_edge(is_open=False)
        old, new = self.token("renewed"), self.token("renewed")
        peer, first = self.observe(edge, instances, old)
        second = message(GET, f"{instances}/latest/content?Authorization={new}", observe=0)
        second.token = first.token
        self.assertIsNotNone(peer.exchange(second).opt.observe)
        self.revoke(old)
        wait_for("the revocation", lambda: Peer(self, edge.coap).exchange(message(GET, f"{instances}?Authorization={old}")).code == Code.UNAUTHORIZED)
        self.store(instances, "next")
        self.assertEqual(peer.receive().payload, b"next")
        self.revoke(new)
        self.assert_ended(peer, instances)


class Devices(ClusterTest):
    def add(self, name):
        """Returns the key of a new or existing device, in hexadecimal."""
        return json.loads(self.ctl("-o", "json", "device", "add", name, "--protocol", "lwm2m"))["password"]

    def register(self, edge, name, key):
        """Returns the client of a new session, and the code of the response to its Register."""
        client = s_client(self, edge.coaps, name, key, *DTLS)
        client.stdin.write(message(POST, f"/rd?ep={name}", b"</1/0>", content_format=40).encode())
        # An alert may follow the response, but nothing precedes it.
        return client, Code(wait_for("a response", client.stdout.read)[1])

    def assert_rejected(self, edge, name, key):
        before = edge.metric("banyan_edge_coap_handshakes_refused_total")
        s_client(self, edge.coaps, name, key, *DTLS)
        wait_for("the rejection", lambda: edge.metric("banyan_edge_coap_handshakes_refused_total") > before)

    def test_a_rotated_removed_or_deleted_device_loses_its_session_and_its_key(self):
        edge = self.another_edge(is_open=False)
        for name, revoke in {
            "rotated": lambda: self.add("rotated"),
            "removed": lambda: self.ctl("device", "remove", "removed"),
            "deleted": lambda: self.ask(204, "DELETE", "/m2m/scls/deleted"),
        }.items():
            key = self.add(name)
            client, code = self.register(edge, name, key)
            self.assertEqual(code, Code.CREATED)
            revoke()
            self.assertEqual(client.wait(10), 0, name)
            self.assert_rejected(edge, name, key)
        self.ask(404, "GET", "/m2m/scls/deleted")

    def test_a_removed_device_is_rejected_although_its_key_is_in_the_settings(self):
        edge = self.another_edge(is_open=False, settings='coap.keys = [{ identity = "listed", key_hex = "5a5a", entity = "/m2m/scls/listed" }]')
        client, code = self.register(edge, "listed", "5a5a")
        self.assertEqual(code, Code.CREATED)
        self.ctl("device", "remove", "listed")
        self.assertEqual(client.wait(10), 0)
        client, code = self.register(edge, "listed", "5a5a")
        self.assertEqual((code, client.wait(10)), (Code.FORBIDDEN, 0))

    def test_the_previous_customer_loses_access_to_a_reassigned_device(self):
        device = Device(self, "sold", self.edge.coap)
        self.assertEqual(device.register(objects=b"</3/0>"), Code.CREATED)
        values = message(POST, "/dp", b'[{"n": "/3303/0/5700", "v": 1}]', content_format=SENML_JSON)
        for customer in ("acme", "globex"):
            self.container(customer)
            permission = {"id": "p", "permissionFlags": {"flag": ["READ"]}, "permissionHolders": {"holderRefs": {"holderRef": [f"/m2m/applications/{customer}"]}}}
            permissions = {"permission": [permission]}
            self.ask(201, "POST", "/m2m/accessRights", {"accessRight": {"id": customer, "permissions": permissions, "selfPermissions": permissions}})
            self.ask(200, "PUT", "/m2m/scls/sold/accessRightID", {"accessRightID": f"/m2m/accessRights/{customer}"})
            if customer == "acme":
                self.assertEqual((device.update(), device.exchange(values).code), (Code.CHANGED, Code.CHANGED))
        for path in ("mgmtObjs/registration", "containers/temperature"):
            self.ask(200, "GET", f"/m2m/scls/sold/{path}", From="/m2m/applications/globex")
            self.ask(404, "GET", f"/m2m/scls/sold/{path}", From="/m2m/applications/acme")


class Keys(ClusterTest):
    def test_keys_follow_the_credentials_file(self):
        edge = self.another_edge(is_open=False)
        before = {name: (name, OWNER) for name in ("kept", "deleted", "rotated", "moved")}
        # The password of the first file works until the reload.
        probe = f"/m2m?Authorization={IDENTITY}:{KEY}"
        self.assertNotEqual(Peer(self, edge.coap).exchange(message(GET, probe)).code, Code.UNAUTHORIZED)
        edge.replace_secrets(keys(**before))
        peer = Peer(self, edge.coap)
        wait_for("the reload", lambda: peer.exchange(message(GET, probe)).code == Code.UNAUTHORIZED)
        clients = {name: s_client(self, edge.coaps, name, name.encode().hex(), *DTLS) for name in before}
        wait_for("the sessions", lambda: edge.sessions() == 4)
        edge.replace_secrets(keys(kept=before["kept"], rotated=("new", OWNER), moved=("moved", "/m2m/applications/other")))
        for name in ("deleted", "rotated", "moved"):
            self.assertEqual(clients[name].wait(10), 0)
        s_client(self, edge.coaps, "deleted", b"deleted".hex(), *DTLS)
        wait_for("the rejection", lambda: "unknown identity" in edge.log.read_text())
        s_client(self, edge.coaps, "rotated", b"new".hex(), *DTLS)
        wait_for("the new session", lambda: edge.sessions() == 2)
        self.assertIsNone(clients["kept"].poll())
