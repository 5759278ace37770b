"""What values.yaml says of itself, as a table for the README and as values.schema.json.

A comment that begins with `--` makes the key below it a value: whatever the key holds is its default. A key without such a
comment is a section. The type is that of the default; `# @schema {...}` above the comment adds to it. Two words there are
ours: `settings: node|edge` stands for all settings of that program in docs/configuration.md, `free: pod|service` for what the
chart leaves free in such a spec.
"""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path

import yaml

CHART = Path(__file__).parent.parent / "banyan"
CONFIGURATION = CHART.parent.parent / "docs" / "configuration.md"

# Fields of a spec that the chart writes itself.
SPEC_OWN = {
    "pod": [
        "affinity", "automountServiceAccountToken", "containers", "imagePullSecrets", "initContainers", "nodeSelector",
        "priorityClassName", "restartPolicy", "securityContext", "serviceAccountName", "terminationGracePeriodSeconds", "tolerations",
        "topologySpreadConstraints", "volumes",
    ],
    "service": ["ports", "selector", "type"],
}
# Settings that the chart writes itself: everything that another value stands for. And `mid.listen_plain`, which wants an address that
# no pod knows before it runs.
SETTINGS_OWN = {
    "node": {
        "data", "listen", "advertise", "admin", "zone", "founders", "initial_members", "join", "restore", "shards",
        "replication_factor", "scl_id", "scl_base", "authorities", "public_uri", "plaintext", "keys.kek", "keys.kek_old",
    },
    "edge": {
        "listen", "plaintext_anywhere", "listen_tls", "admin", "nodes", "plaintext", "open", "plaintext_credentials", "public_uri",
        "tls.certificate", "tls.key", "tls.client_ca", "tls.client_crl", "node_tls.ca", "node_tls.certificate", "node_tls.key",
        "credentials.user", "credentials.password", "credentials.token", "credentials.certificate", "credentials.entity",
        "egress.trusted", "mid.listen_psk", "mid.listen_bootstrap", "mid.listen_tls", "mid.certificate", "mid.key", "mid.device_ca",
        "mid.device_crl", "mid.listen_plain", "mid.i_trust_this_network", "mid.plain.source", "mid.plain.scl",
        "console.people", "console.read_only",
    },
}
# Renamed settings, and the old name that the chart still writes: every release accepts it, and older images know no other.
OLD_NAMES = {"initial_members": "founders"}
# Numbers that may have a unit, which templates/_units.tpl removes.
UNITS = {"size": "kB|MB|GB|KiB|MiB|GiB", "duration": "ms|s|min|h|d"}


@dataclass
class Value:
    path: str
    default: object
    text: str
    schema: dict


@dataclass
class Section:
    """A key that only holds others."""
    keys: dict = field(default_factory=dict)


def read(chart=CHART):
    """The values by path, the tree that they make, and the headings (`# == ...`) by the first path below each."""
    text = (chart / "values.yaml").read_text()
    lines = text.splitlines()
    defaults = yaml.safe_load(text)
    values, headings = {}, {}
    heading = None

    def comment_above(line):
        above = []
        while line > 0 and lines[line - 1].strip().startswith("#"):
            line -= 1
            above.insert(0, lines[line].strip().removeprefix("#").strip())
        return above

    def walk(node, default, path):
        nonlocal heading
        section = Section()
        for key, child in node.value:
            name = f"{path}{key.value}"
            comment = comment_above(key.start_mark.line)
            if path == "":
                for line in lines[:key.start_mark.line]:
                    if line.startswith("# == "):
                        heading = line.removeprefix("# == ")
                headings.setdefault(heading, []).append(key.value)
            at = next((at for at, line in enumerate(comment) if line.startswith("-- ")), None)
            if at is None:
                assert isinstance(child, yaml.MappingNode) and child.value, f"{name} has no comment that begins with `--`"
                section.keys[key.value] = walk(child, default[key.value], f"{name}.")
                continue
            more = [line.removeprefix("@schema ") for line in comment[:at] if line.startswith("@schema ")]
            schema = yaml.safe_load(" ".join(more)) if more else {}
            words = " ".join(comment[at:]).removeprefix("-- ")
            value = Value(name, default[key.value], words, schema)
            values[name] = section.keys[key.value] = value
        return section

    tree = walk(yaml.compose(text), defaults, "")
    return values, tree, headings


def settings(program, page=CONFIGURATION):
    """All settings of a program by the dotted name that the chart writes, with the JSON schema that follows from their default."""
    heading = {"node": "## Node", "edge": "## banyan edge"}[program]
    part = page.read_text().split(f"\n{heading}\n")[1].split("\n## ")[0]
    table, found = "", {}
    for line in part.splitlines():
        if named := re.match(r"`\[(\w+)\]`", line):
            table = f"{named[1]}."
        if "| `" not in line or line.startswith("| `--"):
            continue
        cells = [cell.strip() for cell in line.strip("| ").split(" | ")]
        default = cells[2] if program == "edge" else cells[1]
        for name in re.findall(r"`([\w.]+)`", cells[0]):
            name = name if "." in name else f"{table}{name}"
            found[OLD_NAMES.get(name, name)] = type_of(default, cells[1] if program == "edge" else "")
    return found


