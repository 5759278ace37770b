"""Runs the differential test. Start it with `check`."""

import argparse
import contextlib
import hashlib
import http.client
import signal
import sys
import time
from collections import Counter, defaultdict

import access_cases
import attribute_cases
import behavior_cases
import condition_cases
import remote_cases
import request_cases
import sequence_cases
import server_cases
import servers
import standard
from case import ADMIN, BASE, Request
from client import Client
from compare import deviations_from_tables, differences
from deliberate import DeliberateDifferences
from receiver import Receiver
from remote_cse import RemoteCse

# Each generator, with the number of its cases that the short form runs.
GENERATORS = {
    attribute_cases.lifecycle_cases: 20,
    attribute_cases.attribute_cases: 150,
    attribute_cases.parent_cases: 20,
    request_cases.result_content_cases: 12,
    request_cases.filter_cases: 30,
    request_cases.parameter_cases: 25,
    access_cases.permission_cases: 20,
    access_cases.rule_cases: 4,
    behavior_cases.notification_cases: 8,
    behavior_cases.container_cases: 3,
    behavior_cases.series_cases: 3,
    behavior_cases.history_cases: 2,
    behavior_cases.group_cases: 3,
    behavior_cases.action_cases: 1,
    behavior_cases.registration_cases: 2,
    remote_cases.remote_cases: 20,
    condition_cases.condition_cases: 20,
    server_cases.server_cases: 5,
    sequence_cases.reference_cases: 6,
    sequence_cases.announcement_cases: 8,
    sequence_cases.pagination_cases: 6,
}


def selected_cases(kinds, options):
    for generate, sample_size in GENERATORS.items():
        cases = [case for case in generate(kinds) if any(text in case.name for text in options.only or [""])]
        if not options.all and options.only is None:
            # A hash of the name keeps most of the sample unchanged when cases are added.
            names = sorted((case.name for case in cases), key=lambda name: hashlib.sha256(f"{options.seed} {name}".encode()).digest())
            cases = [case for case in cases if case.name in names[:sample_size]]
        yield from cases


def connect(server, receiver, remote_cse):
    client = Client(server.port, receiver, remote_cse, server.name == "Banyan")

    def is_ready():
        try:
            return client.send(Request("retrieve", BASE, originator=ADMIN)).is_success
        except (OSError, http.client.HTTPException):
            client.connection.close()
            return False

    server.wait_until(is_ready)
    client.requests = 0
    return client


def report(case, found, acme, banyan):
    print(f"FAILED {case.name}")
    by_step = defaultdict(list)
    for difference in found:
        by_step[difference.step].append(difference)
    for step, group in by_step.items():
        if step is not None:
            print(f"  {case.steps[step]}")
        for difference in group:
            print(f"    {difference.aspect}: ACME {difference.acme}, Banyan {difference.banyan}")
        for name, outcome in (("ACME", acme), ("Banyan", banyan)):
            response = outcome.setup_failure if step is None else outcome.responses[step]
            if response and not response.is_success:
                print(f"    {name}: {response.body}")


def run(options, acme, banyan):
    supported = banyan.send(Request("retrieve", BASE, originator=ADMIN)).body["m2m:cb"]["srt"]
    kinds = standard.kinds(supported)
    created = {kind.number for kind in (*kinds.values(), *(kind for kind, _ in remote_cases.subjects(kinds)))}
    print(f"Types in srt that no case creates with a request: {sorted(set(supported) - created)}", flush=True)
    deliberate = DeliberateDifferences()
    counts = Counter()
    for case in selected_cases(kinds, options):
        if case.runs_on_acme:
            expected = acme.run(case, case.awaited_notifications)
            actual = banyan.run(case, len(expected.notifications))
            found = list(differences(case, expected, actual))
        else:
            expected = actual = banyan.run(case, 0)
            found = list(deviations_from_tables(case, actual))
        unlisted = [difference for difference in found if not deliberate.lists(difference)]
        counts["failed" if unlisted else "listed" if found else "equal" if case.runs_on_acme else "alone"] += 1
        if options.only is not None:
            print(case.name, *(f"  setup: {request}" for request in case.setup), *(f"  step: {request}" for request in case.steps), sep="\n")
        if unlisted:
            report(case, unlisted, expected, actual)
    stale = deliberate.unused() if options.all and options.only is None else {}
    for line, entry in stale.items():
        print(f"FAILED differences.csv:{line} matches no difference; remove or correct it: {entry['case']}")
    print(f"{counts.total()} cases: {counts['equal']} equal, {counts['listed']} with listed differences, {counts['alone']} without ACME, {counts['failed']} failed")
    print(f"{banyan.requests} requests to Banyan, {acme.requests} to ACME")
    return counts.total() > 0 and not counts["failed"] and not stale


def main():
    parser = argparse.ArgumentParser(prog="check")
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", action="append")
    options = parser.parse_args()
    # SIGTERM unwinds the stack like Ctrl-C, which stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    start = time.monotonic()
    with contextlib.ExitStack() as stack:
        receiver = stack.enter_context(Receiver())
        acme, banyan = stack.enter_context(servers.acme()), stack.enter_context(servers.banyan())
        has_passed = run(options, *(connect(server, receiver, stack.enter_context(RemoteCse())) for server in (acme, banyan)))
        if "panicked" in (log := banyan.log.read_text()):
            print(f"FAILED Banyan panicked:\n{log}")
            has_passed = False
    print(f"{'Passed' if has_passed else 'Failed'} in {time.monotonic() - start:.0f} s")
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
