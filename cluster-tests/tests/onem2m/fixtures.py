"""Builds the requests that create a valid resource of any kind, and its ancestors."""

import json

from case import ADMIN, BASE, OTHER, OWNER, Request
from standard import CHILDREN
from values import MEMBER, NODE, POLICY, RULE, valid_value

AE, CONTAINER = f"{BASE}/ae", f"{BASE}/ae/cnt"


def register(name, originator, **attributes):
    return Request("create", BASE, {"m2m:ae": {"rn": name, "api": "Napp", "rr": True, "srv": ["3"], **attributes}}, 2, originator)


def container(parent, name, **attributes):
    return Request("create", parent, {"m2m:cnt": {"rn": name, **attributes}}, 3)


def instance(parent, name, con="21.5", **attributes):
    return Request("create", parent, {"m2m:cin": {"rn": name, "cnf": "text/plain:0", "con": con, **attributes}}, 4)


def policy(rules, self_rules=(RULE,)):
    return Request("create", AE, {"m2m:acp": {"rn": "policy", "pv": {"acr": list(rules)}, "pvs": {"acr": list(self_rules)}}}, 1)


def subscription(parent, **attributes):
    return Request("create", parent, {"m2m:sub": {"rn": "sub", "nu": ["<receiver>/a"], **attributes}}, 23)


def group(members, **attributes):
    return Request("create", AE, {"m2m:grp": {"rn": "grp", "mnm": 5, "mid": members, **attributes}}, 9)


OWNER_AE, OTHER_AE = register("ae", OWNER), register("other", OTHER)
REFERENCED = {
    f"<ri of {AE}>": [OWNER_AE],
    POLICY: [OWNER_AE, policy([RULE])],
    MEMBER: [OWNER_AE, container(AE, "member")],
    NODE: [Request("create", BASE, {"m2m:nod": {"rn": "host", "ni": "host"}}, 14, ADMIN)],
}


def with_references(setup, *steps):
    """Returns the setup, preceded by the creation of the resources that the requests refer to."""
    text = json.dumps([request.body for request in (*setup, *steps)])
    needed = [request for address, requests in REFERENCED.items() if address in text for request in requests]
    result = []
    for request in (*needed, *setup):
        if request not in result:
            result.append(request)
    return result


def address_of(creation):
    (attributes,) = creation.body.values()
    return f"{creation.to}/{attributes['rn']}"


def mandatory_attributes(kind):
    return {name: valid_value(attribute) for name, attribute in kind.attributes.items() if attribute.create == "M"} | kind.selector


def creation(kind, parent, name, /, **attributes):
    """Returns a valid CREATE. The owner of the AE sends it below the AE, and the administrator elsewhere."""
    originator = OWNER if f"{parent}/".startswith(f"{AE}/") else ADMIN
    if kind.name == "ae":
        originator = OTHER
    return Request("create", parent, {kind.element: {"rn": name, **mandatory_attributes(kind), **attributes}}, kind.number, originator, kind.release)


def ancestors(kind, kinds):
    """Returns the requests that create a parent for the kind, and the parent's address."""
    parents = [kinds[name] for name in ("ae", "cnt", "nod", *kinds) if kind.type_name in CHILDREN.get(kinds[name].type_name, [])]
    if not parents:
        return [], BASE
    if parents[0].name == "ae":
        return [OWNER_AE], AE
    setup = lineage(parents[0], kinds, parents[0].name)
    return setup, address_of(setup[-1])


def lineage(kind, kinds, name="subject", /, **attributes):
    """Returns the requests that create the ancestors of a resource and then the resource."""
    setup, parent = ancestors(kind, kinds)
    return [*setup, creation(kind, parent, name, **attributes)]


def on(created, operation, body=None, **changes):
    """Returns a request to the resource that `created` creates, from the same originator."""
    return created.but(operation=operation, to=address_of(created), body=body, ty=None).but(**changes)
