"""Generates the cases for result contents, filter criteria and request parameters."""

from urllib.parse import quote

from case import BASE, OWNER, PAST, Case, Request
from fixtures import (
    AE,
    CONTAINER,
    OWNER_AE,
    container,
    instance,
    lineage,
    on,
    with_references,
)
from standard import ENUMS, PARAMETERS, STRUCTURES

TREE = [
    OWNER_AE,
    container(AE, "cnt", lbl=["kitchen", "color:red"], mni=10, cr=None),
    instance(CONTAINER, "a", "1", lbl=["first"]),
    instance(CONTAINER, "b", "12345", lbl=["kitchen"]),
    instance(CONTAINER, "c", '{"t":1234}', cnf="application/json:0"),
    container(AE, "outer", lbl=["color:blue"], mni=20),
    container(f"{AE}/outer", "inner"),
    instance(f"{AE}/outer/inner", "d", "123"),
]
OPERATIONS = {
    "create": container(CONTAINER, "new", mni=5),
    "retrieve": Request("retrieve", CONTAINER),
    "update": Request("update", CONTAINER, {"m2m:cnt": {"mni": 5}}),
    "delete": Request("delete", CONTAINER),
}
TIMES = {"past": PAST, "future": "<future>", "invalid": "yesterday"}
CREATED = TIMES | {"boundary": f"<ct of {AE}/outer>"}
EXPIRY = {"past": PAST, "invalid": "yesterday"}
# The query values for each filter criterion, by label. The label `invalid` marks a value that must be rejected.
FILTERS = {
    "crb": CREATED,
    "cra": CREATED,
    "ms": TIMES,
    "us": TIMES,
    "exb": EXPIRY,
    "exa": EXPIRY,
    "sts": {"two": "2", "invalid": "x", "invalid-zero": "0"},
    "stb": {"two": "2", "invalid": "x", "invalid-negative": "-1"},
    "lbl": {"one": "kitchen", "two": "first+color:red", "repeated": "first&lbl=color:red", "none": "cellar"},
    "clbl": {"one": "first"},
    "palb": {"one": "kitchen"},
    "lbq": {"key": "color", "equal": quote("color EQ red")},
    "ty": {"one": "4", "two": "3+4", "repeated": "3&ty=4", "none": "9", "invalid": "x"},
    "chty": {"one": "4", "invalid": "x"},
    "pty": {"one": "3", "invalid": "x"},
    "sza": {"five": "5", "invalid": "x", "invalid-negative": "-1"},
    "szb": {"five": "5", "invalid": "x", "invalid-zero": "0"},
    "cty": {"one": "application/json", "with-encoding": "application/json:0"},
    "fu": {"ipe": "3", "invalid": "9"},
    "lim": {"large": "100", "zero": "0", "invalid": "x", "invalid-negative": "-1"},
    "smf": {"query": quote("SELECT ?s WHERE { ?s ?p ?o }")},
    "fo": {"and": "1&ty=4&lbl=kitchen", "or": "2&ty=4&lbl=kitchen", "invalid": "9&ty=4"},
    "cfs": {"alone": "1", "invalid": "9"},
    "cfq": {"query": quote("$.t") + "&cfs=1"},
    "lvl": {"one": "1", "two": "2", "invalid": "x", "invalid-zero": "0"},
    "ofst": {"one": "1", "invalid": "x", "invalid-zero": "0"},
    "arp": {"child": "inner&ty=3", "latest": "la&ty=3"},
}
# An attribute condition has the attribute's own name in a query.
ATTRIBUTE_FILTERS = {
    "atr": {"name": "rn=inner", "wildcard": "rn=*er", "number": "mni=10", "creator": f"cr={OWNER}", "content": "con=123", "invalid": "zzz=1"},
    "catr": {"name": "c.rn=inner"},
    "patr": {"name": "p.rn=outer"},
}
# The values for each request parameter that HTTP carries in a header or in the query. Other cases cover rcn and fc.
VALUES = {
    "fr": {"sp-relative": f"/id-in/{OWNER}", "unregistered": "Cnobody"},
    "rqi": {"text": "request-1"},
    "rids": {"valid": "role1"},
    "ot": {"valid": PAST, "invalid": "yesterday"},
    "rqet": {"absolute": "<future>", "relative": "60000", "expired": PAST, "invalid": "tomorrow"},
    "rset": {"absolute": "<future>", "relative": "60000", "expired": PAST, "invalid": "tomorrow"},
    "oet": {"relative": "1", "invalid": "tomorrow"},
    "rt": {str(value): str(value) for value in ENUMS["responseType"]} | {"invalid": "9"},
    "rp": {"duration": "PT60S", "relative": "60000", "invalid": "long"},
    "ec": {"immediate": "2", "best-effort": "3", "latest": "4", "invalid": "urgent"},
    "da": {"valid": "false", "invalid": "maybe"},
    "gid": {"valid": "<unique>"},
    "drt": {"structured": "1", "unstructured": "2", "invalid": "9"},
    "tids": {"valid": "token1"},
    "tqi": {"valid": "false", "invalid": "maybe"},
    "ltids": {"valid": "token1"},
    "asi": {"valid": "false", "invalid": "maybe"},
    "aus": {"valid": "c2lnbmF0dXJl"},
    "auri": {"valid": "false", "invalid": "maybe"},
    "sqi": {"valid": "false", "invalid": "maybe"},
    "rvi": {"2a": "2a", "4": "4", "invalid": "99"},
    "vsi": {"valid": "vendor"},
}


