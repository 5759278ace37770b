"""Finds the public items and names of the workspace in rustdoc's JSON."""

from __future__ import annotations

import json
import os
import re
import tomllib
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from rustdoc_types import Json

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", TOP / "target")).resolve()
# The names of the latest release. Each line has a path, followed by the item's members.
NAMES = HERE / "names.txt"
# Crates that the compatibility promise does not cover.
INTERNAL = {
    "banyan_broker",
    "banyan_coap",
    "banyan_devices",
    "banyan_edge_core",
    "banyan_http",
    "banyan_influxql",
    "banyan_member",
    "banyan_mqtt",
    "banyan_net",
    "banyan_onem2m",
    "banyan_registry",
    "banyan_series",
    "banyan_test_certificates",
    "banyan_testkit",
}


class Export(NamedTuple):
    """A public path, with the crate that defines its item. `item` is `None` if it is from outside the workspace."""

    path: str
    crate: str
    item: Json | None


def read_crates(workspace: Path) -> dict[str, Json]:
    """Returns the JSON that .ci/rustdoc has written for each library of a workspace."""
    packages = tomllib.loads((workspace / "Cargo.lock").read_text())["package"]
    crates = [each["name"].replace("-", "_") for each in packages if each["name"].startswith("banyan")]
    return {name: json.loads((TARGET / "doc" / f"{name}.json").read_text()) for name in crates}


def exports(crates: dict[str, Json]) -> Iterator[Export]:
    """Yields the paths that the promise covers, each crate's shortest first. Follows re-exports into other crates."""
    definitions = {
        (entry["kind"], *entry["path"]): crate["index"][item_id]
        for crate in crates.values()
        for item_id, entry in crate["paths"].items()
        if entry["crate_id"] == 0 and item_id in crate["index"]
    }

    def resolve(name: str, item_id: int) -> tuple[str, Json | None]:
        entry = crates[name]["paths"].get(str(item_id))
        if entry and entry["crate_id"] != 0:
            owner = entry["path"][0]
            return (owner, definitions[entry["kind"], *entry["path"]]) if owner in crates else (name, None)
        return name, crates[name]["index"].get(str(item_id))

    for root in sorted(crates.keys() - INTERNAL):
        modules = deque([(root, root, crates[root]["index"][str(crates[root]["root"])])])
        while modules:
            prefix, name, module = modules.popleft()
            for child in (crates[name]["index"][str(each)] for each in module["inner"]["module"]["items"]):
                use = child["inner"].get("use")
                owner, item = resolve(name, use["id"]) if use else (name, child)
                path = f"{prefix}::{(use or child)['name']}"
                if path == f"{root}::internal" and "doc(hidden)" in str(child["attrs"]):
                    continue
                is_module = item and "module" in item["inner"]
                if use and use["is_glob"]:
                    if is_module:
                        modules.appendleft((prefix, owner, item))
                    continue
                if is_module:
                    modules.append((path, owner, item))
                yield Export(path, owner, item)


def names(crates: dict[str, Json]) -> dict[str, set[str]]:
    """Returns the paths with their members, except those that may be added: see docs/style.md."""
    found: dict[str, set[str]] = {}
    for path, crate, item in exports(crates):
        if path.startswith("banyan_proto::v1::"):
            continue
        index = crates[crate]["index"]
        members = set(methods(index, item)) if item else set()
        if item and is_settings(path, index, item):
            if not members:
                continue
        elif item:
            members.update(fields_and_variants(index, item))
        found.setdefault(path, set()).update(members)
    return found


def items(index: Json, ids: list[int | None]) -> list[Json]:
    """Returns the public ones of these items."""
    return [index[str(each)] for each in ids if str(each) in index]


def implementations(index: Json, item: Json) -> list[Json]:
    inner = item["inner"].get("struct") or item["inner"].get("enum")
    return [each["inner"]["impl"] for each in items(index, inner["impls"])] if inner else []


def is_settings(path: str, index: Json, item: Json) -> bool:
    """Returns true for a type that is read from a settings file, or holds the validated settings."""
    traits = {block["trait"]["path"].rpartition("::")[2] for block in implementations(index, item) if block["trait"]}
    holds_settings = "Deserialize" in traits or path.endswith("::ValidConfig")
    return holds_settings and bool(re.search(r"::config::|::Config$", path))


def methods(index: Json, item: Json) -> Iterator[str]:
    """Yields the associated items of a type or a trait."""
    trait = item["inner"].get("trait")
    for block in [trait] if trait else [each for each in implementations(index, item) if not each["trait"]]:
        yield from (f"::{each['name']}" for each in items(index, block["items"]))


def fields_and_variants(index: Json, item: Json) -> Iterator[str]:
    ((kind, inner),) = item["inner"].items()
    if kind == "enum" and "non_exhaustive" not in item["attrs"]:
        for variant in items(index, inner["variants"]):
            yield from (f"::{variant['name']}{field}" for field in ["", *fields_and_variants(index, variant)])
    elif kind in ("struct", "variant") and isinstance(inner["kind"], dict):
        (shape,) = inner["kind"].values()
        yield from (f".{each['name']}" for each in items(index, shape if isinstance(shape, list) else shape["fields"]))
