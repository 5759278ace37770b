"""Settings accept the units of docs/configuration.md, and the chart can be a dependency of another one."""

import pytest
import released
import render
import yaml


def node(config, **values):
    return {"node": {"config": config}, **values}


@pytest.mark.parametrize(
    ("section", "setting", "text", "number"),
    [
        ("backup", "retention_ms", "14 d", 1_209_600_000),
        ("raft", "heartbeat_ms", "0.2s", 200),
        ("storage", "state_cache_bytes", "1.5 GiB", 1_610_612_736),
        ("storage", "log_bytes_max", "8GB", 8_000_000_000),
    ],
)
def test_a_unit_renders_the_same_objects_as_its_number(section, setting, text, number):
    with_unit = node({section: {setting: text}})
    assert render.refusal(with_unit) is None
    assert released.settings(render.render(with_unit))["node"][section][setting] == number
    assert render.render(with_unit) == render.old_render(with_unit) == render.render(node({section: {setting: number}}))


def test_the_chart_calculates_with_units():
    config = {"drain_timeout_ms": "1 min", "mqtt": {"keep": [{"topics": "1 d", "bytes_max": "2 KiB"}]}}
    objects = render.render(node({"step_down_timeout_ms": "15 s"}, edge={"config": config}))
    assert render.pod_spec(objects["Deployment/banyan-edge"])["terminationGracePeriodSeconds"] == 80
    settings = released.settings(objects)
    assert settings["node"]["majority_wait_ms"] == 25_000
    assert settings["edge"]["mqtt"]["keep"] == [{"topics": "1 d", "bytes_max": 2_048}]


def test_a_fraction_of_the_unit_is_rejected():
    assert "heartbeat_ms: 0.5 ms is not a whole number" in render.refusal(node({"raft": {"heartbeat_ms": "0.5 ms"}}))


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_parent_chart_can_switch_the_chart_off(tmp_path, is_enabled):
    dependency = {"name": "banyan", "version": released.version(), "condition": "banyan.enabled"}
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump(parent))
    (tmp_path / "charts").mkdir()
    (tmp_path / "charts" / "banyan").symlink_to(render.CHART.resolve())
    values = {"banyan": {"enabled": is_enabled, **node({"backup": {"retention_ms": "14 d"}})}}
    ended = render.old_helm("template", str(tmp_path), "--kube-version", render.KUBE_VERSION, values=values)
    assert ended.returncode == 0, ended.stderr
    assert ("retention_ms = 1209600000" in ended.stdout) == is_enabled
