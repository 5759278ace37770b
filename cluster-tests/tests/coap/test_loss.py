"""Block-wise upload and download of 70,000 bytes over a link that loses 20% of the datagrams."""

import asyncio
import itertools
import os
import random
import subprocess

import aiocoap
from aiocoap import GET, POST, Code, Message
from cluster import LOGIN, OWNER, ClusterTest, libcoap, wait_for
from wire import Nat

OCTETS = 42


class Impatient(aiocoap.TransportTuning):
    ACK_TIMEOUT, MAX_RETRANSMIT = 0.05, 15


def every_fifth_of_the_client():
    """A deterministic version of libcoap's `-l 20%`: libcoap 4.3.1 aborts a download after 93 s, and each loss costs 2 to 3 s."""
    numbers = itertools.count(1)
    return lambda is_from_client, _: is_from_client and next(numbers) % 5 == 0


class Loss(ClusterTest):
    def setUp(self):
        self.content = os.urandom(70_000)

    def test_libcoap_over_dtls(self):
        downloads, uploads = self.container("meter"), f"{OWNER}/containers/up/contentInstances"
        self.ask(201, "POST", f"{OWNER}/containers", {"container": {"id": "up"}}, From=OWNER)
        self.ask(201, "POST", downloads, self.content, Content_Type="application/octet-stream")
        up, down = self.folder / "up", self.folder / "down"
        up.write_bytes(self.content)
        edge = self.another_edge(settings="coap.block_bytes = 1024")
        radios = [Nat(self, edge.coaps, every_fifth_of_the_client()) for _ in range(2)]
        options = (*LOGIN, "-B", "180", "-b", "1024")
        upload = ("-m", "post", "-t", str(OCTETS), "-f", up, f"coaps://127.0.0.1:{radios[0].port}{uploads}")
        self.addCleanup(self.enterContext(subprocess.Popen(["coap-client-openssl", *options, *upload], stdout=subprocess.DEVNULL)).kill)
        output = libcoap(*options, "-o", down, f"coaps://127.0.0.1:{radios[1].port}{downloads}/latest/content")
        self.assertEqual(down.read_bytes(), self.content, output)
        wait_for("the upload", lambda: self.count(uploads), 140)
        self.assertEqual((self.count(uploads), self.ask(200, "GET", f"{uploads}/latest/content")), (1, self.content))
        self.assertGreater(min(radio.losses for radio in radios), 15)

    def test_aiocoap_with_random_losses_both_ways(self):
        instances, dice = self.container("lossy"), random.Random(1)
        radio = Nat(self, self.edge.coap, lambda *_: dice.random() < 0.2)

        async def run():
            context = await aiocoap.Context.create_client_context()

            async def ask(code, path, **options):
                uri = f"coap://127.0.0.1:{radio.port}{path}?RequestingEntity=lossy"
                return await context.request(Message(code=code, uri=uri, transport_tuning=Impatient(), **options)).response

            self.assertEqual((await ask(POST, instances, payload=self.content, content_format=OCTETS)).code, Code.CREATED)
            self.assertEqual((await ask(GET, f"{instances}/latest/content")).payload, self.content)
            await context.shutdown()

        asyncio.run(run())
        self.assertEqual(self.count(instances), 1)
        self.assertGreater(radio.losses, 50)
