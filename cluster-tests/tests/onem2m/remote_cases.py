"""Generates the cases for the resources that another CSE creates: its remoteCSE and the copies that it announces."""

from dataclasses import replace

from attribute_cases import MISSING, variants_for
from case import BASE, GATEWAY, Case, Request
from fixtures import address_of, mandatory_attributes, on, with_references
from standard import FLEX_CONTAINER, Attribute, Kind, attributes_of
from values import valid_value

ANNOUNCED = 10_000
# All copies share these attributes, so that of a container is enough for them.
UNIVERSAL = ("rn", "ty", "ri", "pi", "ct", "lt")
COMMON = (*UNIVERSAL, "et", "lbl", "daci", "loc")
LINK = Attribute("lnk", "originalID", "M", "NP", True)
REMOTE_CSE = Kind("m2m:csr", 16, "remoteCSE", attributes_of("remoteCSE"), {})
# A copy of any other type is a child of the remoteCSE.
PARENTS = {"contentInstance": "cnt", "timeSeriesInstance": "ts", "mgmtObj": "nod"}


def announced(kind):
    """Returns the kind of a kind's copies. They need only `lnk` and the attribute that selects a specialization."""
    attributes = {"lnk": LINK}
    for name, attribute in kind.attributes.items():
        if name in COMMON and kind.name != "cnt":
            continue
        if name in UNIVERSAL or name in kind.selector:
            attributes[name] = attribute
        elif attribute.is_announced and "NP" not in (attribute.create, attribute.update):
            attributes[name] = replace(attribute, create="O", is_required=False)
    suffix = "Annc" if kind.number == FLEX_CONTAINER else "A"
    return replace(kind, element=kind.element + suffix, number=kind.number + ANNOUNCED, attributes=attributes)


def creation(kind, parent, **attributes):
    # ACME names a remoteCSE after its CSE-ID.
    body = {"rn": GATEWAY[1:] if kind is REMOTE_CSE else "copy", **mandatory_attributes(kind), **attributes}
    return Request("create", parent, {kind.element: body}, kind.number, GATEWAY, kind.release)


def subjects(kinds):
    """Returns each kind with the requests that create its ancestors."""
    registration = creation(REMOTE_CSE, BASE, csi=GATEWAY)
    yield REMOTE_CSE, []
    yield Kind("m2m:cbA", ANNOUNCED + 5, "CSEBaseAnnc", {"lnk": LINK}, {}), [registration]
    for kind in (*kinds.values(), REMOTE_CSE):
        if "at" in kind.attributes and (kind.is_example or kind.element.startswith(("m2m:", "dcfg:"))):
            parents = [creation(announced(kinds[name]), address_of(registration)) for type_name, name in PARENTS.items() if type_name == kind.type_name]
            yield announced(kind), [registration, *parents]


def remote_cases(kinds):
    # ACME cannot read or delete the copy of an areaNwkDeviceInfo, and takes that of a wifiClient for a flexContainer.
    return (replace(case, runs_on_acme=not case.name.startswith(("remote andiA ", "remote dcfg:wificA "))) for case in all_cases(kinds))


def all_cases(kinds):
    for kind, setup in subjects(kinds):
        parent = address_of(setup[-1]) if setup and kind.name != "cbA" else BASE
        created = creation(kind, parent)
        steps = [created, on(created, "retrieve"), on(created, "update", {kind.element: {"lbl": ["new"]}}), on(created, "delete"), on(created, "retrieve")]
        yield Case(f"remote {kind.name} lifecycle", setup, steps)
        for operation in ("create", "update"):
            for attribute in kind.attributes.values():
                if getattr(attribute, operation) != "NA":
                    for variant in variants_for(kind, attribute, operation, parent):
                        yield attribute_case(kind, setup, created, (attribute, operation, variant))


def attribute_case(kind, setup, created, subject):
    attribute, operation, variant = subject
    attributes = created.body[kind.element]
    release = max(kind.release, attribute.release)
    if operation == "create":
        sent = {name: value for name, value in (attributes | {attribute.name: variant.value}).items() if value is not MISSING}
        step = created.but(body={kind.element: sent}, release=release)
    else:
        # An UPDATE to null must have something to remove.
        initial = {attribute.name: valid_value(attribute)} if variant.value is None and attribute.create == "O" and attribute.name != "at" else {}
        setup = [*setup, created.but(body={kind.element: attributes | initial}, release=release)]
        step = on(created, "update", {kind.element: {attribute.name: variant.value}}, release=release)
    path = (attribute.name, *variant.members)
    return Case(f"remote {kind.name} {operation} {'.'.join(path)} {variant.label}", with_references(setup, step), [step], not variant.is_valid, path)
