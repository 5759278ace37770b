"""Compares the cost of LwM2M devices in two builds: BASELINE=/path/to/old PROGRAMS=target/release check measure_lwm2m"""

import asyncio
import collections
import os
import re
import statistics
import time
import unittest
from pathlib import Path

from aiocoap import ACK, NON, RST
from cluster import ClusterTest, http
from meter import OBSERVED, SENT, Meter, provision
from wire import reply, udp_socket

SIZES = [int(size) for size in os.environ.get("DEVICES", "1000,10000").split(",")]
# Messages per second. Both builds get the same rate, because a higher one fills Raft batches and costs less per message.
RATE = int(os.environ.get("RATE", "500"))
TURNS = int(os.environ.get("TURNS", "5"))
IS_SECURE = {"dtls": True, "udp": False}[os.environ.get("TRANSPORT", "dtls")]
CONCURRENT_REGISTRATIONS = 32
LEASE_RECORDS = 17
VALUES = 'banyan_edge_lwm2m_events_total{event="values"}'


async def notify_non(meter):
    meter.send(meter.numbered(meter.notification(meter.sequence, mtype=NON)))


async def notify_con(meter):
    assert (await meter.confirm(meter.notification(meter.sequence))).mtype == ACK


OPERATIONS = {"NON notification": notify_non, "CON notification": notify_con, "update": Meter.update}


class Build:
    """A node and an edge of one build, with their meters."""

    def __init__(self, test, directory):
        class Cluster(ClusterTest):
            binary = Path(directory) / "banyan"
            edge_settings = "limits.handshakes_per_second = 0\ncoap.awake_ms = 93000\ncoap.sessions_max = 1_000_000"

        test.addCleanup(Cluster.doClassCleanups)
        Cluster.setUpClass()
        self.cluster, self.edge, self.node = Cluster(), Cluster.edge, Cluster.node_program
        self.server = ("127.0.0.1", self.edge.coaps if IS_SECURE else self.edge.coap)
        self.meters, self.next_meter, self.samples = [], 0, collections.defaultdict(list)

    def microseconds(self):
        """Returns the CPU time of the edge and of the node. The clock ID is that of clock_getcpuclockid(3)."""
        return [time.clock_gettime_ns(~program.process.pid << 3 | 2) / 1_000 for program in (self.edge, self.node)]

    def kibibytes(self):
        return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{self.edge.process.pid}/status").read_text())[1])

    def raft_entries(self):
        metrics = http(self.node.admin, "GET", "/metrics")[1].decode()
        return sum(map(int, re.findall(r"^banyan_group_committed_index\S* (\d+)", metrics, re.MULTILINE)))

    async def settle(self):
        """Waits until the work that follows the last response is done: the servers use less than a tenth of a core."""
        for _ in range(100):
            before = sum(self.microseconds())
            await asyncio.sleep(0.1)
            if sum(self.microseconds()) - before < 10_000:
                return
        raise AssertionError("the servers are still busy after 10 s")

    async def grow(self, count, socket_of):
        numbers = range(len(self.meters), count)
        provision(self.cluster, [f"meter-{number}" for number in numbers])
        remaining = iter(numbers)

        async def register():
            for number in remaining:
                meter = Meter(f"meter-{number}", IS_SECURE, lambda datagram, number=number: socket_of(number).sendto(datagram, self.server))
                self.meters.append(meter)
                await meter.update()
                assert await meter.until(lambda meter=meter: {OBSERVED, SENT} <= meter.observations.keys(), 120), f"{meter.name} is not observed"
                # Spreads the renewals of the DTLS leases evenly over the turns.
                for _ in range(number % LEASE_RECORDS):
                    meter.send(reply(meter.request, mtype=RST))

        await asyncio.gather(*(register() for _ in range(CONCURRENT_REGISTRATIONS)))
        await self.settle()

    async def turn(self, name, operation):
        """Runs an operation for a second, each time on the next meter."""
        count = min(RATE, len(self.meters))
        values, entries = self.edge.metric(VALUES), self.raft_entries()
        before, start = self.microseconds(), time.monotonic()
        async with asyncio.timeout(120), asyncio.TaskGroup() as group:
            for number in range(count):
                await asyncio.sleep(start + number / RATE - time.monotonic())
                self.next_meter = (self.next_meter + 1) % len(self.meters)
                group.create_task(operation(self.meters[self.next_meter]))
        await self.settle()
        while name != "update" and (stored := self.edge.metric(VALUES) - values) < count:
            assert time.monotonic() < start + 30, f"only {stored} of {count} values were stored; lower RATE"
            await self.settle()
        edge, node = ((after - earlier) / count for after, earlier in zip(self.microseconds(), before, strict=True))
        self.samples[f"{name}: CPU of edge and node, us"].append(edge + node)
        self.samples[f"{name}: CPU of the edge, us"].append(edge)
        self.samples[f"{name}: Raft entries"].append((self.raft_entries() - entries) / count)


class Costs(unittest.TestCase):
    def test_costs(self):
        self.builds = [Build(self, os.environ[name]) for name in ("BASELINE", "PROGRAMS")]
        self.sockets = {}
        asyncio.run(self.compare())

    def socket_of(self, number):
        """Returns the socket that the meters with this number share, which halves the number of open files."""

        def receive():
            datagram, source = self.sockets[number].recvfrom(2048)
            next(build for build in self.builds if build.server == source).meters[number].receive(datagram)

        if number not in self.sockets:
            self.sockets[number] = self.enterContext(udp_socket(f"127.1.{number // 250}.{number % 250 + 1}"))
            asyncio.get_running_loop().add_reader(self.sockets[number], receive)
        return self.sockets[number]

    async def compare(self):
        # The first devices also pay for connections, threads and buffers.
        warm_up, memory = SIZES[0] // 10, {}
        for build in self.builds:
            await build.grow(warm_up, self.socket_of)
            memory[build] = build.kibibytes()
        for size in SIZES:
            for build in self.builds:
                await build.grow(size, self.socket_of)
                build.samples.clear()
            for turn in range(TURNS):
                for name, operation in OPERATIONS.items():
                    for build in self.builds[:: -1 if turn % 2 else 1]:
                        await build.turn(name, operation)
            for build in self.builds:
                build.samples["session: memory of the edge, KiB"].append((build.kibibytes() - memory[build]) / (size - warm_up))
            print(f"\n{f'{size} devices':48}{'BASELINE':>10}{'PROGRAMS':>10}{'ratio':>8}")
            for name in self.builds[0].samples:
                old, new = (statistics.median(build.samples[name]) for build in self.builds)
                print(f"{name:48}{old:10.2f}{new:10.2f}{f'{new / old:.2f}' if old else '-':>8}", flush=True)
