"""What the chart does when it sees what is installed: Helm installs and upgrades for real, on a server that only keeps objects."""

import helm_python
import kubernetes_validate
import policy
import pytest
import released
import render
import yaml
from cluster import Cluster


@pytest.fixture
def cluster():
    cluster = Cluster()
    yield cluster
    cluster.close()


def install(cluster, **node):
    cluster.helm.install(str(render.CHART), "banyan", {"node": node}, wait="hookOnly", timeout=20)
    cluster.written.clear()


def upgrade(cluster, values=None, **node):
    """Returns what was written, or why it was refused."""
    cluster.written.clear()
    try:
        cluster.helm.upgrade(str(render.CHART), "banyan", values or {"node": node}, wait="hookOnly", timeout=20)
    except helm_python.HelmError as error:
        return str(error)
    return cluster.written


def replicas(cluster):
    return cluster.get("StatefulSet", "banyan-node")["spec"]["replicas"]


def test_members_leave_before_their_pods_go(cluster):
    install(cluster, replicas=5)
    written = upgrade(cluster, replicas=3)
    assert replicas(cluster) == 3
    assert written.index("create Job/banyan-leave") < written.index("change StatefulSet/banyan-node")
    leave = next(thing for thing in cluster.ended if thing["metadata"]["name"] == "banyan-leave")
    arguments = leave["spec"]["template"]["spec"]["containers"][0]["args"]
    assert arguments == ["ctl", "node", "leave", "--from=banyan-node-3.banyan-peers.scl.svc.cluster.local:7000", "--wait-s=86400"]


def test_no_pod_goes_if_members_cannot_leave(cluster):
    install(cluster, replicas=5)
    cluster.run = lambda job: job["metadata"]["name"] != "banyan-leave"
    refused = upgrade(cluster, replicas=3)
    assert isinstance(refused, str) and "banyan-leave" in refused
    assert replicas(cluster) == 5 and "change StatefulSet/banyan-node" not in cluster.written


def test_members_leave_before_a_rollback_takes_their_pods(cluster):
    install(cluster, replicas=3)
    upgrade(cluster, replicas=5)
    cluster.written.clear()
    cluster.helm.rollback("banyan", wait="hookOnly", timeout=20)
    assert replicas(cluster) == 3
    assert cluster.written.index("create Job/banyan-leave") < cluster.written.index("change StatefulSet/banyan-node")


def check_job(cluster):
    return next((job for job in cluster.ended if job["metadata"]["name"] == "banyan-upgrade-check"), None)


def test_upgrade_first_asks_whether_all_members_answer(cluster):
    install(cluster)
    assert not check_job(cluster), "nobody is there to be asked before the installation"
    written = upgrade(cluster)
    changes = [at for at, what in enumerate(written) if what.startswith("change ")]
    assert written.index("create Job/banyan-upgrade-check") < min(changes)

    job = check_job(cluster)
    del job["status"], job["metadata"]["uid"], job["metadata"]["resourceVersion"]
    kubernetes_validate.validate(job, "1.29", strict=True)
    assert policy.complaints({"Job/banyan-upgrade-check": job}) == []
    pod = job["spec"]["template"]
    container = pod["spec"]["containers"][0]
    assert container["args"] == ["ctl", "status", "--expect-all"]
    env = {variable["name"]: variable["value"] for variable in container["env"]}
    assert env["BANYAN_NODE"] == "banyan-peers.scl.svc.cluster.local:7000"
    # A refusal must not take minutes.
    assert int(env["BANYAN_CONNECT_SECONDS"]) <= 5 and job["spec"]["backoffLimit"] == 0
    # What it needs is there before the upgrade: the account, the certificates and the network policies of the installed release.
    assert cluster.get("ServiceAccount", pod["spec"]["serviceAccountName"])
    assert pod["spec"]["volumes"] == [{"name": "tls", "secret": {"secretName": "banyan-node-tls", "defaultMode": 0o440}}]
    assert pod["metadata"]["labels"]["app.kubernetes.io/component"] in ("backup", "leave", "secrets", "test")


def test_nothing_changes_while_a_member_is_silent(cluster):
    install(cluster)
    before = cluster.get("StatefulSet", "banyan-node")
    cluster.run = lambda job: job["metadata"]["name"] != "banyan-upgrade-check"
    refused = upgrade(cluster, resources={"limits": {"memory": "2Gi"}})
    assert isinstance(refused, str) and "banyan-upgrade-check" in refused
    assert cluster.get("StatefulSet", "banyan-node") == before
    # An upgrade that is to bring the member back.
    assert "change StatefulSet/banyan-node" in upgrade(cluster, upgradeCheck={"enabled": False})


