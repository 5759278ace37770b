"""Tests Mcc with ACME as an MN-CSE. Start it with `check --gateway`."""

import contextlib
import http.client
import signal
import sys
import time

import servers
from case import ADMIN, Request
from client import Client
from receiver import Receiver

TIMEOUT, ACME_WRITES_WITHIN = 60, 2
# The AE Capp is registered at Banyan, and Cdev at ACME. Each has a container `data` that the other may use.
APP, DEVICE = "cse-in/app", "cse-mn/dev"
REMOTE_APP, REMOTE_DEVICE = f"~/id-in/{APP}", f"~/id-mn/{DEVICE}"


class Application:
    def __init__(self, server, originator):
        self.client, self.originator = Client(server.port, None), originator

    def send(self, operation, to, body=None, ty=None, query=""):
        # A kept connection may belong to a server that has been restarted.
        self.client.connection.close()
        return self.client.send(Request(operation, to, body, ty, self.originator, query=query))

    def expect(self, status, *request, **options):
        """Returns the attributes in a response that must have this status."""
        response = self.send(*request, **options)
        assert response.status == status, f"{self.originator} {request}: {response}"
        return next(iter(response.body.values())) if response.body else None

    def create(self, to, ty, element, **attributes):
        return self.expect("2001", "create", to, {element: attributes}, ty)

    def update(self, to, element, **attributes):
        return self.expect("2004", "update", to, {element: attributes})

    def read(self, to, query=""):
        return self.expect("2000", "retrieve", to, query=query)


def eventually(check):
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return check()
        except (AssertionError, OSError, http.client.HTTPException):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def equal(actual, expected):
    assert actual == expected, f"{actual} != {expected}"


def rules(*pairs):
    return {"acr": [{"acor": originators, "acop": operations} for originators, operations in pairs]}


