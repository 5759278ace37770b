"""Operator tasks and faults. A step's first docstring line is its title in the report. Each step returns when all pods are ready again."""

import contextlib
import json
import shlex
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from . import store
from .cluster import CHART, RUN, VALUES
from .load import JSON, TEXT, Writer

HOST = "nscl.example.com"
VERSION = next(line.split()[1] for line in Path(CHART / "Chart.yaml").read_text().splitlines() if line.startswith("appVersion:"))


def upgrade(cluster):
    """a configuration change replaces all pods"""
    cluster.install("upgrade", "--set=log.filter=info\\,banyan=debug")


def cut_off(cluster):
    """a node's machine is disconnected for 20 s"""
    machine = cluster.machine("banyan-node-1")
    link = ["ip", "-n", "net", "link", "set", machine]
    subprocess.run([*link, "down"], check=True)
    time.sleep(20)
    subprocess.run([*link, "up"], check=True)
    cluster.kubectl("wait", "--for=condition=Ready", f"node/{machine}", "--timeout=60s")
    cluster.roll_out()


def refusal(cluster):
    """an upgrade is rejected while a member is unresponsive"""
    machine = cluster.machine("banyan-node-1")
    link = ["ip", "-n", "net", "link", "set", machine]
    subprocess.run([*link, "down"], check=True)
    # Until Kubernetes detects the failure, it could schedule the job on that machine.
    cluster.kubectl("wait", "--for=condition=Ready=Unknown", f"node/{machine}", "--timeout=90s")
    began = time.monotonic()
    try:
        cluster.install("upgrade", "--set=log.filter=warn")
    except RuntimeError as refused:
        assert "unresponsive members: banyan-node-1." in str(refused), refused
        print(f"         rejected after {time.monotonic() - began:.0f} s")
    else:
        raise AssertionError("the upgrade was not rejected")
    finally:
        subprocess.run([*link, "up"], check=True)
    cluster.kubectl("wait", "--for=condition=Ready", f"node/{machine}", "--timeout=60s")
    cluster.roll_out()


