"""Values: each does something and is documented, and a wrong one is refused by its path."""

import copy
import json
import tomllib

import pytest
import reference
import released
import render

VALUES = reference.read()[0]

# What is refused, and the path that the refusal has to name.
WRONG = [
    ("node.replicas", {"node": {"replicas": "three"}}),
    ("node.replicas", {"node": {"replicas": 0}}),
    ("node.replicas", {"node": {"replicas": 2.5}}),
    ("node.replicationFactor", {"node": {"replicationFactor": 10}}),
    ("node", {"node": {"replicaCount": 3}}),
    ("", {"replicaCount": 3}),
    ("node.zones", {"node": {"zones": ["a", "b", "a"]}}),
    ("node.zones.0", {"node": {"zones": ["Zone_1"]}}),
    ("node.zones.1", {"node": {"zones": ["a", 1]}}),
    ("node.config", {"node": {"config": {"data": "/elsewhere"}}}),
    ("node.config", {"node": {"config": {"founders": ["node-0:7000"]}}}),
    ("node.config", {"node": {"config": {"initial_members": ["node-0:7000"]}}}),
    ("node.config.raft", {"node": {"config": {"raft": {"heartbeat": 200}}}}),
    ("node.config.raft.heartbeat_ms", {"node": {"config": {"raft": {"heartbeat_ms": "200 MiB"}}}}),
    ("node.config.keys", {"node": {"config": {"keys": {"kek": "/kek"}}}}),
    ("node.persistence.size", {"node": {"persistence": {"size": "20GB"}}}),
    ("node.persistence.size", {"node": {"persistence": {"size": 20}}}),
    ("node.spread.machines", {"node": {"spread": {"machines": "sometimes"}}}),
    ("node.tolerations", {"node": {"tolerations": {"key": "a"}}}),
    ("node.podSpec.containers", {"node": {"podSpec": {"containers": []}}}),
    ("node.extraEnv.0", {"node": {"extraEnv": [{"value": "a"}]}}),
    ("edge.config.egress.reach", {"edge": {"config": {"egress": {"reach": "everywhere"}}}}),
    ("edge.config", {"edge": {"config": {"credentials": [{"token": "a"}]}}}),
    ("edge.nodes.0", {"edge": {"nodes": ["node-0"]}}),
    ("edge.service.spec.ports", {"edge": {"service": {"spec": {"ports": []}}}}),
    ("edge.service.type", {"edge": {"service": {"type": "loadbalancer"}}}),
    ("edge.service.httpsPort", {"edge": {"service": {"httpsPort": 65536}}}),
    ("edge.extraPorts.0.protocol", {"edge": {"extraPorts": [{"name": "coap", "port": 5683, "protocol": "udp"}]}}),
    ("edge.mqtt.service.ports.mqtts", {"edge": {"mqtt": {"service": {"ports": {"mqtts": 0}}}}}),
    ("edge.coap.host", {"edge": {"coap": {"host": "coaps://coap.example.com"}}}),
    ("image.digest", {"image": {"digest": "sha256:1"}}),
    ("image.pullPolicy", {"image": {"pullPolicy": "Sometimes"}}),
    ("scl.base", {"scl": {"base": "/m2m/"}}),
    ("scl.publicUri", {"scl": {"publicUri": "nscl.example.com"}}),
    ("tls.source", {"tls": {"source": "cert-manager"}}),
    ("backup.place", {"backup": {"place": "/backups"}}),
    ("restore.place", {"restore": {"place": "s3://backups"}}),
    ("metrics.monitor", {"metrics": {"monitor": True}}),
    ("listenAddress", {"listenAddress": "127.0.0.1"}),
    ("fullnameOverride", {"fullnameOverride": "a" * 43}),
]

