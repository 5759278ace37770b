"""Generates the cases for each permission with each operation, and for the conditions of a rule."""

from case import ADMIN, OTHER, OWNER, Case, Request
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
)
from standard import CHILDREN, ENUMS
from values import MEMBER, POLICY

OWNER_RULE = {"acor": [OWNER, ADMIN], "acop": 63}
# Each bit alone, CREATE with RETRIEVE, which a subscription needs, and all bits.
PERMISSIONS = [*ENUMS["accessControlOperations"], 3, 63]


def granting(acop, **conditions):
    return [OWNER_RULE, {"acor": [OTHER], "acop": acop, **conditions}]


def protected(kind, kinds, acop):
    """Returns the setup for a resource on which the other AE has the given permissions, or no policy if `acop` is None."""
    reference = {"acpi": [POLICY]} if acop else {}
    rules = [policy(granting(acop))] if acop else []
    if kind.name == "acp":
        return [OWNER_AE, OTHER_AE, policy([OWNER_RULE], granting(acop) if acop else [OWNER_RULE])]
    if kind.name == "ae":
        attach = [on(OWNER_AE, "update", {"m2m:ae": reference})] if acop else []
        return [OTHER_AE, OWNER_AE, *rules, *attach]
    setup = [OWNER_AE, OTHER_AE, *rules, container(AE, "member")]
    if kind.name == "cin":
        return [*setup, container(AE, "cnt", **reference), instance(CONTAINER, "subject")]
    if kind.name == "tsi":
        return [*setup, lineage(kinds["ts"], kinds, "ts", **reference)[-1], lineage(kind, kinds)[-1]]
    if "acpi" not in kind.attributes:
        attach = [on(OWNER_AE, "update", {"m2m:ae": reference})] if acop else []
        return [*setup, *attach, lineage(kind, kinds)[-1]]
    return [*setup, *(request for request in lineage(kind, kinds, **reference) if request != OWNER_AE)]


def operations(kind, kinds, created):
    address = address_of(created)
    yield "retrieve", on(created, "retrieve")
    if kind.name not in ("cin", "tsi"):
        yield "update", on(created, "update", {kind.element: {"lbl": ["new"]}})
    yield "discover", on(created, "retrieve", to=created.to, query=f"fu=1&ty={kind.number}&rn={address.split('/')[-1]}")
    for child in kinds.values():
        if child.is_example and child.type_name in CHILDREN.get(kind.type_name, []) and child.name != "grp":
            yield f"create-{child.name}", creation(child, address, "child")
    if "acpi" in kind.attributes:
        yield "detach-policy", on(created, "update", {kind.element: {"acpi": None}})
    yield "delete", on(created, "delete")


def permission_cases(kinds):
    for kind in kinds.values():
        if kind.is_example:
            for acop in [None, *PERMISSIONS]:
                setup = protected(kind, kinds, acop)
                created = OWNER_AE if kind.name == "ae" else setup[-1]
                for label, step in operations(kind, kinds, created):
                    yield Case(f"access {kind.name} acop-{acop or 'none'} {label}", setup, [step.but(originator=OTHER)])
    for acop in PERMISSIONS:
        start = [OWNER_AE, OTHER_AE, policy(granting(acop))]
        setup = [*start, container(AE, "cnt", acpi=[POLICY]), instance(CONTAINER, "a")]
        for operation in ("retrieve", "delete"):
            yield Case(f"access la acop-{acop} {operation}", setup, [Request(operation, f"{CONTAINER}/la", originator=OTHER)])
        setup = [*start, container(AE, "member", acpi=[POLICY]), group([MEMBER], macp=[POLICY])]
        target = f"{AE}/grp/fopt"
        update = Request("update", target, {"m2m:cnt": {"mni": 5}})
        for step in (Request("retrieve", target), instance(target, "a"), update, Request("delete", target)):
            yield Case(f"access fopt acop-{acop} {step.operation}", setup, [step.but(originator=OTHER)])
        setup = [*start, on(OWNER_AE, "update", {"m2m:ae": {"poa": ["<receiver>/a"]}}), on(OWNER_AE, "update", {"m2m:ae": {"acpi": [POLICY]}})]
        step = Request("notify", AE, {"m2m:sgn": {"sur": "/id-in/sub", "sud": True}}, originator=OTHER)
        yield Case(f"access ae acop-{acop} notify", setup, [step], compares_notifications=True)
        setup = [OWNER_AE, OTHER_AE, policy([OWNER_RULE], granting(acop)), container(AE, "cnt", acpi=[POLICY])]
        yield Case(f"access pvs acop-{acop} detach-policy", setup, [Request("update", CONTAINER, {"m2m:cnt": {"acpi": None}}, originator=OTHER)])


