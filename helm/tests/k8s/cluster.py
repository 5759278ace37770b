"""The cluster as its administrator sees it: `kubectl` and `helm`, with the release `banyan` in the namespace `scl`."""

import json
import os
import subprocess
import time
from base64 import b64decode
from pathlib import Path

TOOLS, RUN = Path(os.environ["TOOLS"]), Path(os.environ["RUN"])
CHART = Path(__file__).parents[2] / "banyan"
# The production profile, followed by the overrides for this test.
VALUES = [CHART / "values-production.yaml", Path(__file__).parent / "values.yaml"]
WITHIN_S = 180


class Cluster:
    chart, values = CHART, VALUES

    def __init__(self):
        self.kubectl("create", "namespace", "scl")
        self.kubectl("label", "namespace", "scl", "pod-security.kubernetes.io/enforce=restricted")

    def run(self, *command):
        """Runs a command and returns its output. If it fails, raises an error that includes the output."""
        environment = os.environ | {"KUBECONFIG": str(RUN / "admin.conf"), "PATH": f"{TOOLS}/conda/bin:{os.environ['PATH']}"}
        command = ["nsenter", "--net=/run/netns/cp", "--", *command]
        ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if ended.returncode:
            raise RuntimeError(f"{' '.join(map(str, command[3:]))}\n{ended.stdout}{ended.stderr}")
        return ended.stdout

    def kubectl(self, *words):
        """Runs kubectl. A `--namespace` in the arguments overrides the default, as with `helm`."""
        return self.run("kubectl", "--namespace=scl", *words)

    def helm(self, *words):
        return self.run("helm", "--namespace=scl", *words)

    def install(self, verb="install", *options):
        """Runs `helm install` or `helm upgrade`, and waits until all pods are ready."""
        files = [f"--values={file}" for file in self.values]
        self.helm(verb, "banyan", str(self.chart), *files, *options)
        self.roll_out(*(option for option in options if option.startswith("--namespace=")))

    def roll_out(self, *options):
        for thing in self.kubectl("get", "statefulset,deployment", "--output=name", *options).split():
            self.kubectl("rollout", "status", thing, f"--timeout={WITHIN_S}s", *options)

    def uninstall(self):
        """Uninstalls as described in docs/kubernetes.md, including everything that `helm uninstall` leaves behind."""
        self.helm("uninstall", "banyan")
        self.kubectl("delete", "pvc,secret,pod", "--selector=app.kubernetes.io/instance=banyan", "--wait=false")
        left = self.kubectl("get", "secret,configmap,service", "--output=name")
        assert "banyan" not in left, left

    def get(self, *words):
        return json.loads(self.kubectl("get", "--output=json", *words))

    def secret(self, name, key):
        return b64decode(self.get("secret", f"banyan-{name}")["data"][key]).decode()

    def address(self, service="edge"):
        """Returns an external address of the edges."""
        return self.get("service", f"banyan-{service}")["status"]["loadBalancer"]["ingress"][0]["ip"]

    def machine(self, pod):
        return self.get("pod", pod)["spec"]["nodeName"]

    def until(self, what, is_so, within_s=WITHIN_S):
        end = time.monotonic() + within_s
        while not is_so():
            if time.monotonic() > end:
                raise TimeoutError(f"timed out after {within_s} s waiting until {what}")
            time.sleep(0.2)
