"""Measures one edge with a fleet of sleeping meters, on the settings of `banyan init`: PROGRAMS=target/release check measure_sleeping"""

import asyncio
import os
import re
import resource
import time
from pathlib import Path

from aiocoap import ACK, RST
from cluster import KEY, wait_for
from installation import EDGE_ADMIN, HOSTS, NODE_ADMIN, InstallationTest, metrics
from measure_lwm2m import LEASE_RECORDS, RATE
from meter import OBSERVED, SENT, Meter
from wire import reply, udp_socket

DEVICES = int(os.environ.get("DEVICES", "200000"))
MEBIBYTES_MAX = 512
# Only the first meters wake up again. Their clients take more memory than the edge does for them.
WAKING = min(DEVICES, 100 * LEASE_RECORDS)
CONCURRENT_REGISTRATIONS = 128
TURNS = 3


def edge_metric(series):
    return int(re.search(rf"^{re.escape(series)} (\d+)", metrics(0, EDGE_ADMIN), re.MULTILINE)[1])


def dtls_events(event):
    return edge_metric(f'banyan_edge_coap_dtls_events_total{{event="{event}"}}')


def raft_entries():
    return sum(map(int, re.findall(r"^banyan_group_committed_index\S* (\d+)", metrics(0, NODE_ADMIN), re.MULTILINE)))


class Sleeping(InstallationTest):
    def test_fleet(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.initialize()
        # One node leaves more of the machine to the edge and the meters.
        others = "".join(f', "{host}:7000"' for host in HOSTS[1:]) + "]"
        self.edit_settings(0, "node", others, "]\nreplication_factor = 1")
        self.edit_settings(0, "edge", others, "]")
        self.start_cluster(nodes=1, edges=1)
        self.add("name,password", *(f"meter-{number},{KEY}" for number in range(DEVICES)))
        self.waking = []
        asyncio.run(self.measure())

    async def measure(self):
        await self.register(range(WAKING))
        await self.notify()
        step = max(DEVICES // 10, 1)
        for start in range(WAKING, DEVICES, step):
            await self.register(range(start, min(start + step, DEVICES)))
        await self.notify()
        self.assertEqual((edge_metric("banyan_edge_coap_sessions"), dtls_events("recovered")), (DEVICES, 0))

        start = time.monotonic()
        self.edges[0].terminate()
        peak = (await asyncio.to_thread(os.wait4, self.edges[0].pid, 0))[2].ru_maxrss / 1_024
        print(f"the edge stopped in {time.monotonic() - start:.1f} s, and its peak was {peak:.0f} MiB")
        if "timed out releasing" in (self.logs / "edge-0.log").read_text():
            print("drain_timeout_ms was too short to release all sessions")
        self.edges[0] = self.start("edge", 0)
        wait_for("the edge", lambda: self.is_ready(0))
        await self.notify(turns=1)
        print(f"{dtls_events('recovered')} sessions continued, with {dtls_events('skipped')} skipped records")
        self.assertEqual(dtls_events("established"), 0)
        self.assertLessEqual(peak, MEBIBYTES_MAX)

    async def register(self, numbers):
        remaining, loop = iter(numbers), asyncio.get_running_loop()

        async def register_one(number):
            # Consecutive meters are in different networks, like those of a real fleet.
            udp = udp_socket(f"127.{100 + number % 100}.{number // 100 % 250}.{1 + number // 25_000}")
            meter = Meter(f"meter-{number}", True, lambda datagram: udp.sendto(datagram, (HOSTS[0], 5684)))
            loop.add_reader(udp, lambda: meter.receive(udp.recv(2_048)))
            await meter.update()
            while not await meter.until(lambda: {OBSERVED, SENT} <= meter.observations.keys(), 60):
                await meter.update()
            if number >= WAKING:
                loop.remove_reader(udp)
                udp.close()
                return
            self.addCleanup(udp.close)
            self.waking.append(meter)
            # Spreads the renewals of the DTLS leases evenly over the turns.
            for _ in range(number % LEASE_RECORDS):
                meter.send(reply(meter.request, mtype=RST))

        async def register_all():
            for number in remaining:
                await register_one(number)

        await asyncio.gather(*(register_all() for _ in range(CONCURRENT_REGISTRATIONS)))
        resident = int(re.search(r"VmRSS:\s+(\d+)", Path(f"/proc/{self.edges[0].pid}/status").read_text())[1]) / 1_024
        print(f"{time.strftime('%T')} {edge_metric('banyan_edge_coap_sessions')} sessions: {resident:.0f} MiB resident", flush=True)

    def microseconds(self):
        """Returns the CPU time of the edge and of the node. The clock ID is that of clock_getcpuclockid(3)."""
        return [time.clock_gettime_ns(~process.pid << 3 | 2) / 1_000 for process in (self.edges[0], self.nodes[0])]

    async def notify(self, turns=TURNS):
        async def notify_one(meter):
            assert (await meter.confirm(meter.notification(meter.sequence))).mtype == ACK

        # The work that follows the last registrations must not be counted.
        await asyncio.sleep(5)
        count, entries, before, start = turns * WAKING, raft_entries(), self.microseconds(), time.monotonic()
        for turn in range(turns):
            async with asyncio.TaskGroup() as group:
                for number, meter in enumerate(self.waking, turn * WAKING):
                    await asyncio.sleep(start + number / RATE - time.monotonic())
                    group.create_task(notify_one(meter))
        edge, node = ((after - earlier) / count for after, earlier in zip(self.microseconds(), before, strict=True))
        print(f"a notification: {edge:.0f} us of the edge, {node:.0f} us of the node, {(raft_entries() - entries) / count:.2f} Raft entries", flush=True)
