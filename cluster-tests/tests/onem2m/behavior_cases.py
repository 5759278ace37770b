"""Generates the cases for notifications, and for the rules of containers, groups, management objects and registration."""

from dataclasses import replace

from case import BASE, OWNER, Case, Request
from fixtures import (
    AE,
    CONTAINER,
    OWNER_AE,
    address_of,
    container,
    group,
    instance,
    lineage,
    on,
    register,
    subscription,
    with_references,
)
from standard import CHILDREN, ENUMS

SUBSCRIPTION = f"{CONTAINER}/sub"
WATCHED = (OWNER_AE, container(AE, "cnt", mni=10))


def change(**attributes):
    return Request("update", CONTAINER, {"m2m:cnt": attributes})


def notification_cases(kinds):
    def case(label, steps, setup=WATCHED, **attributes):
        return Case(f"notification {label}", list(setup), [subscription(CONTAINER, **attributes), *steps], compares_notifications=True)

    instances = [instance(CONTAINER, name, name) for name in "abcd"]
    children = [instances[0], container(CONTAINER, "child"), Request("delete", f"{CONTAINER}/a"), Request("delete", f"{CONTAINER}/child")]
    events = [Request("retrieve", f"{CONTAINER}/la"), change(lbl=["new"]), *children, Request("delete", CONTAINER)]
    for net in ENUMS["notificationEventType"]:
        for nct in ENUMS["notificationContentType"]:
            yield case(f"net-{net} nct-{nct}", events, enc={"net": [net]}, nct=nct)
    yield case("net default", events)
    yield case("net several", events, enc={"net": [1, 2, 3, 4]})
    yield case("atr", [change(lbl=["new"]), change(mni=5), change(mni=6, lbl=None)], enc={"net": [1], "atr": ["mni"]})
    yield case("atr removed", [change(mni=None)], enc={"net": [1], "atr": ["mni"]})
    yield case("nct-2 removed", [change(mni=None)], enc={"net": [1]}, nct=2)
    for number in (3, 4):
        yield case(f"chty-{number}", children, enc={"net": [3, 4], "chty": [number]})
    created = {"net": [3]}
    sized = [instance(CONTAINER, "short", "1"), instance(CONTAINER, "long", "123456789")]
    for name, value in {"sza": 5, "szb": 5, "stb": 2, "sts": 2, "crb": "<future>", "cra": "<future>"}.items():
        yield case(f"condition {name}", sized, enc=created | {name: value})
    yield case("exc", [*instances[:3], Request("retrieve", SUBSCRIPTION)], enc=created, exc=2)
    yield case("exc su", instances[:2], enc=created, exc=1, su="<receiver>/b")
    yield case("bn num", instances, enc=created, bn={"num": 2, "dur": "PT1H"})
    yield case("bn incomplete", instances[:1], enc=created, bn={"num": 2, "dur": "PT1H"})
    yield replace(case("bn dur", instances[:1], enc=created, bn={"num": 9, "dur": "PT1S"}), awaited_notifications=2)
    yield case("bn deleted", [instances[0], Request("delete", SUBSCRIPTION)], enc=created, bn={"num": 2, "dur": "PT1H"})
    yield case("bn ln", instances[:3], enc=created, bn={"num": 3, "dur": "PT1H"}, ln=True)
    yield case("ln", instances[:1], enc=created, ln=True)
    yield case("nec", instances[:1], enc=created, nec=3)
    yield case("su deleted", [Request("delete", SUBSCRIPTION)], su="<receiver>/b")
    yield case("su parent-deleted", [Request("delete", CONTAINER)], su="<receiver>/b")
    yield case("su absent", [Request("delete", SUBSCRIPTION)])
    yield case("nfu", instances[:1], enc=created, nfu="<receiver>/b")
    yield case("cr", instances[:1], enc=created, cr=None)
    yield case("nu two", instances[:1], enc=created, nu=["<receiver>/a", "<receiver>/b"])
    yield case("nu rejecting", [], nu=["<receiver>/rejecting"])
    yield case("nu unknown-resource", [], nu=[f"{BASE}/nothing"])
    yield case("nu changed", [Request("update", SUBSCRIPTION, {"m2m:sub": {"nu": ["<receiver>/b"]}}), instances[0]], enc=created)
    reachable = [register("ae", OWNER, poa=["<receiver>/a"]), container(AE, "cnt")]
    yield case("nu originator", instances[:1], reachable, enc=created, nu=[OWNER])
    monitored = [Request("retrieve", CONTAINER), change(lbl=["new"]), instances[0], Request("delete", CONTAINER)]
    for bit in (1, 2, 4, 8):
        yield case(f"om ops-{bit}", monitored, enc={"om": [{"ops": bit}]})
    statistics = [step.but(release="4") for step in (subscription(CONTAINER, enc=created, nse=True), instances[0], change(mni=5), Request("retrieve", SUBSCRIPTION))]
    yield Case("notification nse", list(WATCHED), statistics, compares_notifications=True)
    yield case("evicted", instances[:2], [OWNER_AE, container(AE, "cnt", mni=1)], enc={"net": [4]})
    for kind in kinds.values():
        if kind.is_example and "subscription" in CHILDREN.get(kind.type_name, []):
            setup = lineage(kind, kinds)
            subscribe = subscription(address_of(setup[-1]), enc={"net": [1, 2]}).but(originator=setup[-1].originator)
            steps = [subscribe, on(setup[-1], "update", {kind.element: {"lbl": ["new"]}}), on(setup[-1], "delete")]
            yield Case(f"notification parent {kind.name}", with_references(setup), steps, compares_notifications=True)


