"""Finds the differences between the outcomes of a case on ACME and on Banyan."""

import json
import re
from dataclasses import dataclass

from normalize import Normalizer

ABSENT = object()


@dataclass(frozen=True)
class Difference:
    case: str
    # What differs: `status`, `setup`, `validation`, `m2m:dbg`, a header, or a path in the content, the notifications or the side effect.
    aspect: str
    acme: str
    banyan: str
    step: int | None = None


def shown(value):
    if value is ABSENT:
        return "absent"
    return value if isinstance(value, str) and value else json.dumps(value, sort_keys=True, separators=(",", ":"))


def differing_paths(path, acme, banyan):
    if isinstance(acme, dict) and isinstance(banyan, dict):
        for key in sorted(acme.keys() | banyan.keys()):
            yield from differing_paths(f"{path}/{key}", acme.get(key, ABSENT), banyan.get(key, ABSENT))
    elif isinstance(acme, list) and isinstance(banyan, list) and acme and all(isinstance(item, dict) for item in acme + banyan):
        if len(acme) != len(banyan):
            yield f"{path}/count", str(len(acme)), str(len(banyan))
            return
        for index, pair in enumerate(zip(acme, banyan, strict=True)):
            yield from differing_paths(f"{path}/{index}", *pair)
    elif acme != banyan or isinstance(acme, bool) != isinstance(banyan, bool):
        is_ambiguous = shown(acme) == shown(banyan)
        yield path, *(json.dumps(value) if is_ambiguous else shown(value) for value in (acme, banyan))


def diagnostic_faults(case, banyan):
    """Checks that Banyan explains each error, and names the attribute that it rejects."""
    for index, response in enumerate(banyan.responses):
        if response.status[0] in "456" or re.match("HTTP-[45]", response.status):
            text = response.body.get("m2m:dbg") if isinstance(response.body, dict) else None
            if not text:
                yield Difference(case.name, "m2m:dbg", "any text", "absent", index)
            elif index == 0 and case.culprits and response.status in ("4000", "4102", "4125", "5001"):
                # A 5001 may instead be about the whole type, which is the element of the body.
                names = {*case.culprits, *(case.steps[0].body if response.status == "5001" else ())}
                if not any(re.search(rf"\b{name}\b", text) for name in names):
                    yield Difference(case.name, "m2m:dbg", f"names {case.culprits[-1]}", text, index)


def side_effects(case, banyan):
    """Reports what a rejected request has changed. The earlier value takes the place of ACME's."""
    for index, before, after in banyan.side_effects:
        for found in differing_paths("side-effect", before, after):
            yield Difference(case.name, *found, index)


def deviations_from_tables(case, banyan):
    """Checks that Banyan accepts the first step of a case exactly if it is valid."""
    if banyan.setup_failure:
        yield Difference(case.name, "setup", "none", banyan.setup_failure.status)
        return
    yield from diagnostic_faults(case, banyan)
    yield from side_effects(case, banyan)
    if banyan.responses[0].is_success == case.is_invalid:
        yield Difference(case.name, "validation", "none", banyan.responses[0].status, 0)
    elif case.expected_content is not None:
        for found in differing_paths("content", case.expected_content, banyan.responses[0].body):
            yield Difference(case.name, *found, 0)


def differences(case, acme, banyan):
    if acme.setup_failure or banyan.setup_failure:
        yield Difference(case.name, "setup", *(outcome.setup_failure.status if outcome.setup_failure else "success" for outcome in (acme, banyan)))
        return
    yield from diagnostic_faults(case, banyan)
    yield from side_effects(case, banyan)
    normalizers = [Normalizer(outcome, case) for outcome in (acme, banyan)]
    for index, pair in enumerate(zip(acme.responses, banyan.responses, strict=False)):
        statuses = [response.status for response in pair]
        if index == 0 and case.is_invalid and pair[1].is_success:
            yield Difference(case.name, "validation", *statuses, index)
            return
        if statuses[0] != statuses[1]:
            yield Difference(case.name, "status", *statuses, index)
            # The servers' states have diverged, unless both rejected the request or it was a read.
            if index == 0 or (case.steps[index].operation != "retrieve" and pair[0].is_success != pair[1].is_success):
                return
        elif pair[0].is_success:
            contents = [normalizer.value(response.body or {}) for normalizer, response in zip(normalizers, pair, strict=True)]
            for found in (*differing_paths("content", *contents), *differing_paths("header", pair[0].headers, pair[1].headers)):
                yield Difference(case.name, *found, index)
    if case.compares_notifications:
        for found in differing_paths("notifications", *(normalizer.notifications() for normalizer in normalizers)):
            yield Difference(case.name, *found)
