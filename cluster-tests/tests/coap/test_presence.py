"""Whether a sleeping LwM2M device counts as online after its edge and its node have restarted."""

import json
import subprocess
import time

from aiocoap import DELETE, POST, Code
from cluster import ClusterTest, wait_for
from wire import Peer, message

# An edge reports to a new leader within its heartbeat of five seconds.
REPORTED_WITHIN_S = 8


class Presence(ClusterTest):
    def register(self, name, edge):
        response = Peer(self, edge.coap).exchange(message(POST, f"/rd?ep={name}&lt=86400&lwm2m=1.1&Q", b"</1/0>", content_format=40))
        self.assertEqual(response.code, Code.CREATED)
        wait_for(f"{name} is online", lambda: self.state(name) == "online")
        return "/".join(response.opt.location_path)

    def state(self, name):
        return json.loads(self.ctl("device", "show", name, "-o", "json"))["state"]

    def test_the_last_registration_decides_although_another_edge_repeats_an_earlier_one(self):
        other = self.another_edge()
        location = self.register("gone", self.edge)
        self.register("asleep", other)
        time.sleep(5)
        self.assertEqual(Peer(self, other.coap).exchange(message(DELETE, location)).code, Code.DELETED)
        wait_for("the deregistration", lambda: self.state("gone") == "offline")

        other.kill()
        node = self.node_program
        node.kill()
        with node.log.open("a") as log:
            node.process = subprocess.Popen(node.process.args, stdout=log, stderr=log)
        node.wait_until_ready()
        self.edge.wait_until_ready()
        time.sleep(REPORTED_WITHIN_S)
        self.assertEqual((self.state("asleep"), self.state("gone")), ("online", "offline"))