# What the schema cannot say, and `templates/checks.yaml` does.
CONTRADICTIONS = [
    ("node.enabled", {"node": {"enabled": False}, "edge": {"enabled": False}}),
    ("edge.nodes", {"node": {"enabled": False}}),
    ("tls.source", {"node": {"enabled": False}, "edge": {"nodes": ["a:7000"]}}),
    ("tls.nodeSecret", {"tls": {"source": "existing"}}),
    ("tls.edgeSecret", {"tls": {"source": "existing"}}),
    ("keys.old", {"keys": {"old": ["a"]}}),
    ("edge.https.enabled", {"edge": {"https": {"enabled": False}}}),
    ("edge.https.secret", {"tls": {"source": "none"}}),
    ("edge.https.clientCaSecret", {"edge": {"https": {"clientCrl": True}}}),
    ("scl.hosts", {"edge": {"https": {"issuer": {"name": "a"}}}}),
    ("edge.https.issuer", {"edge": {"https": {"issuer": {"name": "a"}}}, "scl": {"hosts": ["a"]}}),
    ("edge.https.keyAlgorithm", {"edge": {"https": {"keyAlgorithm": "RSA"}}}),
    ("edge.console.secret", {"edge": {"console": {"service": True}}}),
    ("edge.ingress.mqtt", {"edge": {"ingress": {"mqtt": True}}}),
    ("edge.ingress.mqtt", {"edge": {"ingress": {"mqtt": True}, "mqtt": {"enabled": True, "ingress": True}, "http": {"enabled": True}}}),
    ("edge.https.keyAlgorithm", {"tls": {"source": "certManager"}, "edge": {"https": {"secret": "own", "keyAlgorithm": "RSA"}}}),
    ("edge.mqtt.service.nodePorts.mqtt", {"edge": {"mqtt": {"enabled": True, "ingress": True, "service": {"nodePorts": {"mqtt": 30000}}}}}),
    ("edge.devices.service.ports.stun", {"edge": {"devices": {"enabled": True, "service": {"ports": {"stun": 3479}}}}}),
    ("edge.service.nodePorts", {"edge": {"service": {"nodePorts": {"https": 30443}}}}),
    ("scl.hosts", {"edge": {"ingress": {"enabled": True}}}),
    ("edge.http.enabled", {"edge": {"httpRoute": {"enabled": True}}}),
    ("edge.httpRoute.parentRefs", {"edge": {"httpRoute": {"enabled": True}}}),
    ("edge.mid.secret", {"edge": {"mid": {"bootstrap": True}}}),
    ("keys.enabled", {"edge": {"mid": {"psk": True}}, "keys": {"enabled": False}}),
    ("keys.enabled", {"edge": {"devices": {"enabled": True}}, "keys": {"enabled": False}}),
    ("edge.devices.plaintext", {"edge": {"devices": {"enabled": True}, "https": {"enabled": False}}}),
    ("edge.mqtt.ingress", {"edge": {"mqtt": {"enabled": True, "ingress": True, "plaintext": True, "proxyProtocol": True}}}),
    ("edge.mqtt.plaintext", {"edge": {"mqtt": {"enabled": True}, "https": {"enabled": False}}}),
    ("edge.autoscaling.minReplicas", {"edge": {"autoscaling": {"minReplicas": 11}}}),
    ("edge.terminationGracePeriodSeconds", {"edge": {"config": {"drain_timeout_ms": 60000}, "terminationGracePeriodSeconds": 30}}),
    ("node.terminationGracePeriodSeconds", {"node": {"terminationGracePeriodSeconds": 10}}),
    ("node.terminationGracePeriodSeconds", {"node": {"terminationGracePeriodSeconds": 30, "config": {"majority_wait_ms": 30000}}}),
    ("node.zones", {"node": {"replicas": 3, "zones": ["a", "b", "c", "d"]}}),
    ("node.zones", {"node": {"zones": ["a" * 41]}}),
    ("node.upgradeZone", {"node": {"zones": ["a", "b"], "upgradeZone": "c"}}),
    ("edge.config.egress.reach", {"edge": {"config": {"egress": {"reach": "private"}}, "image": {"tag": "0.2.0"}}}),
    ("backup.place", {"backup": {"enabled": True}}),
    ("restore.place", {"restore": {"until": "2026-12-01T09:41:00Z"}}),
    ("restore.place", {"restore": {"readOnly": True}}),
    ("restore.readOnly", {"restore": {"place": "s3://backups/log", "readOnly": True}, "image": {"tag": "0.4.0"}}),
    ("backup.log", {"backup": {"log": "s3://backups/log"}, "node": {"enabled": False}}),
    ("backup.enabled", {"backup": {"enabled": True}, "node": {"enabled": False}}),
]


def label(case):
    return json.dumps(case) if isinstance(case, dict) else None


@pytest.mark.parametrize("path, values", WRONG, ids=label)
def test_wrong_value_is_refused_by_its_path(path, values):
    pointer = "/" + path.replace(".", "/") if path else ""
    assert f"at '{pointer}'" in str(render.refusal(values))
    old = render.old_helm("template", str(render.CHART), "--kube-version", render.KUBE_VERSION, values=values)
    assert old.returncode != 0 and f"- {path or '(root)'}: " in old.stderr


@pytest.mark.parametrize("path, values", CONTRADICTIONS, ids=label)
def test_contradiction_is_refused_by_its_path(path, values):
    assert f"\n  {path}: " in str(render.refusal(values))


def test_text_settings_accept_any_text():
    objects = render.render({"edge": {"config": {"onem2m": {"name": "Mobius", "id": "/Mobius2"}}}})
    settings = tomllib.loads(objects["ConfigMap/banyan-edge"]["data"]["edge.toml"])
    assert settings["onem2m"] == {"name": "Mobius", "id": "/Mobius2"}


BALANCED = {"type": "LoadBalancer"}
CLUSTER = {"spec": {"externalTrafficPolicy": "Cluster"}}


