"""The chart derives the edges' limits from other values, and the values of earlier releases keep working."""

import pytest
import released
import render

OFF = {"source_connections_max": 0, "source_half_open_max": 0, "handshakes_per_second": 0}
INGRESS = {"ingress": {"enabled": True}, "http": {"enabled": True}}
MQTT = {"enabled": True}
HTTP = ["listen", "listen_tls"]
CLUSTER = {"spec": {"externalTrafficPolicy": "Cluster"}}
COAP_TCP = {"config": {"coap": {"listen_tcp": "0.0.0.0:5683"}}, "extraPorts": [{"name": "coap-tcp", "port": 5683}]}


def values(edge):
    return {"scl": {"hosts": ["m2m.example.com"]}, "edge": edge}


def limits(edge):
    """Returns the rendered limits, except for the one in the chart's defaults."""
    rendered = released.settings(render.render(values(edge)))["edge"]["limits"]
    del rendered["bodies_bytes_max"]
    return rendered


def notes(edge):
    return render.files(values(edge))["banyan/templates/NOTES.txt"]


@pytest.mark.parametrize("edge, proxied", [
    ({"ingress": {"enabled": True}}, ["listen_tls"]),
    ({"httpRoute": {"enabled": True, "parentRefs": [{"name": "public"}]}, "http": {"enabled": True}}, HTTP),
    (INGRESS | {"service": {"type": "LoadBalancer"}}, ["listen"]),
    (INGRESS | {"mqtt": MQTT, "coap": {"enabled": True}, "devices": {"enabled": True}, "mid": {"psk": True}}, HTTP),
    (INGRESS | {"mqtt": MQTT | {"ingress": True}}, [*HTTP, "mqtt.listen"]),
    (INGRESS | {"mqtt": MQTT | {"ingress": True, "plaintext": True}}, [*HTTP, "mqtt.listen"]),
    (INGRESS | {"mqtt": MQTT | {"service": {"type": "ClusterIP"}}}, [*HTTP, "mqtt.listen_tls"]),
    (INGRESS | {"mqtt": MQTT | {"service": {"type": "NodePort"}}}, [*HTTP, "mqtt.listen_tls"]),
    (INGRESS | {"mid": {"psk": True, "service": CLUSTER}}, [*HTTP, "mid.listen_psk"]),
    (INGRESS | COAP_TCP, ["coap.listen_tcp", *HTTP]),
    (INGRESS | COAP_TCP | {"service": {"type": "LoadBalancer"}}, ["listen"]),
])
def test_with_a_route_only_directly_exposed_listeners_have_limits_per_source(edge, proxied):
    assert limits(edge) == {"proxied_listeners": proxied}
    assert limits(edge | {"image": {"tag": "0.4.0"}}) == OFF


@pytest.mark.parametrize("mqtt, expected", [
    ({"service": {"type": "ClusterIP"}}, {}),
    ({"ingress": True}, {"proxied_listeners": ["mqtt.listen"]}),
    ({"ingress": True, "plaintext": True}, {}),
])
def test_without_a_route_every_public_listener_keeps_its_limits(mqtt, expected):
    assert limits({"mqtt": MQTT | mqtt}) == expected
    assert limits({"mqtt": MQTT | mqtt, "image": {"tag": "0.4.0"}}) == {}


@pytest.mark.parametrize("edge", [INGRESS | {"service": {"type": "LoadBalancer"}}, {"mqtt": MQTT | {"ingress": True}}])
def test_an_explicit_limit_still_applies_to_all_listeners(edge):
    edge = edge | {"config": {"limits": {"source_connections_max": 200}}}
    assert limits(edge) == limits(edge | {"image": {"tag": "0.4.0"}})
    assert limits(edge)["source_connections_max"] == 200


def test_proxied_dtls_has_no_limit_on_handshakes():
    coap = {"enabled": True, "service": CLUSTER}
    assert limits(INGRESS | {"coap": coap}) == {"proxied_listeners": HTTP, "handshakes_per_second": 0}
    assert limits({"coap": coap}) == {}
    assert limits({"coap": coap, "proxiedListeners": ["coap.listen_dtls"]}) == {"handshakes_per_second": 0}


def test_values_add_to_the_proxied_listeners_or_replace_them():
    named = {"mqtt": MQTT, "proxiedListeners": ["mqtt.listen_tls"]}
    assert limits(INGRESS | named) == {"proxied_listeners": [*HTTP, "mqtt.listen_tls"]}
    limit = {"source_connections_max": 200}
    assert limits(named | {"config": {"limits": limit}}) == limit | {"proxied_listeners": ["mqtt.listen_tls"]}
    own = {"proxied_listeners": ["listen"]}
    assert limits(INGRESS | {"config": {"limits": own}}) == own
    assert "proxiedListeners" in render.refusal(values({"proxiedListeners": ["mqtts"]}))


def test_the_chart_knows_every_listener_that_the_values_can_enable():
    settings = {name for name in released.known()["edge"] if name.rpartition(".")[2].startswith("listen")}
    # The first two are UDP listeners without these limits, and the chart rejects the third.
    names = sorted(settings - {"coap.listen", "devices.listen_udp", "mid.listen_plain"})
    assert render.refusal(values({"proxiedListeners": names})) is None
    template = (render.CHART / "templates/_limits.tpl").read_text().replace('"', " ").split()
    assert [name for name in names if name not in template] == []


def test_the_notes_name_the_public_listeners_with_and_without_limits():
    text = notes(INGRESS | {"mqtt": MQTT | {"ingress": True, "plaintext": True}})
    assert "Listeners with limits per client address: mqtt.listen_tls." in text
    assert "outside the cluster without limits per client address: mqtt.listen (" in text
    assert "per client address" not in notes(INGRESS) + notes({"mqtt": MQTT})
    assert "per client address" not in notes(INGRESS | {"mqtt": MQTT | {"proxyProtocol": True}})


@pytest.mark.parametrize("memory, configured, connections", [
    ("1Gi", {}, 40_000),
    ("2Gi", {}, 101_000),
    ("0.75Gi", {}, 24_000),
    ("800M", {}, 24_000),
    ("1e9", {}, 35_000),
    (1 << 30, {}, 40_000),
    ("512Mi", {}, None),
    ("128Mi", {}, None),
    (None, {}, None),
    ("1Gi", {"bodies_bytes_max": "512 MiB"}, 16_000),
    ("1Gi", {"connections_max": 5_000}, 5_000),
])
def test_the_production_values_allow_the_connections_that_fit_into_memory(memory, configured, connections):
    production = render.values_of("production")
    production["edge"]["resources"]["limits"]["memory"] = memory
    production["edge"]["config"]["limits"] |= configured
    for objects in (render.render(production), render.old_render(production)):
        assert released.settings(objects)["edge"]["limits"].get("connections_max") == connections
