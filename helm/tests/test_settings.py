"""node.toml and edge.toml hold only settings that docs/configuration.md lists, and the programs take them.

The second needs the programs: `PROGRAMS=target/debug helm/check`, the path from the repository's root.
"""

import os
import subprocess
import tomllib
from pathlib import Path

import pytest
import reference
import released
import render
import yaml


def keys(table, path=""):
    for key, value in table.items():
        if isinstance(value, dict):
            yield from keys(value, f"{path}{key}.")
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            for each in value:
                yield from keys(each, f"{path}{key}.")
        else:
            yield f"{path}{key}"


# `[tls]` of a node is described by a sentence, not by a table.
MORE = {"node": {"tls.ca", "tls.certificate", "tls.key"}, "edge": set()}


@pytest.mark.parametrize("program", ["node", "edge"])
def test_settings_are_known(program, name, objects):
    config = objects.get(f"ConfigMap/banyan-{program}")
    if not config:
        assert (name, program) == ("edge-only", "node")
        return
    settings = tomllib.loads(config["data"][f"{program}.toml"])
    assert set(keys(settings)) <= set(reference.settings(program)) | MORE[program]


def test_a_read_only_restore_makes_no_full_backups():
    backup = {"enabled": True, "place": "s3://backups/scl"}
    objects = render.render({"restore": {"place": "s3://backups/scl-log", "readOnly": True}, "backup": backup})
    assert tomllib.loads(objects["ConfigMap/banyan-node"]["data"]["node.toml"])["restore_read_only"] is True
    assert objects["CronJob/banyan-backup"]["spec"]["suspend"] is True


def read_by(release, values):
    """The settings that are rendered for nodes and edges, and those of them that the release's programs would refuse."""
    objects = render.render(values)
    known = yaml.safe_load((released.RELEASED / release / "known.yaml").read_text())
    found, refused = set(), set()
    for program in ("node", "edge"):
        if config := objects.get(f"ConfigMap/banyan-{program}"):
            settings = tomllib.loads(config["data"][f"{program}.toml"])
            names = set(keys(settings))
            found |= names
            refused |= names - set(known[program]) - MORE[program]
    return found, refused


RELEASES = sorted(folder.name for folder in released.RELEASED.iterdir())


@pytest.mark.parametrize("release", RELEASES)
def test_programs_of_each_release_know_their_settings(release, name):
    """`image.tag` may name an older release, and in an upgrade edges stay behind."""
    values = render.values_of(name) or {}
    for image in ({"image": {"tag": release}}, {"image": {"tag": release, "digest": "sha256:" + "0" * 64}}):
        assert read_by(release, values | image)[1] == set()
    edge = values.get("edge", {})
    behind = read_by(release, values | {"edge": edge | {"image": {"tag": release}}})
    assert not {setting for setting in behind[1] if setting in reference.settings("edge")} - {"majority_wait_ms"}


@pytest.mark.parametrize("tag, knows", [
    ("", True), ("0.1.0", False), ("v0.1", False), ("0.1.7-arm64", False), ("0.2.0", True), ("main-4f1c", True), ("2026.01.05", True),
])
def test_a_tag_tells_the_release(tag, knows):
    text = render.render({"image": {"tag": tag}})["ConfigMap/banyan-node"]["data"]["node.toml"]
    assert ("majority_wait_ms" in text) == knows


def test_notes_name_what_is_left_out():
    values = {"edge": {"config": {"mid": {"links": "own"}}, "image": {"tag": "0.1.0"}}}
    notes = render.files(values)["banyan/templates/NOTES.txt"]
    assert "Omitted settings that edge release 0.1.0 does not support: mid.links\n" in notes
    assert "Omitted settings" not in render.files({})["banyan/templates/NOTES.txt"]


def test_tables_that_an_older_edge_does_not_know_are_left_out():
    values = {"edge": {"config": {"coap": {"plain": [{"source": "10.0.0.7", "entity": "lamp"}]}}}}
    assert "[[coap.plain]]" in render.render(values)["ConfigMap/banyan-edge"]["data"]["edge.toml"]
    values["edge"]["image"] = {"tag": "0.2.0"}
    assert "coap" not in render.render(values)["ConfigMap/banyan-edge"]["data"]["edge.toml"]
    assert "does not support: coap.plain\n" in render.files(values)["banyan/templates/NOTES.txt"]