def drain(cluster):
    """a machine is drained and uncordoned"""
    machine = cluster.machine("banyan-node-2")
    cluster.kubectl("drain", machine, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=120s")
    cluster.kubectl("uncordon", machine)
    cluster.roll_out()


def lost_volume(cluster):
    """a volume is lost, and its node replaced"""
    cluster.kubectl("delete", "pvc", "data-banyan-node-1", "--wait=false")
    cluster.kubectl("delete", "pod", "banyan-node-1")
    cluster.roll_out()
    lost = "banyan-node-1.banyan-peers.scl.svc.cluster.local:7000"

    def is_replaced():
        try:
            cluster.kubectl("exec", "banyan-node-0", "--", "banyan", "ctl", "node", "replace", lost)
        except RuntimeError as refused:
            # The new member has only just joined, and leaders may still change.
            if "currently unavailable" not in str(refused):
                raise
            return False
        return True

    cluster.until("the member is replaced", is_replaced)


def certificates(cluster):
    """all certificates are renewed, without a restart"""
    def started():
        return {pod["metadata"]["uid"] for pod in cluster.get("pods", "--selector=app.kubernetes.io/component in (node, edge)")["items"]}

    before, pods = cluster.secret("node-tls", "tls.crt"), started()
    for name in ("node-tls", "edge-tls", "https"):
        cluster.kubectl("annotate", "secret", f"banyan-{name}", "renewed-")
    cluster.until("there are new certificates", lambda: cluster.secret("node-tls", "tls.crt") != before)
    # Kubelets propagate Secrets to pods within about a minute.
    time.sleep(90)
    cluster.helm("test", "banyan", "--logs")
    assert started() == pods, "pods were replaced"


def autoscaling(cluster):
    """autoscaling is switched off and on, and keeps the number of edges"""
    def edges():
        return cluster.get("deployment", "banyan-edge")["spec"]["replicas"]

    cluster.install("upgrade", "--set=edge.autoscaling.enabled=false,edge.replicas=3", "--force-conflicts")
    assert edges() == 3
    cluster.install("upgrade")
    assert edges() == 3


def restore(cluster):
    """a backup is restored in another namespace"""
    place = "s3://backups/scl"
    options = [store.start(cluster), f"--set=backup.enabled=true,backup.place={place}"]
    cluster.install("upgrade", *options)
    cluster.kubectl("create", "job", "--from=cronjob/banyan-backup", "now")
    cluster.kubectl("wait", "--for=condition=Complete", "job/now", "--timeout=120s")
    folder = cluster.get("pods", "--selector=job-name=now")["items"][0]["metadata"]["name"]

    elsewhere = "--namespace=rehearsal"
    cluster.kubectl("create", "namespace", "rehearsal")
    cluster.kubectl(*store.SECRET, elsewhere)
    cluster.kubectl("create", "secret", "generic", "banyan-kek", f"--from-literal=kek={cluster.secret('kek', 'kek')}", elsewhere)
    options += [f"--set=restore.place={place}/{folder},restore.readOnly=true,edge.service.type=ClusterIP", elsewhere]
    cluster.install("install", *options)
    status = cluster.kubectl("exec", "banyan-node-0", elsewhere, "--", "banyan", "ctl", "status")
    assert "restored  from a backup of cluster" in status, status
    cluster.helm("uninstall", "banyan", elsewhere)
    cluster.kubectl("delete", "namespace", "rehearsal")


def point_in_time(cluster):
    """an application and then the cluster are restored with the manual's commands"""
    place = "s3://backups/scl-log"
    options = [store.start(cluster), f"--set=backup.log={place}"]
    page = (CHART.parents[1] / "docs/disaster-recovery.md").read_text()
    blocks = page.split("\n## On Kubernetes\n")[1].split("```sh\n")[1:3]
    of_application, of_cluster = (block.split("```")[0].splitlines() for block in blocks)

    def is_shipped(moment):
        with contextlib.suppress(RuntimeError):
            verdict = json.loads(cluster.kubectl("exec", "banyan-node-0", "--", "banyan", "ctl", "verify", place, "-ojson"))
            return datetime.fromisoformat(verdict["restorable"][-1]["until"]) > moment
        return False

    def shipped():
        now = datetime.now(UTC)
        cluster.until("the logs are shipped", lambda: is_shipped(now))
        return now.isoformat(timespec="milliseconds")

    def run(lines, moment):
        chart = shlex.join([str(CHART), *(f"--values={file}" for file in VALUES), *options])
        for line in lines:
            cluster.run(*shlex.split(line.replace("helm/banyan -f values.yaml", chart).replace("2026-12-01T09:41:00Z", moment), comments=True))

    cluster.install("upgrade", *options)
    shipped()
    heating = Writer("heating", HOST, cluster.secret("https", "ca.crt"), cluster.secret("credentials", "token"))
    heating.begin()
    heating.ask("POST", heating.instances, TEXT, "21")
    before_deletion = shipped()
    heating.ask("DELETE", "/m2m/applications/heating", JSON)
    run(of_application, before_deletion)
    assert heating.stored() == {21}

    # Nothing may be acknowledged after the chosen time, because the run ends by looking for every acknowledged write.
    cluster.kubectl("delete", "deployment", "banyan-edge", "--cascade=foreground")
    run(of_cluster, shipped())
    cluster.roll_out()
    (RUN / "hosts").write_text(f"127.0.0.1 localhost\n{cluster.address()} {HOST}\n")
    assert heating.stored() == {21}


def zones(cluster):
    """nodes are upgraded zone by zone, then scaled down"""
    elsewhere = "--namespace=zones"
    options = ["--set=node.zones={zone-1,zone-2,zone-3},node.spread.machines=soft,edge.service.type=ClusterIP", elsewhere]

    def nodes():
        pods = cluster.get("pods", "--selector=app.kubernetes.io/component=node", elsewhere)["items"]
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods}

    cluster.kubectl("create", "namespace", "zones")
    cluster.install("install", "--set=node.replicas=6", *options)
    for zone in (1, 2, 3):
        before = nodes()
        cluster.install("upgrade", "--set=node.replicas=6,log.filter=warn", *options)
        replaced = {name for name, pod in nodes().items() if pod != before[name]}
        assert replaced == {f"banyan-node-zone-{zone}-{number}" for number in (0, 1)}, replaced
    cluster.install("upgrade", "--set=node.replicas=3,log.filter=warn", *options)
    cluster.until("three nodes are left", lambda: set(nodes()) == {f"banyan-node-zone-{zone}-0" for zone in (1, 2, 3)})
    cluster.helm("test", "banyan", "--logs", elsewhere)
    cluster.helm("uninstall", "banyan", elsewhere)
    cluster.kubectl("delete", "namespace", "zones")


def coap(cluster):
    """a device connects over DTLS through the UDP Service, also after the edges are replaced, and never finds the port closed"""
    key = "edge.config.coap.keys[0]"
    cluster.install("upgrade", f"--set=edge.coap.enabled=true,{key}.identity=meter,{key}.key=sesame,{key}.entity=/m2m/applications/meter")

    def address():
        return cluster.get("service", "banyan-coap")["status"]["loadBalancer"].get("ingress", [{}])[0].get("ip")

    def ask(path, *options):
        command = ["coap-client-openssl", "-B", "5", "-u", "meter", "-k", "sesame", *options, f"coaps://{address()}/m2m/applications{path}"]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout

    cluster.until("the Service has an address", address)
    cluster.until("a second registration is rejected", lambda: "STATUS_CONFLICT" in ask("", "-m", "post", "-e", '{"application": {"appId": "meter"}}'))
    old_edges = cluster.kubectl("get", "pod", "--selector=app.kubernetes.io/component=edge", "--output=name").split()

    def replace_edges():
        cluster.kubectl("rollout", "restart", "deployment/banyan-edge")
        cluster.roll_out()
        cluster.kubectl("wait", "--for=delete", *old_edges, "--timeout=120s")

    with socket.socket(type=socket.SOCK_DGRAM) as udp, ThreadPoolExecutor() as pool:
        # A connected socket raises ConnectionRefusedError if a datagram hits a closed port.
        udp.connect((address(), 5684))
        udp.settimeout(0.05)
        replacement = pool.submit(replace_edges)
        while not replacement.done():
            udp.send(b"\0")
            with contextlib.suppress(TimeoutError):
                udp.recv(1)
        replacement.result()
    cluster.until("the application is read", lambda: 'appId="meter"' in ask("/meter"))


EACH_TIME = ("upgrade", "cut-off")
BY_NAME = ("refusal", "drain", "lost-volume", "certificates", "autoscaling", "restore", "point-in-time", "zones", "coap")
