"""Derives valid and invalid values from the data types in the standard's tables.

Every URL points to the test's receiver.
"""

import base64
import re
from dataclasses import dataclass

from case import ADMIN, BASE, GATEWAY, OTHER, OWNER, PAST
from standard import ENUMS, STRUCTURES

POLICY, MEMBER, NODE = f"{BASE}/ae/policy", f"{BASE}/ae/member", f"{BASE}/host"
# Of a longer enumeration, only the first two values are sent.
ENUM_VALUES_MAX = 8
URL = "<receiver>/a"
RULE = {"acor": [OWNER, OTHER, ADMIN], "acop": 63}
RDF = base64.b64encode(
    b'<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
    b'<rdf:Description rdf:about="urn:x:meter"><rdf:value>1</rdf:value></rdf:Description></rdf:RDF>'
).decode()


@dataclass(frozen=True)
class Variant:
    label: str
    value: object
    is_valid: bool
    # The path to the member of a structure that the variant is about.
    members: tuple = ()


# Each entry has valid values, of which the first is the default, and invalid values by label.
SIMPLE = {
    "string": (["text", "other text"], {}),
    "boolean": ([False, True], {}),
    "integer": ([5, -5], {"fraction": 1.5}),
    "nonNegativeInteger": ([500, 0], {"negative": -1, "fraction": 1.5}),
    "positiveInteger": ([5, 1], {"zero": 0, "negative": -1, "fraction": 1.5}),
    "unsignedInt": ([5, 0], {"negative": -1, "too-large": 2**32}),
    "unsignedLong": ([5, 2**40], {"negative": -1, "too-large": 2**64}),
    "float": ([1.5, -2.25, 3], {}),
    "anyURI": ([URL, "<receiver>/b"], {}),
    "ID": ([OWNER], {}),
    "NCName": (["lbl"], {"malformed": "a b"}),
    "resourceName": (["subject", "A-b.c_1"], {"slash": "a/b", "space": "a b", "empty": ""}),
    "resourceType": ([3, 4], {"unknown-enum": 999}),
    "timestamp": ([PAST, f"{PAST},500000"], {"malformed": "yesterday", "month-13": "20201301T000000"}),
    "date": (["2020-01-01"], {"malformed": "yesterday"}),
    "time": (["12:30:00"], {"malformed": "noon"}),
    "dateTime": (["2020-01-01T12:30:00"], {"malformed": "yesterday"}),
    "duration": (["PT30S", "PT1H"], {"malformed": "soon"}),
    "base64Binary": ([RDF], {"malformed": "not base64!"}),
    "scheduleEntry": (["* * * * * * *"], {"malformed": "always"}),
    "ipv4": (["127.0.0.0/8"], {"malformed": "127.0.0.300"}),
    "ipv6": (["::1/128"], {"malformed": "::g"}),
    "countryCode": (["DE"], {}),
    "label": (["kitchen", "color:red"], {}),
    "contentInfo": (["text/plain:0", "application/json:0:0"], {"unknown-encoding": "text/plain:9", "malformed": "text"}),
    "serialization": (["application/json", "application/cbor"], {"unknown-enum": "text/html"}),
    "release": (["3", "2a"], {"unknown-enum": "99"}),
    "eventCat": ([2, 3, 4, 100], {"unknown-enum": 50}),
    "memberType": ([3, 0, 2], {"unknown-enum": 999}),
    "accessControlOperations": ([63, 1], {"zero": 0, "too-large": 64}),
    "nodeID": (["urn:gsma:imei:90420156-025763-0"], {}),
    "externalID": (["meter@example.com"], {}),
    "sparql": (["INSERT DATA { <urn:x:a> <urn:x:b> <urn:x:c> }"], {}),
    "semanticFormat": ([4], {"unknown-enum": 99}),
    "suid": ([10, 11], {"unknown-enum": 999}),
    "iccid": (["89014103211118510720"], {}),
    "imsi": (["310150123456789"], {}),
    "simStatus": ([0, 1], {"unknown-enum": 99}),
    "simType": ([0, 3], {"unknown-enum": 99}),
    "wifiConnectionStatus": ([0, 6], {"unknown-enum": 99}),
    "cellularNetworkBearer": ([1, 2], {"unknown-enum": 999}),
    "coverageEnhancementLevel": ([1, 2], {"unknown-enum": 99}),
    "list": ([["a", "b"]], {}),
    # The tables do not have the members of these structures.
    "geoCoordinates": ([{"typ": 1, "crd": "[13.4,52.5]"}], {"unknown-enum": {"typ": 99, "crd": "[13.4,52.5]"}, "missing-member": {"typ": 1}}),
    "e2eSecInfo": ([{"esf": [10]}], {}),
    "activityPatternElements": ([{"apt": [{"dsi": 5}]}], {}),
    "wifiCredentials": ([{"enct": 4, "wpap": "sesame"}], {"unknown-enum": {"enct": 99}, "unknown-member": {"enct": 1, "zzz": 1}}),
    "setOfNotificationStatsInfo": ([{"tg": URL, "rqs": 1, "rsr": 1, "noec": 1}], {}),
    # These entries are for attributes whose valid values are narrower than their data type. NARROWER maps the attributes to them.
    "expirationTime": (["<future>"], {"past": PAST, "malformed": "tomorrow"}),
    "appID": (["Napp", "Rregistry.com.example.app"], {"wrong-prefix": "Xapp"}),
    "percentage": ([50, 0, 100], {"negative": -1, "too-large": 101}),
    "signalStrength": ([-70], {}),
    "policyID": ([POLICY, f"<ri of {POLICY}>"], {}),
    "memberID": ([MEMBER, f"<ri of {MEMBER}>"], {}),
    "nodeLink": ([f"<ri of {NODE}>"], {}),
    "aeLink": ([f"<ri of {BASE}/ae>"], {}),
    "cseID": (["/id-in"], {}),
    "gatewayID": ([GATEWAY], {"of-another": "/id-other"}),
    "gatewayBase": ([f"{GATEWAY}/cse-mn"], {}),
    "descendantID": (["/id-asn"], {}),
    "originalID": ([f"{GATEWAY}/original"], {}),
    "SPID": (["//example.com"], {}),
    "attributeName": (["lbl"], {}),
    "coordinate": ([1.5], {}),
    "nodeType": ([1], {"negative": -1}),
}
ALIASES = {
    "missingDataList": "list of timestamp",
    "CSEID": "cseID",
    "nonNegInteger": "nonNegativeInteger",
    "anyuri": "anyURI",
    "nhURI": "anyURI",
    "ncname": "NCName",
    "triggerRecipientID": "unsignedInt",
    "labels": "list of label",
    "acpType": "list of policyID",
    "poaList": "list of anyURI",
    "listOfURIs": "list of anyURI",
    "listOfM2MID": "list of ID",
    "serializations": "list of serialization",
    "supportedReleaseVersions": "list of release",
    "sessionCapabilities": "list of string",
    "protocolList": "list of string",
    "attributeList": "list of attributeName",
    "3 float": "coordinate",
}
NARROWER = {
    "et": "expirationTime",
    "api": "appID",
    "btl": "percentage",
    "rss": "signalStrength",
    "macp": "list of policyID",
    "mid": "list of memberID",
    "nl": "nodeLink",
    "hael": "list of aeLink",
    "hcl": "cseID",
    "at": "list of cseID",
    "csi": "gatewayID",
    "cb": "gatewayBase",
    "dcse": "list of descendantID",
    "nty": "nodeType",
    "cmlk": "list of mgmtLinkRef",
}
# A structure starts with its mandatory members, unless it needs these values to be meaningful.
STARTING_VALUES = {
    "setOfAcrs": {"acr": [RULE]},
    "accessControlRule": RULE,
    "eventNotificationCriteria": {"net": [1]},
    "batchNotify": {"num": 5, "dur": "PT30S"},
    "actionStatus": {"acn": URL, "sus": 1},
    "locationRegion": {},
    "specializationType": {},
}
FIXED_VARIANTS = {
    "anyType": [Variant(f"valid-{type(value).__name__}", value, True) for value in ("21.5", 21, 21.5, True, [1, "a"], {"a": {"b": 1}})],
    "anySimpleType": [Variant(f"valid-{type(value).__name__}", value, True) for value in ("21.5", 21)],
    # An absRelTimestamp is a timestamp or a number of milliseconds.
    "absRelTimestamp": [
        Variant("valid", PAST, True),
        Variant("valid-relative", 5000, True),
        Variant("wrong-type", [], False),
        Variant("malformed", "yesterday", False),
    ],
    "list of 3 float": [Variant("valid", [52.5, 13.4, 100.0], True), Variant("wrong-type", 5, False), Variant("too-short", [52.5], False)],
    # A specializationType is a union of a containerDefinition and a mgmtDefinition.
    "specializationType": [Variant("valid", 1006, True), Variant("wrong-type", True, False)],
}


