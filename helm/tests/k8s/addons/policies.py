"""Enforces network policies with one nftables table per machine. As with real plugins, rules for a new pod can lag by a second."""

from .api import CORE, all_of, machines, on

POLICIES = "/apis/networking.k8s.io/v1/networkpolicies"
# The table that is currently applied on each machine.
applied = {}


def selects(selector, labels):
    def holds(rule):
        value, values = labels.get(rule["key"]), rule.get("values", [])
        return {"In": value in values, "NotIn": value not in values, "Exists": value is not None, "DoesNotExist": value is None}[rule["operator"]]

    wanted = selector.get("matchLabels") or {}
    return all(labels.get(key) == value for key, value in wanted.items()) and all(map(holds, selector.get("matchExpressions") or []))


def peers(peer, namespace, pods, namespaces):
    """Returns the addresses that a policy's `from` or `to` entry selects, and the exceptions."""
    if block := peer.get("ipBlock"):
        return f"{{ {block['cidr']} }}", block.get("except", [])
    meant = {namespace} if "namespaceSelector" not in peer else {
        name for name, labels in namespaces.items() if selects(peer["namespaceSelector"], labels)}
    found = [ip for ip, pod in pods.items() if pod["namespace"] in meant and selects(peer.get("podSelector", {}), pod.get("labels", {}))]
    return f"{{ {', '.join(found)} }}" if found else None, []


def rules(policy, direction, pods, namespaces):
    side, who = ("saddr", "from") if direction == "ingress" else ("daddr", "to")
    for rule in policy["spec"].get(direction) or []:
        ports = [f"{port.get('protocol', 'TCP').lower()} dport {port['port']} " if "port" in port else f"meta l4proto {port['protocol'].lower()} "
                 for port in rule.get("ports") or []] or [""]
        sources = [peers(peer, policy["metadata"]["namespace"], pods, namespaces) for peer in rule.get(who) or []] or [("{ 0.0.0.0/0 }", [])]
        for addresses, without in sources:
            if addresses:
                but = f"ip {side} != {{ {', '.join(without)} }} " if without else ""
                yield from (f"ip {side} {addresses} {but}{port}return" for port in ports)


def policies():
    pods = {pod["status"]["podIP"]: pod["metadata"] for pod in all_of(f"{CORE}/pods")
            if pod["status"].get("podIP") and not pod["spec"].get("hostNetwork") and pod["status"]["phase"] in ("Pending", "Running")}
    namespaces = {one["metadata"]["name"]: one["metadata"].get("labels", {}) for one in all_of(f"{CORE}/namespaces")}
    given = all_of(f"{POLICIES}")
    chains, jumps = [], []
    for direction, side in (("egress", "saddr"), ("ingress", "daddr")):
        for ip, pod in pods.items():
            own = [one for one in given if one["metadata"]["namespace"] == pod["namespace"]
                   and direction.capitalize() in one["spec"].get("policyTypes", ["Ingress"])
                   and selects(one["spec"]["podSelector"], pod.get("labels", {}))]
            if own:
                name = f"{direction}-{ip.replace('.', '-')}"
                allowed = [line for policy in own for line in rules(policy, direction, pods, namespaces)]
                chains.append(f"chain {name} {{\n" + "\n".join([*allowed, "counter drop"]) + "\n}")
                jumps.append(f"ip {side} {ip} jump {name}")
    # Kubelet traffic originates on the machine itself, so it bypasses this hook.
    hook = "type filter hook forward priority 10; policy accept; ct state established,related accept"
    table = "\n".join(["table ip policies", "delete table ip policies", "table ip policies {", *chains, f"chain forward {{\n{hook}", *jumps, "}", "}"])
    for machine in machines():
        if applied.get(machine) != table:
            on(machine, "nft", "-f", "-", text=table + "\n")
            applied[machine] = table