class Scenario:
    def __init__(self, banyan, acme, receiver):
        self.banyan, self.acme, self.receiver = banyan, acme, receiver
        self.app, self.device = Application(banyan, "Capp"), Application(acme, "Cdev")
        self.stranger, self.operator = Application(banyan, "Cstranger"), Application(banyan, ADMIN)
        # ACME 2026.05 raises an exception when it evaluates a policy of another CSE, so its administrator reads the copies there.
        self.acme_operator = Application(acme, ADMIN)
        self.hosted = self.announced = None
        self.serial = 0

    def acme_registers(self):
        eventually(lambda: equal(self.operator.read("cse-in/id-mn")["cb"], "/id-mn/cse-mn"))
        eventually(lambda: self.acme_operator.read("cse-mn/id-in"))

    def applications_register(self):
        for own, address, other, other_cse in ((self.app, APP, "/id-mn/Cdev", "/id-mn"), (self.device, DEVICE, "/id-in/Capp", "/id-in")):
            base, name = address.split("/")
            own.create(base, 2, "m2m:ae", rn=name, api="Ntest", rr=True, srv=["3"], poa=[self.receiver.url(name)])
            # The other CSE reads the policy to evaluate it for a copy, and notifies the AE.
            privileges = rules(([own.originator, other], 63), ([other_cse], 16))
            policy = own.create(address, 1, "m2m:acp", rn="policy", pv=privileges, pvs=rules(([own.originator], 63), ([other_cse], 2)))
            own.update(address, "m2m:ae", acpi=[policy["ri"]])
            own.create(address, 3, "m2m:cnt", rn="data", acpi=[policy["ri"]])

    def acme_announces_a_container(self):
        original = self.device.update(f"{DEVICE}/data", "m2m:cnt", at=["/id-in"], aa=["mni"], mni=50, lbl=["meter"])
        self.hosted = "~" + self.device.read(f"{DEVICE}/data")["at"][0]
        copy = self.app.read(self.hosted)
        equal((copy["ty"], copy["lnk"], copy["mni"], copy["lbl"]), (10003, f"/id-mn/{original['ri']}", 50, ["meter"]))
        equal(self.app.read(self.hosted, "rcn=7")["ri"], original["ri"])
        self.device.update(f"{DEVICE}/data", "m2m:cnt", lbl=["power"])
        eventually(lambda: equal(self.app.read(self.hosted)["lbl"], ["power"]))
        self.stranger.expect("4103", "retrieve", self.hosted)
        self.app.expect("4103", "update", self.hosted, {"m2m:cntA": {"lbl": ["forged"]}})

    def banyan_announces_a_container(self):
        original = self.app.update(f"{APP}/data", "m2m:cnt", at=["/id-mn"], aa=["mni"], mni=50, lbl=["set-points"])
        self.announced = "~" + original["at"][0]
        copy = self.acme_operator.read(self.announced)
        equal((copy["ty"], copy["lnk"], copy["mni"], copy["lbl"]), (10003, f"/id-in/{original['ri']}", 50, ["set-points"]))
        self.app.update(f"{APP}/data", "m2m:cnt", aa=None, lbl=None)
        eventually(lambda: equal({"mni", "lbl"} & self.acme_operator.read(self.announced).keys(), set()))

    def each_side_subscribes_at_the_other(self):
        self.app.create(f"{REMOTE_DEVICE}/data", 23, "m2m:sub", rn="values", enc={"net": [3], "chty": [4]}, nu=["/id-in/Capp"])
        self.device.create(f"{REMOTE_APP}/data", 23, "m2m:sub", enc={"net": [3], "chty": [4]}, nu=["/id-mn/Cdev"])
        self.stranger.expect("4103", "retrieve", f"{REMOTE_DEVICE}/data")

    def write(self, own, address, other_cse):
        self.serial += 1
        own.create(f"{address}/data", 4, "m2m:cin", con=str(self.serial), at=[other_cse], aa=["con"])
        return str(self.serial)

    def assert_notified(self, inbox, value):
        events = (entry["body"]["m2m:sgn"].get("nev") for entry in self.receiver.wait_for(inbox, 0, 0))
        values = [event["rep"]["m2m:cin"]["con"] for event in events if event]
        assert value in values, f"{inbox} was not notified of {value}: {values}"

    def assert_arrived(self, reader, remote, copy, inbox, value):
        """Checks that an instance is readable through the other CSE, and that its copy and its notification have arrived."""
        eventually(lambda: equal(reader.read(f"{remote}/data/la")["con"], value))
        eventually(lambda: self.assert_notified(inbox, value))
        copy_reader = self.acme_operator if reader is self.device else reader
        eventually(lambda: equal([instance["con"] for instance in copy_reader.read(copy, "rcn=4&ty=10004").get("m2m:cinA", [])].count(value), 1))

    def values_flow_both_ways(self):
        self.assert_arrived(self.app, REMOTE_DEVICE, self.hosted, "app", self.write(self.device, DEVICE, "/id-in"))
        self.assert_arrived(self.device, REMOTE_APP, self.announced, "dev", self.write(self.app, APP, "/id-mn"))

    def a_group_has_members_at_both(self):
        self.app.create(APP, 9, "m2m:grp", rn="both", mt=3, mnm=5, mid=[f"{APP}/data", f"/id-mn/{DEVICE}/data", f"/id-mn/{DEVICE}"])
        responses = self.app.read(f"{APP}/both/fopt/la")["m2m:rsp"]
        equal([response["pc"]["m2m:cin"]["con"] for response in responses], [str(self.serial), str(self.serial - 1)])

    def every_node_is_killed_in_turn(self):
        """One of them leads each shard. Each is killed while a copy and a notification wait in its queues."""
        for node in range(3):
            self.acme.processes[0].send_signal(signal.SIGSTOP)
            value = self.write(self.app, APP, "/id-mn")
            with self.banyan.killed(node):
                self.acme.processes[0].send_signal(signal.SIGCONT)
                self.assert_arrived(self.device, REMOTE_APP, self.announced, "dev", value)
                self.values_flow_both_ways()

    def acme_restarts(self):
        # ACME saves each table in the background, and may leave a table's last change unsaved until its next one.
        # Subscriptions have their own table.
        time.sleep(ACME_WRITES_WITHIN)
        self.device.create(DEVICE, 3, "m2m:cnt", rn="last-change")
        self.app.update(f"{REMOTE_DEVICE}/data/values", "m2m:sub", lbl=["last-change"])
        time.sleep(ACME_WRITES_WITHIN)
        edge = self.banyan.processes[-1]
        with self.acme.killed(0):
            self.app.expect("5103", "retrieve", f"{REMOTE_DEVICE}/data")
            value = self.write(self.app, APP, "/id-mn")
            # ACME listens before it has loaded the definitions of attributes, and rejects valid requests as invalid until then.
            edge.send_signal(signal.SIGSTOP)
        self.acme.wait_until(lambda: self.acme.log.read_text().count("CSE started") == 2)
        edge.send_signal(signal.SIGCONT)
        self.assert_arrived(self.device, REMOTE_APP, self.announced, "dev", value)
        self.values_flow_both_ways()

    def acme_registers_again_and_its_copies_remain(self):
        self.operator.expect("2002", "delete", "cse-in/id-mn")
        self.acme_registers()
        self.values_flow_both_ways()

    def copies_are_deleted_with_their_originals(self):
        self.device.expect("2002", "delete", f"{DEVICE}/data")
        eventually(lambda: self.operator.expect("4004", "retrieve", self.hosted))
        self.app.expect("2002", "delete", APP)
        eventually(lambda: self.acme_operator.expect("4004", "retrieve", self.announced))


STEPS = (
    Scenario.acme_registers,
    Scenario.applications_register,
    Scenario.acme_announces_a_container,
    Scenario.banyan_announces_a_container,
    Scenario.each_side_subscribes_at_the_other,
    Scenario.values_flow_both_ways,
    Scenario.a_group_has_members_at_both,
    Scenario.every_node_is_killed_in_turn,
    Scenario.acme_restarts,
    Scenario.acme_registers_again_and_its_copies_remain,
    Scenario.copies_are_deleted_with_their_originals,
)


def main():
    # SIGTERM unwinds the stack like Ctrl-C, which stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        receiver, banyan = stack.enter_context(Receiver()), stack.enter_context(servers.banyan(3))
        eventually(lambda: Application(banyan, ADMIN).read("cse-in", "fu=1"))
        acme = stack.enter_context(servers.acme("gateway.ini", BANYAN_PORT=str(banyan.port)))
        scenario = Scenario(banyan, acme, receiver)
        for step in STEPS:
            start = time.monotonic()
            try:
                step(scenario)
            except AssertionError:
                print(*(f"{server.name}:\n{server.log.read_text()[-4000:]}" for server in (banyan, acme)), sep="\n")
                raise
            print(f"{step.__name__}: passed in {time.monotonic() - start:.1f} s", flush=True)
        sys.exit("panicked" in banyan.log.read_text())


if __name__ == "__main__":
    main()
