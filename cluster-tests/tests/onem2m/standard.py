"""Reads the standard's tables."""

import csv
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TABLES = HERE.parents[3] / "shared/onem2m/tables"
MGMT_OBJ, FLEX_CONTAINER = 13, 28
# The tables do not have the short names of the mgmtObj specializations, nor the four newest values of mgd.
MGMT_OBJ_ELEMENTS = {
    "firmware": ("m2m:fwr", 1001),
    "software": ("m2m:swr", 1002),
    "memory": ("m2m:mem", 1003),
    "areaNwkInfo": ("m2m:ani", 1004),
    "areaNwkDeviceInfo": ("m2m:andi", 1005),
    "battery": ("m2m:bat", 1006),
    "deviceInfo": ("m2m:dvi", 1007),
    "deviceCapability": ("m2m:dvc", 1008),
    "reboot": ("m2m:rbo", 1009),
    "eventLog": ("m2m:evl", 1010),
    "dataCollection": ("dcfg:datc", 1021),
    "myCertFileCred": ("dcfg:nycfc", 1023),
    "wifiClient": ("dcfg:wific", 1028),
    "credentials": ("dcfg:crds", 1029),
    "SIM": ("dcfg:sim", 1030),
    "mobileNetwork": ("dcfg:mnwk", 1031),
}
# The specialization that stands for its type wherever one example is enough.
EXAMPLES = {MGMT_OBJ: "m2m:bat", FLEX_CONTAINER: "cod:binSh"}
# An application cannot create a CSEBase, a remoteCSE, a request or a flexContainerInstance.
NOT_CREATED = {5, 16, 17, 58}


def rows(*files):
    result = []
    for file in files:
        with (TABLES / file).open(encoding="utf-8", newline="") as text:
            result += csv.DictReader(text)
    return result


def grouped(table, column):
    groups = defaultdict(list)
    for row in table:
        groups[row[column]].append(row)
    return dict(groups)


ENUMS = {name: [int(row["value"]) for row in group] for name, group in grouped(rows("enums.csv"), "enum").items()}
STRUCTURES = grouped(rows("complex-types.csv"), "type")
PARAMETERS = rows("parameters.csv")
CHILDREN = {parent: [row["child"] for row in group] for parent, group in grouped(rows("children.csv"), "parent").items()}
ATTRIBUTES = grouped(rows(*sorted(TABLES.glob("attributes-*.csv")), HERE / "attributes-dcfg.csv"), "type")


@dataclass(frozen=True)
class Attribute:
    name: str
    data_type: str
    create: str
    update: str
    is_required: bool
    release: str = "3"
    is_custom: bool = False
    # True if a copy at another CSE can have the attribute.
    is_announced: bool = True


@dataclass(frozen=True)
class Kind:
    """A resource type, or one specialization of mgmtObj or flexContainer."""

    element: str
    number: int
    type_name: str
    attributes: dict
    # The value of mgd or cnd that selects the specialization.
    selector: dict
    release: str = "3"
    flex_children: tuple = ()

    @property
    def name(self):
        return self.element.removeprefix("m2m:")

    @property
    def is_example(self):
        return EXAMPLES.get(self.number, self.element) == self.element


def attributes_of(type_name):
    result = {}
    for row in ATTRIBUTES[type_name]:
        if row["short"] and not row["data_type"].startswith("See clause"):
            release = "4" if row["source"] == "acme" else "3"
            is_required, is_announced = row["multiplicity"].startswith("1"), row.get("announced") != "NA"
            result[row["short"]] = Attribute(row["short"], row["data_type"], row["create"], row["update"], is_required, release, is_announced=is_announced)
    return result


def mgmt_obj_kinds():
    common = attributes_of("mgmtObj")
    for long_name, (element, mgd) in MGMT_OBJ_ELEMENTS.items():
        own = {name: attribute for name, attribute in attributes_of(long_name).items() if name not in common}
        yield Kind(element, MGMT_OBJ, "mgmtObj", common | own, {"mgd": mgd}, "3" if mgd in ENUMS["mgmtDefinition"] else "4")


def flex_container_kinds():
    common = attributes_of("flexContainer")
    custom = grouped(rows("flex-attributes.csv"), "element")
    for row in rows("flex-containers.csv"):
        own = {}
        for entry in custom.get(row["element"], []):
            is_required = entry["cardinality"] == "1"
            own[entry["short"]] = Attribute(entry["short"], entry["data_type"], "M" if is_required else "O", "O", is_required, is_custom=True)
        selector = {"cnd": row["container_definition"]}
        yield Kind(row["element"], FLEX_CONTAINER, "flexContainer", common | own, selector, flex_children=tuple(row["children"].split()))


def kinds(numbers):
    """Returns the kinds that an application can create among the given resource types, by name."""
    result = []
    for row in rows("resource-types.csv"):
        number = int(row["number"])
        if number not in numbers or number in NOT_CREATED or row["long"] not in ATTRIBUTES:
            continue
        if number == MGMT_OBJ:
            result += mgmt_obj_kinds()
        elif number == FLEX_CONTAINER:
            result += flex_container_kinds()
        else:
            result.append(Kind(f"m2m:{row['short']}", number, row["long"], attributes_of(row["long"]), {}))
    return {kind.name: kind for kind in result}