def rule_cases(_):
    conditions = {
        "acor all": {"acor": ["all"]},
        "acor wildcard": {"acor": ["Coth*"]},
        "acor wildcard-mismatch": {"acor": ["Cx*"]},
        "acor sp-relative": {"acor": [f"/id-in/{OTHER}"]},
        "acor other-cse": {"acor": [f"/id-other/{OTHER}"]},
        "acor other-provider": {"acor": ["//partner.example/*/*"]},
        "acor group": {"acor": [f"<ri of {AE}/grp>"]},
        "actw always": {"acco": [{"actw": ["* * * * * * *"]}]},
        "actw never": {"acco": [{"actw": ["* * * * * * 2020"]}]},
        "actw either": {"acco": [{"actw": ["* * * * * * 2020"]}, {"actw": ["* * * * * * *"]}]},
        "acip match": {"acco": [{"acip": {"ipv4": ["127.0.0.0/8"]}}]},
        "acip mismatch": {"acco": [{"acip": {"ipv4": ["127.9.9.0/24"]}}]},
        "acaf true": {"acaf": True},
        "acaf false": {"acaf": False},
        "acod instance": {"acod": [{"chty": [4]}]},
        "acod below-container": {"acod": [{"ty": 3, "chty": [4]}]},
        "acod below-ae": {"acod": [{"ty": 2, "chty": [4]}]},
    }
    steps = {"retrieve": Request("retrieve", CONTAINER), "create-cin": instance(CONTAINER, "a"), "create-sub": subscription(CONTAINER)}
    for label, condition in conditions.items():
        members = [group([f"<ri of {address_of(OTHER_AE)}>"]).but(originator=ADMIN)] if label == "acor group" else []
        setup = [OWNER_AE, OTHER_AE, *members, policy(granting(63, **condition)), container(AE, "cnt", acpi=[POLICY])]
        for operation, step in steps.items():
            yield Case(f"access {label} {operation}", setup, [step.but(originator=OTHER)])
    rules = policy(granting(63, aca=["lbl", "mni", "rn", "cnf", "con"])).but(release="4")
    partial = {
        "retrieve-listed": Request("retrieve", CONTAINER, query="atrl=rn+mni"),
        "retrieve-unlisted": Request("retrieve", CONTAINER, query="atrl=rn+cni"),
        "update-listed": Request("update", CONTAINER, {"m2m:cnt": {"mni": 6}}),
        "update-unlisted": Request("update", CONTAINER, {"m2m:cnt": {"mni": 6, "mbs": 6}}),
        "create-listed": instance(CONTAINER, "a"),
        "create-unlisted": instance(CONTAINER, "a", cr=None),
        "delete": Request("delete", CONTAINER),
    }
    setup = [OWNER_AE, OTHER_AE, rules, container(AE, "cnt", acpi=[POLICY], mni=5)]
    # ACME rejects a RETRIEVE without atrl.
    whole = Request("retrieve", CONTAINER, originator=OTHER, release="5")
    yield Case("access aca retrieve", setup, [whole], runs_on_acme=False, expected_content={"m2m:cnt": {"rn": "cnt", "mni": 5}})
    for label, step in partial.items():
        yield Case(f"access aca {label}", setup, [step.but(originator=OTHER, release="5")])
    setup = [OWNER_AE, policy([{"acor": [OTHER], "acop": 63}]), container(AE, "cnt", acpi=[POLICY])]
    yield Case("access creator not-in-policy retrieve", setup, [Request("retrieve", CONTAINER)], True)
    yield Case("access creator deleted-policy retrieve", [*setup, Request("delete", POLICY)], [Request("retrieve", CONTAINER)])
    setup = [OWNER_AE, policy([OWNER_RULE]), container(AE, "cnt")]
    for label, attributes in {"with-other-attribute": {"acpi": [POLICY], "mni": 5}, "unknown-policy": {"acpi": [f"{AE}/nothing"]}}.items():
        yield Case(f"access acpi {label} update", setup, [Request("update", CONTAINER, {"m2m:cnt": attributes})], culprits=("acpi",))
