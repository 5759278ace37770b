"""Generates the cases for each attribute of each type, and for each pair of parent and child."""

from case import BASE, OTHER, Case
from fixtures import (
    OWNER_AE,
    address_of,
    ancestors,
    creation,
    lineage,
    on,
    with_references,
)
from standard import CHILDREN, FLEX_CONTAINER
from values import Variant, attribute_variants, valid_value

MISSING = object()


def variants_for(kind, attribute, operation, parent):
    presence = getattr(attribute, operation)
    if presence == "NP":
        plausible = {"ty": kind.number, "ri": "someID", "pi": "id-in" if parent == BASE else f"<ri of {parent}>", "aei": OTHER, **kind.selector}
        return [Variant("not-permitted", plausible.get(attribute.name, valid_value(attribute)), False)]
    if attribute.name == "cr":
        return [Variant("null", None, True), Variant("not-null", "Cother", False)]
    found = attribute_variants(attribute)
    if attribute.name == "at":
        # A valid `at` needs a running CSE, which `check --gateway` has.
        found = [variant for variant in found if not variant.is_valid]
    if attribute.name in kind.selector:
        mismatch = 1011 if attribute.name == "mgd" else "org.example.unknown"
        found = [*(variant for variant in found if not variant.is_valid), Variant("mismatch", mismatch, False)]
    is_null_valid = presence != "M" if operation == "create" else attribute.name == "et" or not attribute.is_required
    extra = [Variant("null", None, is_null_valid)]
    if operation == "create" and presence == "M":
        extra.append(Variant("missing", MISSING, False))
    if any(isinstance(variant.value, list) and variant.label == "valid" for variant in found):
        extra.append(Variant("empty-list", [], True))
    return [*found, *extra]


def attribute_case(kind, kinds, attribute, operation, variant):
    # An UPDATE to null must have something to remove.
    is_removal = operation == "update" and variant.value is None and attribute.create == "O" and attribute.name != "at"
    initial = {attribute.name: valid_value(attribute)} if is_removal else {}
    is_history_limit = kind.number == FLEX_CONTAINER and attribute.name in ("mni", "mbs", "mia")
    *setup, created = lineage(kind, kinds, **initial, **({"fcied": True} if is_history_limit else {}))
    release = max(kind.release, attribute.release)
    if operation == "create":
        attributes = {name: value for name, value in (created.body[kind.element] | {attribute.name: variant.value}).items() if value is not MISSING}
        step = created.but(body={kind.element: attributes}, release=release)
    else:
        setup.append(created.but(release=release) if is_removal or is_history_limit else created)
        step = on(created, "update", {kind.element: {attribute.name: variant.value}}, release=release)
    steps = [step]
    if variant.is_valid and attribute.name != "rn":
        steps.append(on(created, "retrieve", release=release))
    path = (attribute.name, *variant.members)
    name = f"{'custom' if attribute.is_custom else 'attribute'} {kind.name} {operation} {'.'.join(path)} {variant.label}"
    return Case(name, with_references(setup, step), steps, not variant.is_valid, path)


def attribute_cases(kinds):
    for kind in kinds.values():
        _, parent = ancestors(kind, kinds)
        for operation in ("create", "update"):
            for attribute in kind.attributes.values():
                # All flexContainers share the common attributes, so one specialization is enough for those.
                is_repetition = kind.number == FLEX_CONTAINER and not kind.is_example
                if getattr(attribute, operation) == "NA" or (is_repetition and not attribute.is_custom):
                    continue
                found = variants_for(kind, attribute, operation, parent)
                if is_repetition and not is_first_of_its_data_type(kind, attribute, kinds):
                    # The lifecycle case sends a valid value. These variants check the data type and the cardinality.
                    found = [variant for variant in found if operation == "create" and variant.label in ("wrong-type", "missing")]
                for variant in found:
                    yield attribute_case(kind, kinds, attribute, operation, variant)


def is_first_of_its_data_type(kind, attribute, kinds):
    custom = ((other, each) for other in kinds.values() for each in other.attributes.values() if each.is_custom)
    first = next(pair for pair in custom if (pair[1].data_type, pair[1].is_required) == (attribute.data_type, attribute.is_required))
    return first[0] is kind and first[1] is attribute


