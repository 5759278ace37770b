"""Access to the API server, through `kubectl proxy`, and to the cluster's hosts."""

import json
import os
import subprocess
from http.client import HTTPConnection
from pathlib import Path

RUN = Path(os.environ["RUN"])
CORE = "/api/v1"


def ask(method, path, body=None, media="application/json"):
    connection = HTTPConnection("127.0.0.1", 8001, timeout=10)
    connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": media})
    answer = connection.getresponse()
    text = answer.read()
    connection.close()
    if answer.status == 404 and method == "GET":
        return {}
    if answer.status >= 300:
        raise RuntimeError(f"{method} {path}: {answer.status} {text[:300]}")
    return json.loads(text)


def all_of(path):
    return ask("GET", f"{path}?resourceVersion=0").get("items", [])


def patch(path, body):
    ask("PATCH", path, body, "application/merge-patch+json")


def on(host, *command, text=None):
    done = subprocess.run(["nsenter", f"--net=/run/netns/{host}", *command], input=text, text=True, capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{host}: {command}: {done.stderr[:500]}")


def machines():
    return sorted(path.name for path in Path("/run/netns").glob("m*"))
