"""Sleeping meters on a bad network lose no value and run no command twice while edges fail. SOAK=full selects the long form."""

import asyncio
import collections
import dataclasses
import datetime
import json
import os
import random
import shutil
import time
from pathlib import Path

from aiocoap import EMPTY, POST, RST, Code
from cluster import http
from managed import DeviceTest
from meter import (
    EXECUTABLE,
    OBSERVED,
    SENML_CBOR,
    SENT,
    UNCONFIRMED,
    Meter,
    provision,
    senml,
)
from mobile_network import MobileNetwork, NatBinding
from wire import message

CONTAINERS = {OBSERVED: "temperature", SENT: "humidity"}


@dataclasses.dataclass
class Form:
    """The size of a run. Times are in seconds."""

    meters: int
    commands: int
    edge_failures: int
    duration: float
    # The timeout for the values and commands that are pending at the end.
    drain: float
    delay: float
    ack_timeout: float
    awake: float
    sleep: float
    profile: tuple = ()


FAST_PROFILE = ("lwm2m.ack_timeout=1s", "lwm2m.response_timeout=4s")
FORMS = {
    "short": Form(24, 24, 2, duration=15, drain=120, delay=0.1, ack_timeout=0.15, awake=2, sleep=1, profile=FAST_PROFILE),
    "full": Form(1_000, 1_000, 6, duration=600, drain=1_200, delay=5, ack_timeout=2, awake=30, sleep=40),
}
FORM = FORMS[os.environ.get("SOAK", "short")]


@dataclasses.dataclass
class Value:
    path: str
    number: int
    timestamp: float | None
    # The number of messages that carried the value, not counting retransmissions.
    messages: int = 0
    sent_at: float | None = None
    acknowledged_at: float | None = None


class SleepingMeter(Meter):
    def __init__(self, number, network):
        is_secure, self.has_clock, self.updates_first = (bool(number >> bit & 1) for bit in range(3))
        self.binding = NatBinding(network, number, is_secure, self.receive)
        super().__init__(f"meter-{number}", is_secure, self.binding.transmit, FORM.ack_timeout)
        self.values, self.history, self.is_awake = [], [], False

    def log(self, direction, what):
        if not isinstance(what, str):
            path, text = "/".join(what.opt.uri_path), what.payload if what.opt.content_format is None else what.payload.hex()
            what = f"{what.mtype} {what.code.dotted} id={what.mid} token={what.token.hex()} /{path} observe={what.opt.observe} {text}"
        self.history.append((time.time(), direction, self.binding.udp and self.binding.udp.getsockname()[1], what))

    def receive(self, datagram):
        if self.is_awake:
            super().receive(datagram)

    def pending(self):
        return [value for value in self.values if not value.acknowledged_at]

    async def run(self, end):
        await asyncio.sleep(random.uniform(0, FORM.awake + FORM.sleep))
        while True:
            self.is_awake = True
            if time.monotonic() < end:
                for path, age in ((OBSERVED, 3_600.5), (OBSERVED, 3_600), (SENT, 3_600)):
                    self.values.append(Value(path, len(self.values), round(time.time() - age, 3) if self.has_clock else None))
            if self.updates_first or OBSERVED not in self.observations or not self.pending():
                await self.update()
            for value in self.pending() if OBSERVED in self.observations else []:
                while not value.acknowledged_at:
                    await self.report(value)
            while (left := self.last_heard + FORM.awake - time.monotonic()) > 0:
                await asyncio.sleep(left)
            self.is_awake = False
            self.binding.expire()
            await asyncio.sleep(FORM.sleep * random.uniform(0.5, 1.5))

    async def report(self, value):
        value.messages += 1
        value.sent_at = value.sent_at or time.time()
        self.log("=", str(value))
        if value.path == OBSERVED:
            response = await self.confirm(self.notification(value.number, value.timestamp))
        else:
            response = await self.confirm(message(POST, "/dp", **senml({SENT: value.number}, SENML_CBOR, value.timestamp)))
        if not response:
            return
        assert response.mtype != RST, f"value {value.number} got a Reset"
        if response.code in (EMPTY, Code.CHANGED):
            value.acknowledged_at = time.time()
        else:
            # Without DTLS, the server cannot attribute a Send from a new port until the meter sends an Update.
            assert not self.is_secure, f"value {value.number} got {response.code} {response.payload}"
            await self.update()