def lifecycle_cases(kinds):
    for kind in kinds.values():
        custom = {name: valid_value(attribute) for name, attribute in kind.attributes.items() if attribute.is_custom}
        *setup, created = lineage(kind, kinds, **custom)
        setup = with_references(setup, created)
        update = on(created, "update", {kind.element: {"lbl": ["new"], **custom}})
        if kind.number == FLEX_CONTAINER and not kind.is_example:
            yield Case(f"resource {kind.name} lifecycle", setup, [created, update])
            continue
        yield Case(f"resource {kind.name} lifecycle", setup, [created, on(created, "retrieve"), update, on(created, "delete"), on(created, "retrieve")])
        attributes = created.body[kind.element]
        yield Case(f"resource {kind.name} create unknown-attribute", setup, [created.but(body={kind.element: attributes | {"zzz": 1}})], True, ("zzz",))
        yield Case(f"resource {kind.name} create wrong-element", setup, [created.but(body={"m2m:zzz": attributes})], True)
        yield Case(f"resource {kind.name} create wrong-ty", setup, [created.but(ty=9 if kind.number == 3 else 3)], True)
        existing = [*setup, created]
        yield Case(f"resource {kind.name} create duplicate", existing, [created], True)
        yield Case(f"resource {kind.name} update unknown-attribute", existing, [update.but(body={kind.element: {"zzz": 1}})], True)
        yield Case(f"resource {kind.name} update wrong-element", existing, [update.but(body={"m2m:nod" if kind.name == "cnt" else "m2m:cnt": {"lbl": ["new"]}})], True)
        yield Case(f"resource {kind.name} update nothing", existing, [update.but(body={kind.element: {}})])
        address = address_of(created)
        forms = {
            "unstructured": f"<ri of {address}>",
            "shortcut": address.replace(BASE, "-", 1),
            "sp-relative": f"~/id-in/{address}",
            "sp-relative-unstructured": f"~/id-in/<ri of {address}>",
            "trailing-slash": f"{address}/",
        }
        for label, form in forms.items():
            yield Case(f"resource {kind.name} address {label}", existing, [on(created, "retrieve", to=form)])


def acme_can_create(kind):
    """ACME rejects valid values of xs:time and xs:dateTime."""
    return not any(attribute.create == "M" and attribute.data_type in ("time", "dateTime") for attribute in kind.attributes.values())


def parent_cases(kinds):
    children = [kind for kind in kinds.values() if kind.number != FLEX_CONTAINER or kind.is_example]
    for parent in [None, *(kind for kind in children if kind.is_example)]:
        setup = [] if parent is None else [OWNER_AE] if parent.name == "ae" else lineage(parent, kinds, "parent")
        allowed = CHILDREN.get(parent.type_name if parent else "CSEBase", [])
        for child in children:
            step = creation(child, address_of(setup[-1]) if parent else BASE, "child")
            is_allowed = child.type_name in allowed
            name = f"parent {parent.name if parent else 'cb'} {child.name} {'allowed' if is_allowed else 'wrong'}"
            yield Case(name, with_references(setup, step), [step], not is_allowed)
    setup = lineage(kinds["nod"], kinds, "parent")
    yield Case("parent nod cod:binSh release-4", setup, [creation(kinds["cod:binSh"], address_of(setup[-1]), "child").but(release="4")])
    for parent in kinds.values():
        if parent.flex_children and acme_can_create(parent):
            setup = lineage(parent, kinds, "parent")
            unlisted = next(name for name in kinds if kinds[name].number == FLEX_CONTAINER and name not in parent.flex_children)
            comparable = [kinds[name] for name in parent.flex_children if acme_can_create(kinds[name])]
            steps = [creation(child, address_of(setup[-1]), f"child{index}") for index, child in enumerate(comparable)]
            yield Case(f"parent {parent.name} defined-children allowed", setup, steps)
            yield Case(f"parent {parent.name} undefined-child wrong", setup, [creation(kinds[unlisted], address_of(setup[-1]), "child")], True)
