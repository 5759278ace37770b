"""Installs the previous release, and upgrades it with the commands of docs/kubernetes.md and docs/upgrade.md while devices report."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from . import devices, image
from .cluster import CHART, RUN, VALUES, Cluster
from .load import Writer
from .steps import HOST

VERSION, COMMIT = "0.4.0", "fa304453"
BINARIES = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "banyan-releases" / VERSION
MQTT_HOST = "mqtt.example.com"
FILES = "/etc/provisioning"
# Anjay gives up a lost session after its next Update and a Register have both timed out.
RECONNECT_WITHIN_S = 420


def check_prerequisites():
    if "ANJAY" not in os.environ or not (BINARIES / "banyan").exists():
        sys.exit(f"previous-release needs Anjay's demo client in ANJAY, and: cluster-tests/build-release {VERSION} {COMMIT}")


def make_images(folder):
    folder = folder / VERSION
    folder.mkdir()
    for program in ("banyan", "banyan-edge"):
        image.of_program(BINARIES / program, VERSION, folder)
    for archive in folder.glob("*.tar"):
        archive.rename(folder.parent / archive.name)


class PreviousRelease(Cluster):
    """A cluster with the chart of the previous release. It keeps the values of that release when it is upgraded."""

    def __init__(self):
        super().__init__()
        archive = subprocess.check_output(["git", "archive", f"{COMMIT}:helm/banyan"], cwd=CHART.parents[1])
        self.chart = RUN / "chart"
        self.chart.mkdir()
        subprocess.run(["tar", "-xC", self.chart], input=archive, check=True)
        self.create_provisioning_secret()
        fleet = {
            "scl": {"hosts": [HOST, MQTT_HOST], "authorities": [HOST]},
            "edge": {"mqtt": {"enabled": True}, "coap": {"enabled": True}, "mid": {"psk": True}},
            "node": {
                "extraVolumes": [{"name": "provisioning", "secret": {"secretName": "provisioning"}}],
                "extraVolumeMounts": [{"name": "provisioning", "mountPath": FILES}],
            },
        }
        (RUN / "fleet.json").write_text(json.dumps(fleet))
        self.values = [self.chart / "values-production.yaml", *VALUES[1:], RUN / "fleet.json"]

    def create_provisioning_secret(self):
        files = RUN / "provisioning"
        files.mkdir()
        (files / "devices.csv").write_text(f"name,protocol,password\nplug,mqtt,{devices.PASSWORD}\nanjay,lwm2m,{devices.PASSWORD}\n")
        (files / "transfer-key").write_text("7e" * 32)
        (RUN / "keys").write_text(json.dumps({"node": devices.Gateway.NODE, "index": 1, "kmr": devices.Gateway.ROOT_KEY, "scl_id": "gw-1"}))
        subprocess.run([BINARIES / "banyan", "ctl", "keys", "seal", RUN / "keys", files / "keys", "--transfer-key", files / "transfer-key"], check=True)
        self.kubectl("create", "secret", "generic", "provisioning", f"--from-file={files}")

    def ctl(self, *words):
        return self.kubectl("exec", "banyan-node-0", "--", "banyan", "ctl", *words)


class Fleet:
    def __init__(self, cluster, programs):
        self.cluster, self.programs = cluster, programs

    def steps(self):
        return [self.connect, self.upgrade_nodes, self.upgrade_edges, self.upgrade_gateway, self.restart, self.check]

    def wait_for_values(self, *names, within_s=180):
        for name in names or self.clients:
            client = self.clients[name]
            before = len(client.acknowledged())
            self.cluster.until(f"{name} has new values", lambda client=client, before=before: len(client.acknowledged()) >= before + 2, within_s)

    def connect(self, cluster):
        """MQTT, LwM2M and gateway clients connect"""
        cluster.ctl("device", "import", f"{FILES}/devices.csv")
        cluster.ctl("keys", "import", f"{FILES}/keys", "--transfer-key", f"{FILES}/transfer-key")
        cluster.ctl("preset", "put", "clock", "--where", "protocol=lwm2m", "lwm2m.observe=/3/0/13", "lwm2m.attributes=/3/0/13?pmin=2&pmax=2")
        cluster.ctl("preset", "put", "upgrade", "--where", "protocol=lwm2m", "/1/1/1=30")
        roots = cluster.secret("https", "ca.crt")
        self.operator = Writer("operator", HOST, roots, cluster.secret("credentials", "token"))
        gateway = devices.Gateway(BINARIES / "banyan", HOST, cluster.address("mid"))
        self.clients = {"MQTT": devices.Mosquitto(MQTT_HOST, cluster.address("mqtt"), roots), "LwM2M": devices.Anjay(cluster.address("coap")), "gateway": gateway}
        cluster.until("the gateway is registered", gateway.is_ready)
        gateway.forward(self.operator)
        self.wait_for_values()
        cluster.until("values are forwarded", lambda: devices.values(self.operator, gateway.container))

    def upgrade_nodes(self, cluster):
        """the nodes are upgraded"""
        cluster.chart = CHART
        cluster.install("upgrade", f"--set=edge.image.tag={VERSION}")
        cluster.ctl("feature", "enable", "dtls-sessions")

    def upgrade_edges(self, cluster):
        """the edges are upgraded, and the LwM2M device reconnects"""
        cluster.install("upgrade")
        self.wait_for_old_edges()
        self.wait_for_values(within_s=RECONNECT_WITHIN_S)

    def upgrade_gateway(self, cluster):
        """the gateway is upgraded"""
        self.clients["gateway"].run(self.programs / "banyan")
        cluster.until("the gateway is registered", self.clients["gateway"].is_ready)

    def restart(self, cluster):
        """all pods are restarted, and the LwM2M device keeps its session"""
        handshakes = self.clients["LwM2M"].handshakes()
        cluster.kubectl("rollout", "restart", "statefulset/banyan-node", "deployment/banyan-edge")
        cluster.roll_out()
        self.wait_for_old_edges()
        self.wait_for_values()
        assert "Anjay" in cluster.ctl("device", "run", "anjay", "read", "path=/3/0/0")
        assert self.clients["LwM2M"].handshakes() == handshakes, "the LwM2M device has lost its session"

    def wait_for_old_edges(self):
        def have_stopped():
            pods = self.cluster.get("pods", "--selector=app.kubernetes.io/component=edge")["items"]
            return not any("deletionTimestamp" in pod["metadata"] for pod in pods)

        self.cluster.until("the old edges have stopped", have_stopped)

    def check(self, _cluster):
        """every value that a device got an acknowledgement for is stored"""
        for client in self.clients.values():
            client.stop()
        # The gateway may still be forwarding.
        deadline = time.monotonic() + 90
        while any((lost := {name: client.count_lost(self.operator) for name, client in self.clients.items()}).values()) and time.monotonic() < deadline:
            time.sleep(2)
        for name, client in self.clients.items():
            print(f"         {name}: {len(client.acknowledged())} values were acknowledged, {lost[name]} were lost")
        assert not any(lost.values())