@pytest.mark.parametrize("release, can_check", [("0.1.0", False), ("0.2.0", True)])
def test_jobs_of_each_release_know_their_options(cluster, release, can_check):
    install(cluster, replicas=5)
    cluster.ended.clear()
    written = upgrade(cluster, {"image": {"tag": release}})
    assert ("create Job/banyan-upgrade-check" in written) == can_check and "create Job/banyan-leave" in written
    known = yaml.safe_load((released.RELEASED / release / "known.yaml").read_text())["options"]
    pods = [job["spec"]["template"]["spec"] for job in cluster.ended]
    arguments = [argument for pod in pods for container in render.containers(pod) for argument in container["args"]]
    assert {argument.split("=")[0] for argument in arguments if argument.startswith("--")} <= {*known}


AUTOSCALING = {"edge": {"autoscaling": {"enabled": True}}}


@pytest.mark.parametrize("managers, written", [
    # Helm 3, and Helm 4 before the autoscaler has changed anything.
    ([{"manager": "helm", "operation": "Update"}], 4),
    ([{"manager": "helm", "operation": "Update"}, "scaled"], 4),
    ([{"manager": "helm", "operation": "Apply"}], 4),
    # Helm 4 would be refused another number than that of the autoscaler, and leaves it alone if it says none.
    ([{"manager": "helm", "operation": "Apply"}, "scaled"], None),
])
def test_autoscaling_begins_with_the_edges_that_there_are(cluster, managers, written):
    install(cluster)
    assert "replicas" not in render.render(AUTOSCALING)["Deployment/banyan-edge"]["spec"], "GitOps would undo what the autoscaler does"
    scaled = {"manager": "kube-controller-manager", "operation": "Update", "subresource": "scale", "fieldsV1": {"f:spec": {"f:replicas": {}}}}
    edges = cluster.get("Deployment", "banyan-edge")
    edges["spec"]["replicas"] = 4
    edges["metadata"]["managedFields"] = [scaled if one == "scaled" else one for one in managers]
    assert "change Deployment/banyan-edge" in upgrade(cluster, AUTOSCALING)
    assert cluster.get("Deployment", "banyan-edge")["spec"].get("replicas") == written


def test_devices_keep_the_address_that_they_know(cluster):
    devices = {"enabled": True, "udp": True}
    install(cluster)
    assert "create Service/banyan-devices-udp" in upgrade(cluster, {"edge": {"devices": devices}})
    upgrade(cluster, {"edge": {"devices": devices | {"mixedService": True}}})
    assert "create Service/banyan-devices-udp" not in upgrade(cluster, {"edge": {"devices": devices}})
    assert len(cluster.get("Service", "banyan-devices")["spec"]["ports"]) == 2


def test_more_nodes_ask_nobody(cluster):
    install(cluster, replicas=3)
    assert "create Job/banyan-leave" not in upgrade(cluster, replicas=5)
    assert replicas(cluster) == 5


def test_more_nodes_restart_nobody(cluster):
    install(cluster, replicas=1)
    before = cluster.get("StatefulSet", "banyan-node")["spec"]["template"]
    upgrade(cluster, replicas=5)
    assert cluster.get("StatefulSet", "banyan-node")["spec"]["template"] == before


def test_never_fewer_nodes_than_replicas_of_a_shard(cluster):
    install(cluster, replicas=5)
    assert "\n  node.replicas: cannot scale down to 2, because each shard has 3 replicas" in upgrade(cluster, replicas=2)
    assert cluster.written == []


def test_storage_size_cannot_change_by_upgrade(cluster):
    install(cluster, persistence={"size": "20Gi"})
    assert "\n  node.persistence.size: the current size is 20Gi, and" in upgrade(cluster, persistence={"size": "30Gi"})
    assert cluster.written == []
    assert isinstance(upgrade(cluster, persistence={"size": "20480Mi"}), list)
    # The steps of docs/kubernetes.md: without its StatefulSet the pods go on, and the next upgrade makes it anew.
    path = next(path for path, thing in cluster.objects.items() if thing["kind"] == "StatefulSet")
    del cluster.objects[path]
    assert "create StatefulSet/banyan-node" in upgrade(cluster, persistence={"size": "30Gi"})


ZONES = ["a", "b", "c"]


def in_zones(cluster):
    """The nodes' StatefulSets by zone."""
    sets = [thing for thing in cluster.objects.values() if thing["kind"] == "StatefulSet"]
    return {thing["metadata"]["name"].removeprefix("banyan-node-"): thing for thing in sets}