def result_content_cases(kinds):
    values = [*ENUMS["resultContent"], 99, "x"]
    operations = OPERATIONS | {
        "discover": Request("retrieve", AE, query="fu=1&"),
        "retrieve-nested": Request("retrieve", AE),
        "retrieve-latest": Request("retrieve", f"{CONTAINER}/la"),
        "delete-oldest": Request("delete", f"{CONTAINER}/ol"),
    }
    for label, request in operations.items():
        for rcn in values:
            yield Case(f"rcn tree {label} {rcn}", TREE, [request.but(query=f"{request.query}rcn={rcn}")], rcn in (99, "x"))
    for kind in kinds.values():
        if kind.is_example:
            *setup, created = lineage(kind, kinds)
            setup = with_references(setup, created)
            for rcn in (0, 2, 3, 9):
                yield Case(f"rcn {kind.name} create {rcn}", setup, [created.but(query=f"rcn={rcn}")])
            for operation, rcn in (("retrieve", 4), ("retrieve", 5), ("retrieve", 6), ("retrieve", 8), ("update", 0), ("update", 9), ("delete", 1)):
                body = {kind.element: {"lbl": ["new"]}} if operation == "update" else None
                yield Case(f"rcn {kind.name} {operation} {rcn}", [*setup, created], [on(created, operation, body, query=f"rcn={rcn}")])
    for label, query in {"two": "atrl=rn+cni", "absent": "atrl=mbs", "unknown": "atrl=zzz"}.items():
        yield Case(f"rcn tree attribute-list {label}", TREE, [Request("retrieve", CONTAINER, query=query)])
    for rcn in (5, 6):
        yield Case(f"rcn tree unstructured-references {rcn}", TREE, [Request("retrieve", AE, query=f"rcn={rcn}&drt=2")])


