"""Renders of released versions of the chart, the values that made them, and what of them an upgrade must leave as it is.

And what the programs of each release know: `files/since.yaml` is made of that.
"""

import re
import shutil
import tomllib
from pathlib import Path

import reference
import render
import yaml

RELEASED = Path(__file__).parent / "released"
SINCE = render.CHART / "files" / "since.yaml"
SETS = ("defaults", "production", "existing-secrets", "everything")
KINDS = ("Deployment", "Service", "StatefulSet")

# Fields of a StatefulSet's spec that may change.
FREE = {"minReadySeconds", "ordinals", "persistentVolumeClaimRetentionPolicy", "replicas", "revisionHistoryLimit", "template", "updateStrategy"}


def version():
    """The chart's own."""
    return yaml.safe_load((render.CHART / "Chart.yaml").read_text())["version"]


def keep():
    """Keeps today's renders as those of the chart's own version."""
    folder = RELEASED / version()
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copy(render.CHART / "values.yaml", folder / "defaults-of-the-chart.yaml")
    for name in SETS:
        values = render.values_of(name)
        objects = {key: thing for key, thing in render.render(values).items() if thing["kind"] in KINDS}
        (folder / f"{name}.values.yaml").write_text(yaml.safe_dump(values))
        (folder / f"{name}.yaml").write_text(render.as_text(objects))
    own = {name: settings(render.render(render.values_of(name) | {"image": {"tag": version()}})) for name in SETS}
    (folder / "settings.yaml").write_text(yaml.safe_dump(own))
    (folder / "known.yaml").write_text(yaml.safe_dump(known(), width=1000))


def settings(objects):
    """The settings files among rendered objects, parsed, by binary."""
    maps = {program: objects.get(f"ConfigMap/banyan-{program}") for program in ("node", "edge")}
    return {program: tomllib.loads(found["data"][f"{program}.toml"]) for program, found in maps.items() if found}


def known(page=reference.CONFIGURATION, chart=render.CHART):
    """The settings that the programs read, and `name=value` for each value of those that have a few. And the options that the chart gives them."""
    templates = "".join(path.read_text() for path in sorted(chart.glob("templates/*/*.yaml")))
    found = {"options": sorted(set(re.findall(r"[\" ](--[a-z][a-z-]+)", templates)))}
    for program in ("node", "edge"):
        settings = reference.settings(program, page)
        values = (f"{name}={value}" for name, schema in settings.items() for value in schema.get("enum", []))
        found[program] = sorted([*settings, *values])
    return found


def since_text():
    """`files/since.yaml`: its options as they are, its settings anew."""
    folders = sorted(RELEASED.iterdir(), key=lambda folder: [int(number) for number in folder.name.split(".")])
    releases = {folder.name: yaml.safe_load((folder / "known.yaml").read_text()) for folder in folders}
    releases.setdefault(version(), known())
    text = SINCE.read_text().split("\nnode:")[0]
    for program, names in [(program, known()[program]) for program in ("node", "edge")]:
        text += f"\n{program}:"
        first = {name: next(release for release, has in releases.items() if name in has[program]) for name in names}
        for array in reference.arrays():
            if keys := [release for name, release in first.items() if name.startswith(f"{array}.")]:
                first[array] = min(keys, key=list(releases).index)
        for name, release in sorted(first.items()):
            # The values of a new setting and the keys of a new array are omitted with it.
            parent = name.split("=")[0] if "=" in name else name.rpartition(".")[0]
            if release not in (folders[0].name, first.get(parent)):
                text += f"\n  {name}: {release}"
    return text + "\n"


def lasting(thing):
    """What the API server refuses to change, and what the data depends on."""
    spec = thing.get("spec", {})
    match thing["kind"]:
        case "StatefulSet":
            pod = spec["template"]["spec"]
            node = pod["containers"][0]
            return {
                "fixed": {key: value for key, value in spec.items() if key not in FREE},
                # Others know the node by it.
                "address": [argument for argument in node["args"] if argument.startswith("--advertise=")],
                "data": [mount["mountPath"] for mount in node["volumeMounts"] if mount["name"] == "data"],
                # Made once: under another name they would be made again, and stored keys be lost.
                "secrets": {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume},
            }
        case "Deployment":
            return spec["selector"]
        case "Service":
            return spec.get("clusterIP")
    return None


def changes(before, after):
    """Objects of an older version that an upgrade could not change as it is asked to, and why."""
    for key, thing in before.items():
        if thing["kind"] == "StatefulSet" and key not in after:
            yield f"{key} is gone, and its data with it"
        elif key in after and lasting(thing) != lasting(after[key]):
            yield f"{key}: {lasting(thing)} became {lasting(after[key])}"