def type_of(default, unit):
    """`10,000`, `64 MiB`, `0, 0`, `` `false` ``, `"any"`, `none`..."""
    default = default.strip("`")
    if re.match(r"[0-9]", default):
        return {"type": "integer", "minimum": 0}
    if default in ("true", "false") or unit.strip() == "true, false":
        return {"type": "boolean"}
    if default.startswith('"') and unit.strip() == "text":
        return {"type": "string"}
    if default.startswith('"'):
        return {"type": "string", "enum": [word.strip(' "') for word in unit.split(",")]}
    return {"type": ["string", "integer", "array"]}


def settings_schema(program):
    root = {"type": "object", "additionalProperties": False, "properties": {}}
    for name, schema in settings(program).items():
        if name in SETTINGS_OWN[program]:
            continue
        *tables, key = name.split(".")
        at = root
        for table in tables:
            at = at["properties"].setdefault(table, {"type": "object", "additionalProperties": False, "properties": {}})
        # The sections of a node are compared with the code, which knows no null: node/tests/settings.rs.
        at["properties"][key] = schema if program == "node" and tables else nullable(schema)
        if schema["type"] == "integer" and (kind := quantity(key)):
            at["properties"][key] = {"$ref": f"#/definitions/{kind}"}
    for array in arrays():
        *sections, name = array.split(".")
        tables = root["properties"]
        for section in sections:
            tables = tables.get(section, {}).get("properties", {})
        if name in tables:
            tables[name] = {"type": "array", "items": tables[name]}
    return root


def quantity(setting):
    """The key in UNITS that follows from a setting's name, if any."""
    words = setting.split("_")
    if "bytes" in words:
        return "size"
    return "duration" if words[-1] in ("ms", "s", "days") else None


def arrays():
    """The dotted names of the tables that can be repeated."""
    return set(re.findall(r"\[\[([\w.]+)\]\]", CONFIGURATION.read_text()))


def nullable(schema):
    """Null leaves a setting out, as another file of values may have it."""
    kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    more = {"enum": [*schema["enum"], None]} if "enum" in schema else {}
    return schema | {"type": [*kinds, "null"]} | more


def schema_of(value):
    kinds = {bool: "boolean", int: "integer", str: "string", list: "array", dict: "object"}
    schema = {"description": value.text}
    if value.default is not None:
        schema["type"] = kinds[type(value.default)]
    more = dict(value.schema)
    if program := more.pop("settings", None):
        schema |= settings_schema(program)
    if kind := more.pop("free", None):
        schema["properties"] = {name: False for name in SPEC_OWN[kind]}
    return schema | more


def schema(tree, top=True):
    properties = {
        name: schema(child, False) if isinstance(child, Section) else schema_of(child) for name, child in tree.keys.items()
    }
    if top:
        # Helm gives subcharts the values of their parent under this name.
        properties["global"] = {"type": "object"}
        properties["enabled"] = {"description": "For the `condition` of a parent chart. This chart does not read it.", "type": "boolean"}
        number = {"type": ["integer", "string", "null"], "minimum": 0}
        definitions = {kind: number | {"pattern": rf"^[0-9]+(\.[0-9]+)? ?({units})$"} for kind, units in UNITS.items()}
        return {"$schema": "http://json-schema.org/draft-07/schema#", **schema_body(properties), "definitions": definitions}
    return schema_body(properties)


def schema_body(properties):
    return {"type": "object", "additionalProperties": False, "properties": properties}


def schema_text():
    return json.dumps(schema(read()[1]), indent=2, ensure_ascii=False) + "\n"


def readme_tables():
    values, _, headings = read()
    tables = []
    for heading, keys in headings.items():
        rows = [f"### {heading}", "", "| value | default | |", "| --- | --- | --- |"]
        for value in values.values():
            if value.path.split(".")[0] in keys:
                default = "" if value.default is None else json.dumps(value.default, ensure_ascii=False)
                cells = [f"`{value.path}`", f"`{default}`" if default else "", value.text]
                rows.append("| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |")
        tables.append("\n".join(rows))
    return "\n\n".join(tables)


BEGIN, END = "<!-- values: made from values.yaml by `helm/check --bless` -->", "<!-- end of values -->"


def readme_text():
    text = (CHART / "README.md").read_text()
    before, rest = text.split(BEGIN)
    after = rest.split(END)[1]
    return f"{before}{BEGIN}\n\n{readme_tables()}\n\n{END}{after}"
