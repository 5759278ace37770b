"""Serves the resource usage of pods, for autoscaling and `kubectl top pods`."""

import json
import re
import ssl
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from .api import CORE, RUN, ask, machines

METRICS = "/apis/metrics.k8s.io/v1beta1"
SAMPLE = re.compile(
    r'^container_(cpu_usage_seconds_total|memory_working_set_bytes)\{container="([^"]+)",namespace="([^"]+)",pod="([^"]+)"\} (\S+) (\d+)$',
    re.MULTILINE,
)
samples, used = {}, {}


def metrics():
    """Converts the kubelets' CPU seconds to cores, averaged over at least the last 15 seconds."""
    for machine in machines():
        connection = HTTPConnection("127.0.0.1", 8001, timeout=5)
        connection.request("GET", f"{CORE}/nodes/{machine}/proxy/metrics/resource")
        for what, container, namespace, pod, value, at in SAMPLE.findall(connection.getresponse().read().decode()):
            key, value, at = (namespace, pod, container), float(value), int(at) / 1000
            now = used.setdefault(key, {})
            if what.startswith("memory"):
                now["memory"] = f"{int(value) >> 10}Ki"
                continue
            value_then, then = samples.setdefault(key, (value, at))
            if at - then >= 15:
                now["cpu"], now["at"], samples[key] = f"{int((value - value_then) / (at - then) * 1e9)}n", at, (value, at)


class Metrics(BaseHTTPRequestHandler):
    def do_GET(self):
        asked = urlsplit(self.path)
        if "/pods" not in asked.path:
            return self.tell({"kind": "APIResourceList", "groupVersion": "metrics.k8s.io/v1beta1", "resources": [
                {"name": "pods", "singularName": "", "namespaced": True, "kind": "PodMetrics", "verbs": ["get", "list"]}]})
        selector = parse_qs(asked.query).get("labelSelector", [""])[0]
        scope = asked.path.removeprefix(METRICS).removesuffix("/pods")
        items = []
        for pod in ask("GET", f"{CORE}{scope}/pods?labelSelector={selector}")["items"]:
            about = {name: pod["metadata"][name] for name in ("name", "namespace")}
            own = [(container, now) for (namespace, name, container), now in used.items()
                   if (namespace, name) == (about["namespace"], about["name"]) and "cpu" in now]
            if own:
                at = time.strftime("%FT%TZ", time.gmtime(own[0][1]["at"]))
                items.append({"metadata": about, "timestamp": at, "window": "15s", "containers": [
                    {"name": container, "usage": {"cpu": now["cpu"], "memory": now["memory"]}} for container, now in own]})
        self.tell({"kind": "PodMetricsList", "apiVersion": "metrics.k8s.io/v1beta1", "metadata": {}, "items": items})

    def tell(self, answer):
        text = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


def serve_metrics():
    server = ThreadingHTTPServer(("10.200.0.1", 4443), Metrics)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(RUN / "pki" / "apiserver.crt", RUN / "pki" / "apiserver.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