def roll_out(cluster, *zones):
    """All pods are ready, and those of these zones are as they should be."""
    for zone, nodes in in_zones(cluster).items():
        replicas = nodes["spec"]["replicas"]
        nodes["status"] = {"readyReplicas": replicas, "updatedReplicas": replicas if zone in zones else 0}


def replaced(cluster):
    """Zones in which Kubernetes may replace pods."""
    return sorted(zone for zone, nodes in in_zones(cluster).items() if not nodes["spec"]["updateStrategy"]["rollingUpdate"].get("partition"))


def leaving(cluster):
    job = next(job for job in reversed(cluster.ended) if job["metadata"]["name"] == "banyan-leave")
    arguments = [container["args"][3] for container in job["spec"]["template"]["spec"]["containers"]]
    return {argument.removeprefix("--from=banyan-node-").split(".")[0] for argument in arguments}


def test_upgrades_go_zone_by_zone(cluster):
    node = {"replicas": 6, "zones": ZONES}
    install(cluster, **node)
    roll_out(cluster, *ZONES)
    upgrade(cluster, **node)
    assert replaced(cluster) == [], "no pod has to change"
    roll_out(cluster, *ZONES)

    node["resources"] = {"limits": {"memory": "2Gi"}}
    for at, zone in enumerate(ZONES):
        upgrade(cluster, **node)
        assert replaced(cluster) == [zone]
        roll_out(cluster, *ZONES[:at])
        upgrade(cluster, **node)
        assert replaced(cluster) == [zone], "its pods are not replaced yet"
        roll_out(cluster, *ZONES[:at + 1])
    upgrade(cluster, **node)
    assert replaced(cluster) == []


def test_the_zone_of_a_node_that_is_not_ready_goes_first(cluster):
    install(cluster, replicas=6, zones=ZONES)
    roll_out(cluster, "a")
    in_zones(cluster)["b"]["status"]["readyReplicas"] = 1
    upgrade(cluster, replicas=6, zones=ZONES, resources={"limits": {"memory": "2Gi"}})
    assert replaced(cluster) == ["b"]


def test_all_zones_are_replaced_if_no_node_is_ready(cluster):
    """None could get ready without the others."""
    install(cluster, zones=ZONES)
    upgrade(cluster, zones=ZONES, resources={"limits": {"memory": "2Gi"}})
    assert replaced(cluster) == ZONES


def test_more_nodes_restart_nobody_in_any_zone(cluster):
    install(cluster, replicas=3, zones=ZONES)
    before = {zone: nodes["spec"]["template"] for zone, nodes in in_zones(cluster).items()}
    assert "create Job/banyan-leave" not in upgrade(cluster, replicas=7, zones=ZONES)
    assert {zone: nodes["spec"]["template"] for zone, nodes in in_zones(cluster).items()} == before


@pytest.mark.parametrize("node, left", [
    ({"replicas": 4, "zones": ZONES}, {"a-2", "b-1", "c-1"}),
    ({"replicas": 6, "zones": ["a", "b"]}, {"a-3", "b-3", "c-0"}),
    ({"replicas": 6, "zones": ["a", "b", "d"]}, {"a-2", "b-2", "c-0", "d-2"}),
])
def test_members_of_each_zone_leave_before_their_pods_go(cluster, node, left):
    install(cluster, replicas=6, zones=ZONES)
    written = upgrade(cluster, **node)
    assert leaving(cluster) == left
    gone = [at for at, what in enumerate(written) if what.startswith(("change StatefulSet/", "delete StatefulSet/"))]
    assert written.index("create Job/banyan-leave") < min(gone)


@pytest.mark.parametrize("before, after, why", [
    ({}, {"zones": ZONES}, "adding zones to a release without zones would delete"),
    ({"zones": ZONES}, {}, "removing all zones would delete"),
    ({"zones": ZONES}, {"zones": ["a", "b", "d"]}, "only 2 of the nodes would remain for the 3 replicas of each shard"),
    ({"zones": ZONES}, {"zones": ["a"]}, "only 1 of the nodes would remain"),
])
def test_no_zone_goes_with_its_data(cluster, before, after, why):
    install(cluster, **before)
    assert f"\n  node.zones: {why}" in upgrade(cluster, **after)
    assert cluster.written == []


def test_secrets_are_made_once(cluster):
    install(cluster)
    assert "create Job/banyan-secrets" in upgrade(cluster), "they are not there, for the server runs no job"
    for name in ("node-tls", "edge-tls", "https", "kek", "credentials"):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"banyan-{name}"}}
        cluster.write("create", f"/api/v1/namespaces/scl/secrets/banyan-{name}", secret)
    assert "create Job/banyan-secrets" not in upgrade(cluster)