class Soak(DeviceTest):
    def test_each_value_is_stored_once_and_no_command_runs_twice(self):
        self.faults, self.totals = collections.defaultdict(list), collections.Counter()
        # The meter and the argument of each execInstance, and the faultCode of those that have finished.
        self.commands, self.outcomes = {}, {}
        self.network = MobileNetwork([self.start_edge() for _ in range(3)], FORM.delay)
        self.meters = [SleepingMeter(number, self.network) for number in range(FORM.meters)]
        provision(self, [meter.name for meter in self.meters])
        if FORM.profile:
            self.ctl("preset", "put", "meters", "--where", "protocol=lwm2m", *FORM.profile)
        if "SOAK_LOGS" in os.environ:
            self.addCleanup(self.save_logs, Path(os.environ["SOAK_LOGS"]))
        asyncio.run(self.run_fleet())
        for meter in self.meters:
            for path in CONTAINERS:
                self.check_values(meter, path)
        self.check_commands()
        print("".join(f"\n{count:7} {what}" for what, count in sorted(self.totals.items())))
        if self.faults:
            self.fail("".join(f"\n{len(cases)} x {fault}, such as {cases[:5]}" for fault, cases in self.faults.items()))
        self.assertGreater(self.totals["commands succeeded"], len(self.commands) / 3)

    def start_edge(self):
        return self.another_edge(settings=f"coap.awake_ms = {FORM.awake * 1_000}")

    async def run_fleet(self):
        end = time.monotonic() + FORM.duration
        tasks = {meter: asyncio.create_task(meter.run(end)) for meter in self.meters}
        await asyncio.gather(self.fail_edges(), self.issue_commands(end), asyncio.sleep(FORM.duration))
        while time.monotonic() < end + FORM.drain:
            await asyncio.sleep(FORM.sleep / 4)
            await asyncio.to_thread(self.collect_outcomes)
            busy = {meter for path, (meter, _) in self.commands.items() if path not in self.outcomes}
            for meter, task in tasks.items():
                if meter not in busy and not meter.pending() and not meter.is_awake:
                    task.cancel()
            if all(task.done() for task in tasks.values()):
                break
        self.totals["seconds to drain"] = round(time.monotonic() - end)
        self.totals["ports"] = len(self.network.used_ports)
        for meter, task in tasks.items():
            if task.done() and not task.cancelled():
                self.faults["meter failed"].append((meter.name, task.exception()))
            meter.binding.close()

    async def fail_edges(self):
        edges, start = self.network.edges, time.monotonic()
        for number in range(FORM.edge_failures):
            await asyncio.sleep(start + FORM.duration * (number + 1) / (FORM.edge_failures + 1) - time.monotonic())
            slot = number % len(edges)
            process = edges[slot].process
            (process.kill if number % 2 else process.terminate)()
            self.totals["edges killed" if number % 2 else "edges restarted"] += 1
            await asyncio.sleep(FORM.delay)
            edges[slot] = None
            await asyncio.to_thread(process.wait, 60)
            await asyncio.sleep(2 * FORM.delay)
            edges[slot] = await asyncio.to_thread(self.start_edge)

    async def issue_commands(self, end):
        for number in range(FORM.commands):
            while not (ready := [meter for meter in self.meters if meter.observations]):
                self.assertLess(time.monotonic(), end + FORM.drain, "no meter is observed")
                await asyncio.sleep(FORM.sleep)
            await asyncio.sleep((end - time.monotonic()) / (FORM.commands - number))
            meter, argument = random.choice(ready), f"0='{number}'"
            execution = await asyncio.to_thread(self.execute, meter.name, "execute", resource=EXECUTABLE, arguments=argument)
            self.commands[execution] = (meter, argument)

    def collect_outcomes(self):
        for path in self.commands.keys() - self.outcomes.keys():
            execution = json.loads(self.ask(200, "GET", path))["execInstance"]
            if execution["execStatus"] == "FINISHED":
                (items,) = execution["execResult"].values()
                self.outcomes[path] = next(item["value"] for item in items if item["name"] == "faultCode")

    def check_commands(self):
        for path, (meter, argument) in self.commands.items():
            runs, code = meter.executions[argument], self.outcomes.get(path)
            if runs > 1 or code is None or (code == "0" and runs == 0):
                self.faults[f"command ran {runs} times and has faultCode {code}"].append((meter.name, argument))
            else:
                self.totals["commands succeeded" if code == "0" else f"commands failed with {code} after {runs} runs"] += 1

    def stored(self, container):
        """Returns a container's values in the order of its instances, and the times of each value's readings."""
        times = collections.defaultdict(list)
        status, lines, _ = http(self.edge.http, "GET", f"{container}/readings?format=jsonl")
        if status == 404:
            return [], times
        self.assertEqual(status, 200, lines)
        for reading in map(json.loads, lines.splitlines()):
            times[reading["value"]].append(datetime.datetime.fromisoformat(reading["time"]).timestamp())
        collection = json.loads(self.ask(200, "GET", f"{container}/contentInstances"))["contentInstances"]["contentInstanceCollection"]
        batches = [json.loads(instance["content"]["textContent"]) for instance in collection.get("contentInstance", [])]
        return [record["v"] for batch in batches for record in batch if record["v"] != UNCONFIRMED], times

    def check_values(self, meter, path):
        numbers, times = self.stored(f"/m2m/scls/{meter.name}/containers/{CONTAINERS[path]}")
        values = [value for value in meter.values if value.path == path]
        operation = "Notify" if path == OBSERVED else "Send"
        if numbers != sorted(numbers) or set(numbers) - {value.number for value in values}:
            self.faults[f"{operation}: values out of order or never sent"].append((meter.name, numbers))
        for value in values:
            copies = numbers.count(value.number)
            if fault := fault_of(value, copies, times[value.number]):
                self.faults[f"{operation}: value {fault}"].append((meter.name, value.number))
            else:
                self.totals["values stored once" if copies == 1 else "values without a timestamp, resent in a new message and stored again"] += 1

    def save_logs(self, directory):
        directory.mkdir(parents=True, exist_ok=True)
        for log in self.folder.glob("*.log"):
            shutil.copy(log, directory)
        for meter in self.meters:
            lines = (f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%T.%f} {way} port={port} {what}\n" for at, way, port, what in meter.history)
            (directory / f"{meter.name}.log").write_text("".join(lines))


def fault_of(value, copies, times):
    if not value.acknowledged_at:
        return "never acknowledged" if value.messages else "never sent"
    if not copies or not times:
        return "acknowledged but lost"
    # A new message without a timestamp cannot be distinguished from a new measurement.
    if max(copies, len(times)) > (1 if value.timestamp else value.messages):
        return "stored twice"
    earliest, latest = (value.timestamp, value.timestamp) if value.timestamp else (value.sent_at, value.acknowledged_at)
    return None if earliest - 0.002 <= times[0] <= latest + 0.002 else "stored with a wrong time"
