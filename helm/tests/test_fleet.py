"""Each protocol gets its own host name, ports and routes, and keeps its secrets out of the ConfigMap."""

import os
import subprocess
import tomllib

import pytest
import released
import render

PROTOCOLS = {name: {"enabled": True, "host": f"{name}.example.com"} for name in ("devices", "mqtt", "coap")}


def notes(values):
    return render.files(values)["banyan/templates/NOTES.txt"]


def test_lwm2m_bootstrap_names_the_coap_service():
    values = {"scl": {"hosts": ["m2m.example.com"]}, "edge": PROTOCOLS}
    assert released.settings(render.render(values))["edge"]["coap"]["public_host"] == "coap.example.com"
    assert "edge.coap.host" not in notes(values)
    assert "edge.coap.host" in notes({"edge": {"coap": {"enabled": True}}})


def test_the_server_certificate_has_the_hosts_of_all_services_and_the_ingress_only_its_own():
    names = ["m2m.example.com", "devices.example.com", "mqtt.example.com"]
    values = {"scl": {"hosts": names[:1]}, "edge": PROTOCOLS | {"ingress": {"enabled": True}}}
    generated = render.render(values)
    arguments = " ".join(render.pod_spec(generated["Job/banyan-secrets"])["containers"][0]["args"])
    assert all(name in arguments for name in names)
    assert [rule["host"] for rule in generated["Ingress/banyan-edge"]["spec"]["rules"]] == names[:1]
    values["edge"]["https"] = {"issuer": {"name": "public"}}
    issued = render.render(values | {"tls": {"source": "certManager"}})
    assert issued["Certificate/banyan-https"]["spec"]["dnsNames"] == names


def test_an_address_is_not_a_dns_name_in_the_certificate():
    edge = {"https": {"issuer": {"name": "own"}}, "mqtt": {"enabled": True, "host": "192.0.2.7"}}
    objects = render.render({"tls": {"source": "certManager"}, "scl": {"hosts": ["m2m.example.com"]}, "edge": edge})
    spec = objects["Certificate/banyan-https"]["spec"]
    assert (spec["dnsNames"], spec["ipAddresses"]) == (["m2m.example.com"], ["192.0.2.7"])


def test_only_the_server_certificate_gets_an_rsa_key_and_the_ca_keeps_its_key():
    objects = render.render({"tls": {"source": "certManager"}, "edge": {"https": {"keyAlgorithm": "RSA"}}})
    keys = {name: objects[f"Certificate/banyan-{name}"]["spec"]["privateKey"] for name in ("https", "edge-tls", "ca")}
    assert keys == {
        "https": {"algorithm": "RSA", "size": 2048, "rotationPolicy": "Always"},
        "edge-tls": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
        "ca": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Never"},
    }


def test_mqtt_can_use_port_443_while_the_ingress_keeps_its_port():
    service = {"ports": {"mqtts": 443, "mqtt": 80}, "nodePorts": {"mqtts": 30443}}
    mqtt = {"enabled": True, "plaintext": True, "ingress": True, "service": service}
    objects = render.render({"edge": {"mqtt": mqtt}})

    def ports(name):
        return [(one["targetPort"], one["port"], one.get("nodePort")) for one in objects[name]["spec"]["ports"]]

    assert ports("Service/banyan-mqtt") == [("mqtts", 443, 30443), ("mqtt", 80, None)]
    assert ports("Service/banyan-mqtt-ingress") == [("mqtt", 1883, None)]


def test_the_path_of_mqtt_leads_to_its_service():
    objects = render.render(render.values_of("websocket"))
    for rule in objects["Ingress/banyan-edge"]["spec"]["rules"]:
        backends = {path["path"]: path["backend"]["service"]["name"] for path in rule["http"]["paths"]}
        assert backends == {"/": "banyan-edge", "/mqtt": "banyan-mqtt-ingress"}
    route = objects["HTTPRoute/banyan-edge"]["spec"]["rules"][1]
    assert route["matches"][0]["path"]["value"] == "/mqtt"
    assert route["backendRefs"] == [{"name": "banyan-mqtt-ingress", "port": 1883}]