def container_cases(_):
    instances = [instance(CONTAINER, name, name * 4) for name in "abc"]
    state = [Request("retrieve", f"{CONTAINER}{suffix}") for suffix in ("", "/ol", "/la")]
    for label, limits in {"mni": {"mni": 2}, "mbs": {"mbs": 9}, "mbs-too-small": {"mbs": 3}, "mni-zero": {"mni": 0}}.items():
        yield Case(f"container {label}", [OWNER_AE, container(AE, "cnt", **limits)], [*instances, *state])
        yield Case(f"container {label} lowered", [OWNER_AE, container(AE, "cnt"), *instances], [change(**limits), *state])
    setup = [OWNER_AE, container(AE, "cnt"), *instances]
    for name in ("la", "ol"):
        target = f"{CONTAINER}/{name}"
        yield Case(f"container {name} delete", setup, [Request("delete", target), *state])
        yield Case(f"container {name} update", setup, [Request("update", target, {"m2m:cin": {"lbl": ["new"]}})], True)
        yield Case(f"container {name} create", setup, [instance(target, "d")], True)
        yield Case(f"container {name} as-name", setup, [container(CONTAINER, name)], True)
        yield Case(f"container {name} empty", setup[:2], [Request("retrieve", target), Request("delete", target)], True)
    counted = instance(CONTAINER, "d", dcnt=2).but(release="4")
    yield Case("container dcnt", setup, [counted, *(Request("retrieve", f"{CONTAINER}/d", release="4") for _ in range(3)), *state])
    yield Case("container disr off", [*setup, change(disr=True)], [change(disr=False), *state])
    yield Case("container disr", setup, [change(disr=True), state[2], Request("retrieve", f"{CONTAINER}/a")])


def series_cases(_):
    series = f"{AE}/ts"

    def create(**attributes):
        return Request("create", AE, {"m2m:ts": {"rn": "ts", **attributes}}, 29)

    def point(name, hour):
        return Request("create", series, {"m2m:tsi": {"rn": name, "dgt": f"20200101T{hour:02}0000", "con": name * 4}}, 30)

    state = [Request("retrieve", f"{series}{suffix}") for suffix in ("", "/ol", "/la")]
    points = [point(name, hour) for hour, name in enumerate("abc")]
    for label, limits in {"mni": {"mni": 2}, "mbs": {"mbs": 9}, "mbs-too-small": {"mbs": 3}}.items():
        yield Case(f"series {label}", [OWNER_AE, create(**limits)], [*points, *state])
    yield Case("series same-dgt", [OWNER_AE, create(), points[0]], [point("b", 0)], True, ("dgt",))
    yield Case("series out-of-order", [OWNER_AE, create()], [*reversed(points), *state])
    yield Case("series la delete", [OWNER_AE, create(), *points], [Request("delete", f"{series}/la"), *state])
    detection = {"mdd": True, "pei": 60_000, "mdt": 10_000}
    yield Case("series peid too-large", [OWNER_AE], [create(pei=1000, peid=501)], True, ("peid",))
    for label, changes in {"off": {"mdd": False}, "again": {"mdd": True}, "pei": {"pei": 30_000}, "mdn": {"mdn": 5}}.items():
        update = Request("update", series, {"m2m:ts": changes})
        yield Case(f"series detection {label}", [OWNER_AE, create(**detection, peid=1000)], [update, state[0]])


