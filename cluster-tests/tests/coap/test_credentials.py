"""Observations and sessions end with their credentials."""

import hashlib
import re
import subprocess

from aiocoap import GET, Code
from cluster import IDENTITY, KEY, OWNER, ClusterTest, wait_for
from wire import Peer, message, s_client

DTLS = ("-dtls1_2", "-quiet")


def keys(**entries):
    """Returns a credentials file with a key and an entity for each identity."""
    return "".join(f'[[coap.keys]]\nidentity = "{name}"\nkey = "{key}"\nentity = "{entity}"\n' for name, (key, entity) in entries.items())


class Observations(ClusterTest):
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

    def test_a_revoked_token_ends_its_observations_over_udp_and_tcp(self):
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

    def test_an_expired_token_ends_its_observation(self):
        instances, edge = self.container("expired"), self.another_edge(is_open=False)
        peer, _ = self.observe(edge, instances, self.token("expired", "--expires", "1m"))
        self.assert_ended(peer, instances, 70)

    def test_a_changed_password_ends_its_observation(self):
        instances, edge = self.container("meter"), self.another_edge(is_open=False)
        peer, _ = self.observe(edge, instances, f"{IDENTITY}:{KEY}")
        [subscription] = re.findall(r"/subscriptions/[\w-]+", self.text_at(f"{instances}/subscriptions"))
        self.assertNotIn("credential=", self.text_at(instances + subscription))
        edge.replace_secrets(f'credentials = [{{ user = "{IDENTITY}", password = "another", entity = "{OWNER}" }}]')
        self.assert_ended(peer, instances)

    def test_another_edge_resumes_an_observation_only_while_its_token_is_valid(self):
        first = self.another_edge(is_open=False)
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