@pytest.mark.parametrize("node, wait", [
    ({}, 30000),
    # Release 0.1.0 took these, from 24 s on.
    ({"terminationGracePeriodSeconds": 30}, 6000),
    ({"terminationGracePeriodSeconds": 24}, None),
    ({"config": {"step_down_timeout_ms": 15000}}, 25000),
    ({"terminationGracePeriodSeconds": 300}, 30000),
    ({"terminationGracePeriodSeconds": 300, "config": {"majority_wait_ms": 200000}}, 200000),
    ({"config": {"majority_wait_ms": None}}, None),
])
def test_nodes_wait_as_long_as_they_may(node, wait):
    assert render.refusal({"node": node}) is None
    settings = tomllib.loads(render.render({"node": node})["ConfigMap/banyan-node"]["data"]["node.toml"])
    assert settings.get("majority_wait_ms") == wait


@pytest.mark.parametrize("values, uri", [
    ({}, "https://banyan-edge.scl.svc.cluster.local"),
    ({"edge": {"service": {"httpsPort": 8443}}}, "https://banyan-edge.scl.svc.cluster.local:8443"),
    ({"edge": {"http": {"enabled": True}, "https": {"enabled": False}}}, "http://banyan-edge.scl.svc.cluster.local"),
    ({"scl": {"hosts": ["m2m.example.com"]}}, "https://m2m.example.com"),
    ({"scl": {"hosts": ["m2m.example.com"], "publicUri": "https://a:1"}, "edge": {"service": {"type": "LoadBalancer"}}}, "https://a:1"),
    # Who comes from outside is told the name that he used, which is more than the chart knows.
    ({"edge": {"service": {"type": "LoadBalancer"}}}, None),
    ({"scl": {"authorities": ["m2m.example.com"]}}, None),
])
def test_edges_tell_an_address_at_which_they_are_reached(values, uri):
    settings = tomllib.loads(render.render(values)["ConfigMap/banyan-edge"]["data"]["edge.toml"])
    assert settings.get("public_uri") == uri


@pytest.mark.parametrize("plaintext, listener", [(False, "listen_tls"), (True, "listen")])
def test_devices_get_plain_http_only_on_request(plaintext, listener):
    edge = {"open": True, "http": {"enabled": True}, "devices": {"enabled": True, "plaintext": plaintext}}
    settings = tomllib.loads(render.render({"edge": edge})["ConfigMap/banyan-edge"]["data"]["edge.toml"])
    assert settings["devices"] == {listener: "0.0.0.0:7547"}


def test_settings_arrive_as_they_are_meant():
    config = {
        "log": "a \"quoted\" \\ & <b> é\n",
        "number": 8589934592,
        "yes": True,
        "list": [1, 2],
        "none": None,
        "table": {"deep": {"a": 1}, "rows": [{"a": 1}, {"a": 2}]},
    }
    # No schema knows these; the writer of TOML is what is looked at.
    text = render.render({"extraObjects": [TOML], "commonLabels": {}, "global": {"toml": config}})["ConfigMap/toml"]["data"]["toml"]
    del config["none"]
    assert tomllib.loads(text) == config


TOML = """
apiVersion: v1
kind: ConfigMap
metadata: {name: toml}
data:
  toml: |
    {{- include "banyan.toml" (dict "table" "" "settings" .Values.global.toml) | nindent 4 }}
"""


@pytest.mark.parametrize("program", ["node", "edge"])
def test_programs_take_them(program, name, objects, etc, tmp_path):
    config = objects.get(f"ConfigMap/banyan-{program}")
    if not config:
        assert (name, program) == ("edge-only", "node")
        return
    if "PROGRAMS" not in os.environ:
        pytest.skip("PROGRAMS does not name the folder of banyan and banyan-edge")
    for file, text in config["data"].items():
        text = text.replace("/etc/banyan/config/", f"{tmp_path}/").replace("/etc/banyan/", f"{etc}/")
        (tmp_path / file).write_text(text.replace("/etc/ssl/certs/", f"{etc}/roots/"))
    folder = render.CHART.parent.parent / os.environ["PROGRAMS"]
    commands = {"node": [folder / "banyan", "node", "--advertise=node-0:7000"], "edge": [folder / "banyan-edge"]}
    if program == "edge" and not tomllib.loads(config["data"]["edge.toml"])["open"]:
        commands["edge"].append(f"--credentials={etc}/credentials/credentials.toml")
    file = tmp_path / f"{program}.toml"
    ended = subprocess.run([*commands[program], "--config", file, "--check"], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
