"""Every set of values renders: the same with both Helm programs, the same each time, as it was, and as Kubernetes wants it."""

import copy
import re
from pathlib import Path

import helm_python
import jsonschema
import kubernetes_validate
import pytest
import render
import yaml

GOLDEN = Path(__file__).parent / "golden"
# Of what is not Kubernetes' own, the little that matters here.
CUSTOM = yaml.safe_load((Path(__file__).parent / "custom-resources.yaml").read_text())


def without_files(objects):
    """What the chart ships as it is has checks of its own and changes often."""
    objects = copy.deepcopy(objects)
    for thing in objects.values():
        if thing["kind"] == "PrometheusRule":
            thing["spec"] = "files/alerts.yaml"
        if thing["metadata"].get("labels", {}).get("app.kubernetes.io/component") == "dashboard":
            thing["data"] = list(thing["data"])
    return objects


def test_lint(name):
    values = render.values_of(name)
    found = helm_python.lint(str(render.CHART), values, strict=True)
    severe = [message for message in found["messages"] if message["severity"] > 1]
    assert not severe and not found["errors"]
    old = render.old_helm("lint", str(render.CHART), "--strict", values=values)
    assert old.returncode == 0, old.stdout


def test_golden(name, objects, pytestconfig):
    file = GOLDEN / f"{name}.yaml"
    text = render.as_text(without_files(objects))
    if pytestconfig.getoption("bless"):
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
    assert text == file.read_text(), "if that is what was meant: helm/check --bless"


def test_no_golden_is_left_over():
    assert {path.stem for path in GOLDEN.iterdir()} == set(render.SETS)


def test_old_helm_renders_the_same(name, objects):
    assert render.as_text(render.old_render(render.values_of(name))) == render.as_text(objects)


def test_rendering_again_changes_nothing(name):
    """No random number and no date: what GitOps compares stays the same."""
    assert render.files(render.values_of(name)) == render.files(render.values_of(name))