def history_cases(kinds):
    *setup, created = lineage(kinds["cod:binSh"], kinds, fcied=True, mni=2)
    created = created.but(release="4")
    state = [on(created, "retrieve", to=f"{address_of(created)}{suffix}") for suffix in ("", "/ol", "/la")]
    for label, changes in {"state": {"state": True}, "lbl": {"lbl": ["new"]}, "mni": {"mni": 1}, "off": {"fcied": False}, "removed": {"fcied": None}}.items():
        steps = [on(created, "update", {"cod:binSh": attributes}) for attributes in ({"state": False}, changes)]
        yield Case(f"history {label}", [*setup, created], [*steps, *state])


def group_cases(_):
    members = [f"{AE}/a", f"{AE}/b"]
    setup = [OWNER_AE, container(AE, "a"), container(AE, "b")]
    fan_out = f"{AE}/grp/fopt"
    for csy in ENUMS["consistencyStrategy"]:
        yield Case(f"group mixed-members csy-{csy}", setup, [group([*members, AE], mt=3, csy=csy)])
    yield Case("group duplicate-members", setup, [group([*members, members[0]])])
    yield Case("group unknown-member", setup, [group([*members, f"{AE}/nothing"])])
    yield Case("group too-many-members", setup, [group(members, mnm=1)], True)
    yield Case("group fopt empty", [*setup, group([])], [Request("retrieve", fan_out)], True)
    setup = [*setup, group(members, mt=3)]
    yield Case("group mnm lowered", setup, [Request("update", f"{AE}/grp", {"m2m:grp": {"mnm": 1}})], True)
    yield Case("group member deleted", setup, [Request("delete", members[1]), Request("retrieve", f"{AE}/grp")])
    yield Case("group fopt retrieve", setup, [Request("retrieve", fan_out)])
    yield Case("group fopt descendants", [*setup, instance(members[0], "new")], [Request("retrieve", fan_out, query="rcn=4")])
    yield Case("group fopt create", setup, [instance(fan_out, "new"), Request("retrieve", f"{fan_out}/la")])
    yield Case("group fopt update", setup, [Request("update", fan_out, {"m2m:cnt": {"mni": 5}})])
    yield Case("group fopt delete", setup, [Request("delete", fan_out), Request("retrieve", members[0])])
    yield Case("group fopt partial", [*setup, instance(members[0], "new")], [Request("retrieve", f"{fan_out}/la")])


def action_cases(kinds):
    """Annex D forbids an UPDATE that triggers two opposite actions of a management object."""
    for name, *actions in (("swr", "in", "un"), ("swr", "act", "dea"), ("dvc", "ena", "dis"), ("rbo", "rbo", "far"), ("evl", "lga", "lgo")):
        setup = lineage(kinds[name], kinds)
        step = on(setup[-1], "update", {kinds[name].element: dict.fromkeys(actions, True)})
        yield Case(f"action {name} {'-and-'.join(actions)}", setup, [step], True, tuple(actions))


def registration_cases(_):
    for label, originator in {"c": "C", "s": "S", "s-with-stem": "Sapp", "missing": None, "wrong-prefix": "app"}.items():
        yield Case(f"registration originator {label}", [], [OWNER_AE.but(headers={"X-M2M-Origin": originator})])
    for release in "34":
        yield Case(f"registration lowercase-api {release}", [], [register("ae", OWNER, api="rapp").but(release=release)], release == "4")
    yield Case("registration same-originator", [OWNER_AE], [register("second", OWNER)], True)
    yield Case("registration same-name", [OWNER_AE], [register("ae", "Csecond")], True)
