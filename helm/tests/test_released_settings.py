"""In an upgrade, the edges keep their image while the chart is already new. They must get the settings that they had."""

import pytest
import reference
import released
import render
import yaml

RELEASES = sorted(folder.name for folder in released.RELEASED.iterdir())
KEY = {"identity": "a", "key": "sesame", "entity": "/m2m/scls/a"}


def read(release, file):
    return yaml.safe_load((released.RELEASED / release / file).read_text())


def example(schema, known, path=""):
    """Returns a value that has each known setting below a schema, or None if it has none."""
    if "$ref" in schema:
        schema = {"type": "integer"}
    if schema["type"] == "array":
        entry = example(schema["items"], known, path)
        return entry and [entry]
    if schema["type"] == "object":
        table = {name: example(child, known, f"{path}{name}.") for name, child in schema["properties"].items()}
        return {name: value for name, value in table.items() if value is not None} or None
    if path.removesuffix(".") not in known:
        return None
    if "enum" in schema:
        return next(value for value in schema["enum"] if f"{path.removesuffix('.')}={value}" in known)
    return next(value for kind, value in [("integer", 7), ("boolean", True), ("string", "text")] if kind in schema["type"])


def contains(whole, part):
    if isinstance(part, dict):
        return all(name in whole and contains(whole[name], value) for name, value in part.items())
    return whole == part


@pytest.mark.parametrize("name", released.SETS)
@pytest.mark.parametrize("release", RELEASES)
def test_the_values_of_a_release_render_its_settings(release, name):
    values = read(release, f"{name}.values.yaml") | {"image": {"tag": release}}
    rendered = released.settings(render.render(values))
    expected = read(release, "settings.yaml")[name]
    if release == "0.1.0":
        # Without this setting, those edges put their listen address into links.
        expected["edge"].setdefault("public_uri", "https://banyan-edge.scl.svc.cluster.local")
    assert rendered == expected


@pytest.mark.parametrize("program", ["node", "edge"])
@pytest.mark.parametrize("release", RELEASES)
def test_every_setting_of_a_release_reaches_its_image(release, program):
    config = example(reference.settings_schema(program), read(release, "known.yaml")[program])
    assert len(config) > 5
    rendered = released.settings(render.render({"image": {"tag": release}, program: {"config": config}}))
    assert contains(rendered[program], config)


def test_a_newer_key_in_an_array_rejects_the_older_image():
    binary = {"identity_hex": "00ff", "key": "sesame", "entity": "/m2m/scls/b"}
    values = {"edge": {"image": {"tag": "0.3.0"}, "config": {"coap": {"keys": [KEY, binary]}}}}
    assert "edge.config.coap.keys: identity_hex is not supported by release 0.3.0" in render.refusal(values)
    values["edge"]["image"]["tag"] = "0.4.0"
    assert released.settings(render.render(values))["edge"]["coap"]["keys"] == [KEY, binary]
