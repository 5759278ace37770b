"""Generates the cases that need several steps: reused names, announcements at creation, and pagination."""

from case import ADMIN, BASE, GATEWAY, OTHER, OWNER, Case, Request
from fixtures import (
    AE,
    CONTAINER,
    OTHER_AE,
    OWNER_AE,
    address_of,
    container,
    creation,
    group,
    instance,
    lineage,
    on,
    policy,
    subscription,
    with_references,
)
from standard import CHILDREN
from values import MEMBER

# A node may use a policy from another subtree for `request.rights_elsewhere_lease_ms`, which servers.py sets to 1 s.
LEASE = 1.5


def granting(originator, parent):
    """Returns the CREATE of a policy that grants everything to one originator."""
    rules = [{"acor": [originator, ADMIN], "acop": 63}]
    return policy(rules, rules).but(to=parent, originator=ADMIN)


def reference_cases(kinds):
    """A resource that reuses the name of a deleted one must not take over the references to it."""
    for place, parent, delay in (("sibling", AE, 0), ("elsewhere", BASE, LEASE)):
        first, second = granting(OWNER, parent), granting(OTHER, parent)
        reuse = [on(first, "delete"), second]
        for kind in kinds.values():
            if kind.is_example and "acpi" in kind.attributes and (place == "sibling" or kind.name == "cnt") and kind.name != "ae":
                *ancestors, created = lineage(kind, kinds, acpi=[address_of(first)])
                setup = with_references([OWNER_AE, OTHER_AE, first, *ancestors, created, *reuse])
                # The fixtures have a policy with the same name.
                setup = [request for request in setup if request.ty != 1 or request in (first, second)]
                steps = [on(created, "retrieve", originator=OTHER, delay=delay), on(created, "retrieve")]
                yield Case(f"reference acpi {place} {kind.name}", setup, steps, True)
        start = [OWNER_AE, OTHER_AE, first, container(AE, "member")]
        read = Request("retrieve", f"{AE}/grp/fopt")
        yield Case(f"reference macp {place}", [*start, group([MEMBER], macp=[address_of(first)]), *reuse], [read.but(originator=OTHER, delay=delay), read], True)
        attach = Request("update", MEMBER, {"m2m:cnt": {"acpi": [address_of(first)]}})
        detach = attach.but(body={"m2m:cnt": {"acpi": None}}, delay=delay)
        read = Request("retrieve", MEMBER, originator=OTHER)
        yield Case(f"reference acpi {place} attached-again", [*start, attach, *reuse], [detach, attach.but(query="rcn=0"), read])

    for place, parent in (("sibling", AE), ("elsewhere", address_of(OTHER_AE))):
        member = container(parent, "reused").but(originator=ADMIN)
        setup = [OWNER_AE, OTHER_AE, container(AE, "kept"), member, group([f"{AE}/kept", address_of(member)]).but(originator=ADMIN), on(member, "delete"), member]
        fan_out = Request("retrieve", f"{AE}/grp/fopt", originator=ADMIN)
        for step in (fan_out, instance(fan_out.to, "new").but(originator=ADMIN), fan_out.but(operation="delete")):
            yield Case(f"reference mid {place} {step.operation}", setup, [step, on(member, "retrieve")])
        rejoin = Request("update", f"{AE}/grp", {"m2m:grp": {"mid": [address_of(member)]}}, originator=ADMIN)
        yield Case(f"reference mid {place} added-again", setup, [rejoin, fan_out])

    watched = container(AE, "cnt")
    steps = [subscription(CONTAINER, enc={"net": [3]}), instance(CONTAINER, "a"), on(watched, "delete"), watched, instance(CONTAINER, "b")]
    yield Case("reference subscribed-to", [OWNER_AE, watched], [*steps, Request("retrieve", f"{CONTAINER}/sub")], compares_notifications=True)


def announcement_cases(kinds):
    """Each address in `at` is compared as the copy that the other CSE has at that address."""
    registration = {"rn": GATEWAY[1:], "csi": GATEWAY, "cb": f"{GATEWAY}/cse-mn", "rr": True, "srv": ["3", "4"], "poa": ["<gateway>"]}
    registration = Request("create", BASE, {"m2m:csr": registration}, 16, GATEWAY)
    examples = [kind for kind in kinds.values() if kind.is_example and "at" in kind.attributes]
    parents = {"cb": ("CSEBase", []), "csr": ("remoteCSE", [])}
    for parent in examples:
        for label, attributes in {"": {}, "announced-": {"at": [GATEWAY]}}.items():
            parents[label + parent.name] = parent.type_name, lineage(parent, kinds, "parent", **attributes)
    for label, (type_name, setup) in parents.items():
        address = address_of(setup[-1]) if setup else BASE if label == "cb" else address_of(registration)
        for child in examples:
            if child.type_name in CHILDREN.get(type_name, []) and (type_name, child.type_name) != ("flexContainer", "flexContainer"):
                step = creation(child, address, "child", at=[GATEWAY])
                yield Case(f"announcement {label} {child.name}", with_references([registration, *setup], step), [step])


def pagination_cases(_):
    """The pages must add up to the whole result, with each resource below its parent."""
    setup = [OWNER_AE, container(AE, "cnt")]
    for parent in (CONTAINER, f"{CONTAINER}/x", f"{CONTAINER}/x/z", f"{CONTAINER}/y"):
        setup += [container(*parent.rsplit("/", 1))] if parent != CONTAINER else []
        setup += [instance(parent, name) for name in "ab"]
    searches = {"discovery": "fu=1", "discovery-instances": "fu=1&ty=4", "references": "rcn=6", "nested": "rcn=4", "children": "rcn=8", "nested-both": "rcn=4&ty=3+4"}
    for label, query in searches.items():
        # With rcn=8, ACME lists the instances of all subcontainers directly below a container.
        for target in (AE,) if label == "children" else (AE, CONTAINER):
            for size in (1, 2, 3, 5, 11):
                yield Case(f"pagination {label} {target.split('/')[-1]} {size}", setup, [Request("retrieve", target, query=query, page_size=size)])