def filter_cases(_):
    for row in STRUCTURES["filterCriteria"]:
        short = row["short"]
        queries = ATTRIBUTE_FILTERS.get(short) or {label: f"{short}={value}" for label, value in FILTERS[short].items()}
        for label, query in queries.items():
            usages = {"discover": ""} if short == "fu" else {"discover": "fu=1&", "references": "rcn=6&"}
            for usage, prefix in usages.items():
                yield Case(f"filter {short} {label} {usage}", TREE, [Request("retrieve", AE, query=prefix + query)], label.startswith("invalid"))
    # The standard does not order the results, so pagination uses siblings whose names are in the order of their creation.
    siblings = [OWNER_AE, *(container(AE, name) for name in "abc")]
    for label, query in {"first": "lim=2", "rest": "ofst=2", "middle": "ofst=2&lim=1", "beyond": "ofst=9"}.items():
        for usage, prefix in {"discover": "fu=1", "children": "rcn=4"}.items():
            yield Case(f"filter page {label} {usage}", siblings, [Request("retrieve", AE, query=f"{prefix}&{query}")])
    yield Case("filter drt unstructured discover", TREE, [Request("retrieve", AE, query="fu=1&drt=2")])
    yield Case("filter lbl below-cse-base discover", TREE, [Request("retrieve", BASE, query="fu=1&lbl=kitchen")])
    for label, query in {"type": "ty=4", "label": "lbl=kitchen", "level": "lvl=1"}.items():
        yield Case(f"filter nested {label} children", TREE, [Request("retrieve", AE, query=f"rcn=4&{query}")])
    for operation, request in OPERATIONS.items():
        for label, query in {"match": "fu=2&lbl=kitchen", "mismatch": "fu=2&lbl=cellar"}.items():
            yield Case(f"filter conditional {label} {operation}", TREE, [request.but(query=query)], operation == "create")


def parameter_cases(_):
    setup = [OWNER_AE, container(AE, "cnt")]
    for row in PARAMETERS:
        short, place = row["short"], row["http"].split(",")[0]
        if "request" not in row["occurs_in"] or short in ("rcn", "fc") or not place.startswith(("X-M2M-", "?")):
            continue
        for operation, request in OPERATIONS.items():
            values = VALUES[short] | ({"missing": None} if row[operation] == "M" or short == "fr" else {})
            for label, value in values.items():
                step = request.but(query=f"{short}={value}") if place.startswith("?") else request.but(headers={place: value})
                is_notified = (short, value) == ("rt", "2")
                if is_notified:
                    step = step.but(headers={"X-M2M-RTU": "<receiver>/a"})
                is_invalid = label == "invalid" or row[operation] == "NP"
                yield Case(f"parameter {short} {label} {operation}", setup, [step], is_invalid, (), is_notified, int(is_notified))
    create, retrieve, update = OPERATIONS["create"], OPERATIONS["retrieve"], OPERATIONS["update"]
    invalid = {
        "ty unknown create": create.but(ty=999),
        "ty invalid create": create.but(ty="x"),
        "ty cse-base create": create.but(ty=5, body={"m2m:cb": {}}),
        "ty request create": create.but(ty=17, body={"m2m:req": {}}),
        "ty missing create": create.but(ty=None),
        "ty not-permitted retrieve": retrieve.but(ty=3),
        "ty not-permitted update": update.but(ty=3),
        "ty not-permitted delete": OPERATIONS["delete"].but(ty=3),
        "pc missing create": create.but(body=None),
        "pc missing update": update.but(body=None),
        "pc not-permitted delete": OPERATIONS["delete"].but(body=update.body),
        "pc array create": create.but(body=[]),
        "pc two-elements create": create.but(body=create.body | {"m2m:cin": {"con": "1"}}),
        "pc no-prefix create": create.but(body={"cnt": {}}),
        "pc unknown-media-type create": create.but(headers={"Content-Type": "text/plain;ty=3"}),
        "pc unacceptable retrieve": retrieve.but(headers={"Accept": "text/plain"}),
        "to other-cse retrieve": retrieve.but(to=f"~/id-other/{CONTAINER}"),
    }
    invalid |= {f"to unknown {operation}": request.but(to=f"{AE}/nothing") for operation, request in OPERATIONS.items()}
    for label, step in invalid.items():
        yield Case(f"parameter {label}", setup, [step], True)
    media_type = "application/vnd.onem2m-res+json"
    yield Case("parameter pc onem2m-media-type create", setup, [create.but(headers={"Content-Type": f"{media_type}; ty=3", "Accept": media_type})])
    yield Case("parameter to hybrid retrieve", TREE, [retrieve.but(to=f"<ri of {CONTAINER}>/la")])
