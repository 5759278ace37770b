"""Assigns an external address to each Service of type LoadBalancer.

A health check asks each machine every second whether it has pods of the Service. Two failures remove the machine, and two successes add
it back. Established TCP connections are not moved, but UDP flows are distributed again whenever the machines change.
"""

from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

from .api import CORE, all_of, machines, on, patch

# The nftables table that is currently applied.
applied = []
# Per address and machine: whether the machine gets connections, and how many consecutive checks have contradicted that.
states = {}


def has_pods(machine, port):
    """Only a Service with `externalTrafficPolicy: Local` has a health check port."""
    if not port:
        return True
    connection = HTTPConnection(f"10.200.0.{10 + int(machine[1:])}", port, timeout=3)
    try:
        connection.request("GET", "/healthz")
        return connection.getresponse().status == 200
    except OSError:
        return False
    finally:
        connection.close()


def balancers():
    balanced = [one for one in all_of(f"{CORE}/services") if one["spec"]["type"] == "LoadBalancer"]
    for service in balanced:
        about = service["metadata"]
        if not service["status"].get("loadBalancer"):
            taken = {ip["ip"] for one in balanced for ip in one["status"].get("loadBalancer", {}).get("ingress", [])}
            ip = next(ip for ip in (f"10.203.0.{last}" for last in range(1, 250)) if ip not in taken)
            service["status"]["loadBalancer"] = {"ingress": [{"ip": ip}]}
            patch(f"{CORE}/namespaces/{about['namespace']}/services/{about['name']}/status", {"status": service["status"]})
    lines, sent, received = [], [], []
    with ThreadPoolExecutor(16) as threads:
        for service in balanced:
            ip, port = service["status"]["loadBalancer"]["ingress"][0]["ip"], service["spec"].get("healthCheckNodePort")
            names = machines()
            for machine, is_good in zip(names, threads.map(has_pods, names, [port] * len(names))):
                is_in, against = states.get((ip, machine), (is_good, 0))
                against = 0 if is_good == is_in else against + 1
                states[ip, machine] = (not is_in, 0) if against == 2 else (is_in, against)
            good = [f"10.200.0.{10 + int(machine[1:])}" for machine in names if states[ip, machine][0]]
            by = "jhash ip saddr" if service["spec"].get("sessionAffinity") == "ClientIP" else "numgen random"
            to = ", ".join(f"{at} : {address}" for at, address in enumerate(good))
            for one in service["spec"]["ports"] if good else []:
                protocol = one["protocol"].lower()
                lines.append(f"ip daddr {ip} {protocol} dport {one['port']} dnat to {by} mod {len(good)} map {{ {to} }} : {one['nodePort']}")
                if protocol == "udp":
                    # Connection tracking knows no flow of another zone.
                    zone = sum(1 << int(machine[1:]) for machine in names if states[ip, machine][0])
                    sent.append(f"ip daddr {ip} udp dport {one['port']} ct zone set {zone}")
                    received.append(f"udp sport {one['nodePort']} ct zone set {zone}")
    table = "\n".join(["table ip balancers", "delete table ip balancers", "table ip balancers {",
                       "chain output {\ntype nat hook output priority -100", *lines, "}",
                       "chain sent {\ntype filter hook output priority raw", *sent, "}",
                       "chain received {\ntype filter hook prerouting priority raw", *received, "}", "}"])
    if applied != [table]:
        on("out", "nft", "-f", "-", text=table + "\n")
        applied[:] = [table]