@pytest.mark.parametrize("grace, period_ms", [(None, 60000), (120, 60000), (50, 30000), (20, 0)])
def test_an_explicit_grace_period_shortens_the_drain(grace, period_ms):
    edge = {"config": {"drain_period_ms": "1 min"}, "terminationGracePeriodSeconds": grace}
    assert released.settings(render.render({"edge": edge}))["edge"]["drain_period_ms"] == period_ms


@pytest.mark.parametrize("service, shortened_ms, needed", [("ClusterIP", 20000, 80), ("LoadBalancer", 0, 105)])
def test_notes_name_the_grace_period_that_a_shortened_drain_needs(service, shortened_ms, needed):
    edge = {"config": {"drain_period_ms": "1 min"}, "service": {"type": service}}
    short = edge | {"terminationGracePeriodSeconds": 40}
    assert f"from 60000 to {shortened_ms} (remove edge.terminationGracePeriodSeconds, or raise it to {needed})" in notes({"edge": short})
    assert "from 60000 to 59000" in notes({"edge": edge | {"terminationGracePeriodSeconds": needed - 1}})
    for unshortened in (edge, edge | {"terminationGracePeriodSeconds": needed}, short | {"image": {"tag": "0.4.0"}}):
        assert "shortens" not in notes({"edge": unshortened})


def test_a_sign_on_proxy_reaches_the_console():
    objects = render.render(render.values_of("everything"))
    assert objects["Service/banyan-console"]["spec"]["ports"][0]["targetPort"] == "admin"
    admin = objects["NetworkPolicy/banyan-edge"]["spec"]["ingress"][1]
    assert {"podSelector": {"matchLabels": {"app": "oauth2-proxy"}}} in admin["from"]


@pytest.mark.parametrize("secret", ["12345", "true", 'a "b" \\n \'c\''])
def test_the_edge_reads_any_text_from_a_secret(secret, tmp_path):
    if "PROGRAMS" not in os.environ:
        pytest.skip("PROGRAMS does not name the directory of banyan-edge")
    devices = {"enabled": True, "plaintext": True, "hookTokenSecret": "hooks", "wakePasswordSecret": "wake"}
    config = {"devices": {"wake_user": "acs"}}
    edge = {"open": True, "https": {"enabled": False}, "http": {"enabled": True}, "devices": devices, "config": config}
    objects = render.render({"tls": {"source": "none"}, "edge": edge})
    file = tmp_path / "edge.toml"
    file.write_text(objects["ConfigMap/banyan-edge"]["data"]["edge.toml"])
    # Kubernetes replaces $(NAME) with an earlier variable.
    variables = {}
    for variable in render.pod_spec(objects["Deployment/banyan-edge"])["containers"][0]["env"]:
        text = variable.get("value", secret)
        for name, earlier in variables.items():
            text = text.replace(f"$({name})", earlier)
        variables[variable["name"]] = text
    for name in ("HOOK_TOKEN", "WAKE_PASSWORD"):
        assert tomllib.loads("value = " + variables[f"BANYAN_EDGE_DEVICES__{name}"]) == {"value": secret}
    command = [render.CHART.parent.parent / os.environ["PROGRAMS"] / "banyan-edge", "--config", file, "--check"]
    ended = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert "matches no setting" not in ended.stdout + ended.stderr
    assert subprocess.run(command, env={}, capture_output=True, check=False).returncode == 1


def test_an_older_edge_gets_only_the_secrets_that_it_knows():
    edge = {"image": {"tag": "0.2.0"}, "devices": {"hookTokenSecret": "hooks", "wakePasswordSecret": "wake"}}
    container = render.pod_spec(render.render({"edge": edge})["Deployment/banyan-edge"])["containers"][0]
    assert [one["name"] for one in container["env"]] == ["RUST_LOG", "HOOK_TOKEN", "BANYAN_EDGE_DEVICES__HOOK_TOKEN"]
    assert "does not support: devices.wake_password" in notes({"edge": edge})


def test_notes_warn_of_a_secret_in_the_configmap():
    assert "edge.devices.hookTokenSecret" in notes({"edge": {"config": {"devices": {"hook_token": "sesame"}}}})