@pytest.mark.parametrize("version", ["1.29", "1.33", "1.37"])
def test_kubernetes_takes_it(objects, version):
    for key, thing in objects.items():
        if schema := CUSTOM.get(f"{thing['apiVersion']}/{thing['kind']}"):
            jsonschema.validate(thing["spec"], schema)
            continue
        try:
            kubernetes_validate.validate(thing, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            pytest.fail(f"{key}: {'.'.join(map(str, error.path))}: {error.message}")


@pytest.mark.parametrize("folder, field, restart", [
    # A Job makes a pod for each try.
    ("pod", "metadata.name", "Never"),
    # In a folder that holds a backup a new pod could not begin.
    ("job", "metadata.labels['batch.kubernetes.io/job-name']", "OnFailure"),
])
def test_a_backup_can_be_tried_again(folder, field, restart):
    job = render.render({"backup": {"enabled": True, "place": "s3://b/a", "folder": folder}})["CronJob/banyan-backup"]
    spec = render.pod_spec(job)
    assert spec["restartPolicy"] == restart
    for container in render.containers(spec):
        variable = re.fullmatch(r"s3://b/a/\$\((\w+)\)", container["args"][-1])[1]
        env = {one["name"]: one for one in container["env"]}
        assert env[variable]["valueFrom"] == {"fieldRef": {"fieldPath": field}}


@pytest.mark.parametrize("mixed, services", [
    (None, {"devices": {"TCP"}, "devices-udp": {"UDP"}}),
    (True, {"devices": {"TCP", "UDP"}}),
])
def test_a_load_balancer_gets_one_protocol(mixed, services):
    """Unless the values say otherwise: many clouds make none for both."""
    objects = render.render({"edge": {"devices": {"enabled": True, "udp": True, "mixedService": mixed}}})
    found = {key.removeprefix("Service/banyan-"): thing["spec"]["ports"] for key, thing in objects.items() if key.startswith("Service/")}
    assert {name: {port.get("protocol", "TCP") for port in found[name]} for name in found if "devices" in name} == services


@pytest.mark.parametrize("replicas, zones, nodes, founders", [
    (3, "abc", [1, 1, 1], ["a-0", "b-0", "c-0"]),
    (11, "abcd", [3, 3, 3, 2], ["a-0", "b-0", "c-0"]),
    (5, "ab", [3, 2], ["a-0", "b-0", "a-1"]),
    (3, "a", [3], ["a-0", "a-1", "a-2"]),
    (2, "ab", [1, 1], ["a-0", "b-0"]),
    (1000, "abc", [334, 333, 333], ["a-0", "b-0", "c-0"]),
])
def test_nodes_are_divided_over_zones(replicas, zones, nodes, founders):
    objects = render.render({"node": {"replicas": replicas, "zones": list(zones)}})
    assert [objects[f"StatefulSet/banyan-node-{zone}"]["spec"]["replicas"] for zone in zones] == nodes
    named = re.search("^founders = (.*)$", objects["ConfigMap/banyan-node"]["data"]["node.toml"], re.MULTILINE)[1]
    assert re.findall(r"banyan-node-([\w-]+)\.", named) == founders


def test_all_requests_of_a_device_reach_one_edge():
    """The edge at which a session begins is the only one that knows it."""
    devices = {"enabled": True, "service": {"spec": {"loadBalancerSourceRanges": ["10.0.0.0/8"]}}}
    service = render.render({"edge": {"open": True, "devices": devices}})["Service/banyan-devices"]
    assert service["spec"]["sessionAffinity"] == "ClientIP"


def test_the_aws_profile_leaves_no_load_balancer_with_session_affinity():
    """The AWS cloud provider gives such a Service no address."""
    values = yaml.safe_load((render.CHART / "values-aws.yaml").read_text())
    values["edge"]["open"] = True
    values["edge"]["devices"] |= {"enabled": True, "udp": True}
    values["edge"]["coap"] |= {"enabled": True}
    objects = render.render(values)
    for service in (objects[f"Service/banyan-{name}"] for name in ("devices", "devices-udp", "coap")):
        assert service["spec"]["sessionAffinity"] == "None"
        assert "stickiness.type=source_ip" in "".join(service["metadata"]["annotations"].values())


def test_an_ingress_reaches_mqtt_at_a_port_that_is_not_public():
    objects = render.render({"edge": {"mqtt": {"enabled": True, "ingress": True, "proxyProtocol": True}}})
    internal, public = objects["Service/banyan-mqtt-ingress"]["spec"], objects["Service/banyan-mqtt"]["spec"]
    assert (internal["type"], [port["name"] for port in internal["ports"]]) == ("ClusterIP", ["mqtt"])
    assert [port["name"] for port in public["ports"]] == ["mqtts"]
    settings = objects["ConfigMap/banyan-edge"]["data"]["edge.toml"]
    assert ":1883" in settings and "proxy_protocol_tls_only = true" in settings


def test_notes_name_what_is_there(name, objects):
    text = render.files(render.values_of(name))["banyan/templates/NOTES.txt"]
    named = re.findall(r"(statefulset|service)/([\w-]+)", text)
    assert named
    for kind, thing in named:
        assert f"{kind}/{thing}" in [key.lower() for key in objects]


@pytest.mark.parametrize("name, warnings", [("defaults", 0), ("dev", 4), ("no-persistence", 1), ("everything", 1)])
def test_notes_warn(name, warnings):
    assert render.files(render.values_of(name))["banyan/templates/NOTES.txt"].count("WARNING: ") == warnings


@pytest.mark.parametrize("authorities, warns", [([], True), (["m2m.example.com"], False)])
def test_notes_warn_of_gateways_without_authorities(authorities, warns):
    values = {"keys": {"enabled": True}, "edge": {"mid": {"psk": True}}, "scl": {"authorities": authorities}}
    assert ("set scl.authorities" in render.files(values)["banyan/templates/NOTES.txt"]) == warns


def test_notes_warn_of_a_load_balancer_without_a_name():
    assert "scl.publicUri" in render.files({"edge": {"service": {"type": "LoadBalancer"}}})["banyan/templates/NOTES.txt"]
