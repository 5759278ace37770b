"""The compose file's cluster, as `docker compose up` starts it."""

import json
import os
import re
import shutil
import time
from urllib.request import Request, urlopen

import pytest
import yaml
from conftest import DEPLOY, run

COMPOSE = DEPLOY / "compose.yaml"
METER = {"From": "/m2m/applications/meter", "Content-Type": "application/json"}


@pytest.fixture(scope="module")
def compose(images):
    files = ["--file", COMPOSE, "--file", DEPLOY / "tests/compose.yaml"]

    def compose(*arguments):
        return run("docker-compose", *files, *arguments, env=dict(os.environ, PROMETHEUS=shutil.which("prometheus")), timeout=120)

    compose("up", "--no-build", "--wait")
    yield compose
    compose("down", "--volumes", "--timeout=10")


def ask(url, body=None, method=None, **headers):
    with urlopen(Request(url, body and body.encode(), headers, method=method), timeout=10) as answer:
        return answer.read().decode()


def test_file_is_valid_and_its_images_are_pinned():
    services = yaml.safe_load(run("docker-compose", "--file", COMPOSE, "config"))["services"]
    assert len(services) == 9
    assert not [service["image"] for service in services.values() if not re.search(r":v?\d+\.\d+\.\d+$", service["image"])]


def test_applications_are_served_by_both_edges(compose):
    compose("exec", "-T", "node-1", "banyan", "ctl", "check", "--edge", "http://edge-0:8080")
    ask("http://127.0.0.1:8080/m2m/applications", json.dumps({"application": {"appId": "meter"}}), **METER)
    assert "meter" in ask("http://127.0.0.1:8081/m2m/applications/meter", **METER)


def test_gateway_is_reached_through_the_nscl(compose):
    ask("http://127.0.0.1:8082/m2m/applications", json.dumps({"application": {"appId": "meter"}}), **METER)
    # The right of everybody to see it: at the gateway an application of the NSCL is a stranger.
    everybody = {
        "id": "open",
        "permissions": {"permission": [{"id": "all", "permissionFlags": {"flag": ["READ"]}, "permissionHolders": {"all": {}}}]},
        "selfPermissions": {"permission": []},
    }
    ask("http://127.0.0.1:8082/m2m/applications/meter/accessRights", json.dumps({"accessRight": everybody}), **METER)
    ask("http://127.0.0.1:8082/m2m/applications/meter", json.dumps({"application": {"accessRightID": "/m2m/applications/meter/accessRights/open"}}), method="PUT", **METER)
    assert "meter" in ask("http://127.0.0.1:8080/gateway/applications/meter", **METER)


def test_console_lets_in_who_is_listed(compose):
    assert "<title>" in ask("http://127.0.0.1:9091/console/")


def test_prometheus_sees_everybody_and_knows_the_alerts(compose):
    for _ in range(30):
        targets = json.loads(ask("http://127.0.0.1:9090/api/v1/targets"))["data"]["activeTargets"]
        health = {target["health"] for target in targets}
        # Each is asked for the first time within five seconds.
        if "unknown" not in health:
            break
        time.sleep(0.5)
    assert len(targets) == 7 and health == {"up"}
    assert "BanyanNoLeader" in ask("http://127.0.0.1:9090/api/v1/rules")