@pytest.mark.parametrize("edge, seconds", [
    ({}, (0, 5, 30)),
    ({"service": BALANCED}, (30, 30, 55)),
    ({"service": {"type": "NodePort"}}, (30, 30, 55)),
    ({"service": BALANCED | CLUSTER}, (0, 5, 30)),
    # Only where gateways are taken there is a Service for them.
    ({"mid": {"service": BALANCED}}, (0, 5, 30)),
    ({"mid": {"psk": True}}, (30, 30, 55)),
    ({"mid": {"psk": True, "service": CLUSTER}}, (0, 5, 30)),
    ({"open": True, "devices": {"enabled": True}}, (30, 30, 55)),
    ({"service": BALANCED, "config": {"drain_timeout_ms": 60000}}, (30, 30, 105)),
    ({"service": BALANCED, "config": {"drain_period_ms": "1 min"}}, (30, 30, 115)),
    # What is said goes first, and is taken as it was before there were defaults for load balancers.
    ({"service": BALANCED, "minReadySeconds": 0, "preStopSeconds": 0}, (0, 0, 25)),
    ({"service": BALANCED, "preStopSeconds": 5}, (30, 5, 30)),
    ({"service": BALANCED, "terminationGracePeriodSeconds": 30}, (30, 15, 30)),
    ({"service": BALANCED, "terminationGracePeriodSeconds": 20}, (30, 5, 20)),
    ({"service": BALANCED, "terminationGracePeriodSeconds": 90}, (30, 30, 90)),
], ids=label)
def test_edges_stay_until_load_balancers_have_noticed(edge, seconds):
    spec = render.render({"edge": edge})["Deployment/banyan-edge"]["spec"]
    pod = spec["template"]["spec"]
    sleep = pod["containers"][0].get("lifecycle", {"preStop": {"sleep": {"seconds": 0}}})["preStop"]["sleep"]["seconds"]
    assert (spec.get("minReadySeconds", 0), sleep, pod["terminationGracePeriodSeconds"]) == seconds


def test_reference_is_current():
    """`helm/check --bless` makes them anew."""
    assert (reference.CHART / "values.schema.json").read_text() == reference.schema_text()
    assert (reference.CHART / "README.md").read_text() == reference.readme_text()
    assert released.SINCE.read_text() == released.since_text()


# Where any other text or map would not do.
EXAMPLES = {
    "image.digest": "sha256:" + "0" * 64,
    "edge.image.digest": "sha256:" + "0" * 64,
    "listenAddress": "[::]",
    "node.persistence.size": "21Gi",
    "node.persistence.retentionPolicy": {"whenDeleted": "Delete"},
    "node.config": {"worker_threads": 3},
    "node.upgradeZone": "europe-west1-b",
    "edge.config": {"worker_threads": 3},
    "edge.nodes": ["changed:7000"],
    "edge.terminationGracePeriodSeconds": 90,
    "edge.devices.mixedService": True,
    "edge.autoscaling.metrics": [{"type": "changed"}],
    "edge.extraPorts": [{"name": "changed", "port": 1}],
    "edge.proxiedListeners": ["listen_tls"],
    "edge.service.nodePorts": {"https": 30000},
    "edge.mid.service.nodePorts": {"mid-psk": 30000},
    "edge.devices.service.nodePorts": {"stun": 30000},
    "edge.devices.service.ports": {"devices": 443},
    "edge.mqtt.service.nodePorts": {"mqtt": 30000},
    "edge.mqtt.service.ports": {"mqtt": 80},
    "edge.coap.service.nodePorts": {"coap-dtls": 30000},
    "scl.base": "/changed",
    "scl.publicUri": "https://changed",
    "backup.place": "s3://changed",
    "backup.log": "s3://changed/a",
    "export.place": "s3://changed",
    "restore.place": "s3://changed/a",
    "extraObjects": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "changed"}}],
}


def changed(value, now):
    if isinstance(value.default, bool):
        return not now
    if value.path in EXAMPLES:
        return EXAMPLES[value.path]
    if others := [other for other in value.schema.get("enum", []) if other != value.default]:
        return others[0]
    match value.default:
        case int() | None:
            return (value.default or 1) + 1
        case str():
            return "changed"
        case dict():
            return {"changed": "changed"}
        case list():
            is_text = value.schema.get("items", {}).get("type") == "string"
            return ["changed"] if is_text else [{"name": "changed", "mountPath": "/changed"}]


# What they change is seen in upgrades only: test_cluster.py.
OF_UPGRADES = {"node.upgradeCheck.enabled"}


@pytest.mark.parametrize("value", [value for path, value in VALUES.items() if path not in OF_UPGRADES], ids=lambda value: value.path)
def test_value_does_something(value):
    """Another value makes another render, with one set of values at least."""
    *sections, key = value.path.split(".")
    for name in render.SETS:
        before = render.values_of(name)
        after = copy.deepcopy(before)
        at = after
        for section in sections:
            at = at.setdefault(section, {})
        at[key] = changed(value, at.get(key, value.default))
        if render.refusal(after) is None and made(after) != made(before):
            return
    pytest.fail(f"{value.path} changes nothing")


def made(values):
    files = render.files(values)
    del files["banyan/templates/NOTES.txt"]
    return files