def simple_variants(valid, invalid):
    for index, value in enumerate(valid):
        yield Variant("valid" if index == 0 else f"valid-{index + 1}", value, True)
    yield Variant("wrong-type", 5 if isinstance(valid[0], str) else "five", False)
    for label, value in invalid.items():
        yield Variant(label, value, False)


def enum_variants(name):
    values = ENUMS[name]
    for value in values if len(values) <= ENUM_VALUES_MAX else values[:2]:
        yield Variant(f"valid-{value}", value, True)
    yield Variant("wrong-type", "five", False)
    yield Variant("unknown-enum", 99, False)


def list_variants(items):
    for item in items:
        label = "wrong-item-type" if item.label == "wrong-type" and not item.members else item.label
        yield Variant(label, [item.value], item.is_valid, item.members)
    yield Variant("wrong-type", 5, False)


def structure_variants(name, prefix=""):
    """Varies one member at a time. The table lists the members of an anonymous structure as `parent/member`."""
    members = {}
    for row in STRUCTURES[name]:
        if row["member"].startswith(prefix) and "/" not in row["member"].removeprefix(prefix):
            is_anonymous = row["data_type"] in ("", "(anonymous)")
            found = list(structure_variants(name, f"{row['member']}/")) if is_anonymous else variants(row["data_type"])
            is_list = not row["multiplicity"].endswith("1")
            members[row["short"]] = (list(list_variants(found)) if is_list else found, row["multiplicity"].startswith("1"))
    mandatory = {short: found[0].value for short, (found, is_mandatory) in members.items() if is_mandatory}
    start = mandatory if prefix else STARTING_VALUES.get(name, mandatory)
    yield Variant("valid", start or {short: found[0].value for short, (found, _) in list(members.items())[:1]}, True)
    yield Variant("wrong-type", 5, False)
    yield Variant("unknown-member", start | {"zzz": 1}, False, ("zzz",))
    for short, (found, is_mandatory) in members.items():
        if is_mandatory:
            yield Variant("missing", {key: value for key, value in start.items() if key != short}, False, (short,))
        for variant in found:
            yield Variant(variant.label, start | {short: variant.value}, variant.is_valid, (short, *variant.members))


def variants(data_type):
    """Returns the variants of a data type, starting with a valid one."""
    data_type = ALIASES.get(data_type, data_type)
    if data_type in FIXED_VARIANTS:
        return FIXED_VARIANTS[data_type]
    if item_type := re.fullmatch(r"[Ll]ist(?: of |:)(.+)", data_type):
        return list(list_variants(variants(item_type[1])))
    if data_type in SIMPLE:
        return list(simple_variants(*SIMPLE[data_type]))
    if data_type in ENUMS:
        return list(enum_variants(data_type))
    if data_type in STRUCTURES:
        return list(structure_variants(data_type))
    raise LookupError(f"values.py has no values for the data type {data_type}; add it to SIMPLE or ALIASES")


def attribute_variants(attribute):
    return variants(attribute.data_type if attribute.is_custom else NARROWER.get(attribute.name, attribute.data_type))


def valid_value(attribute):
    return attribute_variants(attribute)[0].value
