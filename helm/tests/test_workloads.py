"""Every workload of the chart is monitored, has a network policy, and gets only the credentials that it needs.

A new workload fails these tests until it is listed here.
"""

import json

import pytest
import render

COMPONENT = "app.kubernetes.io/component"
NODE_CERTIFICATE = {"banyan-node-tls"}
# For each component: its service account, and the Secrets that it may read with the values in everything.yaml.
CREDENTIALS = {
    "node": ("banyan-node", NODE_CERTIFICATE | {"banyan-kek", "bucket", "handover"}),
    "backup": ("banyan-node", NODE_CERTIFICATE | {"bucket"}),
    "leave": ("banyan-node", NODE_CERTIFICATE),
    "test": ("banyan-node", NODE_CERTIFICATE | {"devices"}),
    "secrets": ("banyan-secrets", set()),
    "edge": ("banyan-edge", {"banyan-edge-tls", "banyan-https", "devices", "msbf", "people", "hooks", "wake"}),
    "export": ("banyan-export", {"export-token", "edge-ca", "lake"}),
}
PROMETHEUS = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}


def everything(monitor="PodMonitor"):
    values = render.values_of("everything")
    values["metrics"]["monitor"] = monitor
    return render.render(values)


def of_kind(objects, kind):
    return [thing["spec"] for thing in objects.values() if thing["kind"] == kind]


def pods(objects, kinds=("StatefulSet", "Deployment", "Job", "CronJob", "Pod")):
    """Returns the labels and the spec of each pod."""
    things = [thing for thing in objects.values() if thing["kind"] in kinds]
    owners = [thing["spec"].get("jobTemplate", thing) for thing in things]
    return [(pod["metadata"]["labels"], pod["spec"]) for pod in (one["spec"].get("template", one) for one in owners)]


def selects(selector, labels):
    rules = selector.get("matchExpressions", [])
    holds = all((labels.get(rule["key"]) in rule["values"]) == (rule["operator"] == "In") for rule in rules)
    return holds and selector["matchLabels"].items() <= labels.items()


def policy_of(objects, labels):
    (policy,) = [policy for policy in of_kind(objects, "NetworkPolicy") if selects(policy["podSelector"], labels)]
    return policy


def sources(policy, port):
    rules = [rule for rule in policy["ingress"] if any(one["port"] == port for one in rule["ports"])]
    return [source for rule in rules for source in rule["from"]]


def secrets(value):
    """Returns the names of all Secrets that a pod spec refers to."""
    if isinstance(value, list):
        return {name for item in value for name in secrets(item)}
    if not isinstance(value, dict):
        return set()
    own = {value.get("secretName"), value.get("secretKeyRef", {}).get("name"), value.get("secretRef", {}).get("name")}
    return (own - {None}) | secrets(list(value.values()))


def scraped_ports(objects, labels):
    """Returns the names of the ports at which the monitors scrape a pod."""
    monitors = [one for one in of_kind(objects, "PodMonitor") if selects(one["selector"], labels)]
    names = [endpoint["port"] for monitor in monitors for endpoint in monitor["podMetricsEndpoints"]]
    services = [thing for thing in objects.values() if thing["kind"] == "Service"]
    for monitor in of_kind(objects, "ServiceMonitor"):
        wanted = [endpoint["port"] for endpoint in monitor["endpoints"]]
        for service in services:
            is_selected = selects(monitor["selector"], service["metadata"]["labels"])
            if is_selected and service["spec"]["selector"].items() <= labels.items():
                names += [port["targetPort"] for port in service["spec"]["ports"] if port["name"] in wanted]
    return names


@pytest.mark.parametrize("monitor", ["PodMonitor", "ServiceMonitor"])
def test_prometheus_scrapes_each_server_once(monitor):
    objects = everything(monitor)
    servers = pods(objects, ("StatefulSet", "Deployment"))
    assert sorted(labels[COMPONENT] for labels, _ in servers) == ["edge", "export", "node"]
    for labels, spec in servers:
        (name,) = scraped_ports(objects, labels)
        (port,) = [port["containerPort"] for port in spec["containers"][0]["ports"] if port["name"] == name]
        assert PROMETHEUS in sources(policy_of(objects, labels), port), labels[COMPONENT]


def test_each_pod_has_a_network_policy_and_the_exporter_cannot_reach_the_nodes():
    objects = everything()
    peers = sources(objects["NetworkPolicy/banyan-node"]["spec"], 7000)
    for labels, _ in pods(objects):
        assert policy_of(objects, labels)["policyTypes"] == ["Ingress", "Egress"]
        assert any(selects(peer["podSelector"], labels) for peer in peers) == (labels[COMPONENT] != "export")


def test_each_pod_has_only_its_own_credentials():
    all_pods = pods(everything())
    assert {labels[COMPONENT] for labels, _ in all_pods} == set(CREDENTIALS)
    for labels, spec in all_pods:
        account, allowed = CREDENTIALS[labels[COMPONENT]]
        assert (spec["serviceAccountName"], secrets(spec) - allowed) == (account, set()), labels[COMPONENT]


@pytest.mark.parametrize(
    ("own", "account", "has_backup_keys"),
    [({}, "banyan-node", True), ({"create": True}, "banyan-export", False), ({"name": "lake"}, "lake", False)],
)
def test_the_exporter_shares_the_access_of_the_nodes_until_it_has_an_account(own, account, has_backup_keys):
    export = {"enabled": True, "place": "s3://lake", "edge": "https://edge", "serviceAccount": own}
    values = {"export": export, "backup": {"log": "s3://backups/log"}, "objectStore": {"secret": "bucket"}}
    objects = render.render(values)
    spec = render.pod_spec(objects["Deployment/banyan-export"])
    assert (spec["serviceAccountName"], "bucket" in json.dumps(spec)) == (account, has_backup_keys)
    assert ("ServiceAccount/banyan-export" in objects) == ("create" in own)
    assert ("access to the backups" in render.files(values)["banyan/templates/NOTES.txt"]) == has_backup_keys
