"""The services of a bare machine, started by a systemd of their own as docs/operations.md says."""

import re
import subprocess

import pytest
from conftest import DEPLOY, ROOT, run

UNITS = DEPLOY / "etc/systemd/system"

# Runs the script once the system is up, and ends the system as the script ended.
CHECK = """
[Unit]
Wants=dbus.socket
After=dbus.socket
[Service]
Type=oneshot
ExecStart=/bin/bash -eux {folder}/script
StandardOutput=file:{folder}/log
StandardError=inherit
ExecStopPost=/bin/systemctl exit ${{EXIT_STATUS}}
"""

# A cluster of one node, for there is one machine.
SAMPLES = """
cd /etc/banyan
{certificates}
sed -i 's/^initial_members = .*/initial_members = ["node-0.example.net:7000"]/' node.toml
echo 127.0.0.1 node-0.example.net >/etc/hosts
{start}
systemctl start banyan-edge
export BANYAN_CA=cluster-ca.pem BANYAN_CERTIFICATE=node.pem BANYAN_KEY=node.key
"""

# `banyan ctl` finds its options in the home of the user.
ONE_MACHINE = """
export HOME=/run
{start}
cd /etc/banyan
"""

# The service exports a value that was stored before it started.
EXPORT = """
banyan put meter/power 21
sed -i 's/--every 1h/--every 1s/' export.env
{start}
for wait in {{1..100}}; do
    find /var/lib/banyan-export/lake -name '*.parquet' | grep . && break
    sleep 0.2
done
find /var/lib/banyan-export/lake -name '*.parquet' | grep .
systemctl stop banyan-export
test "$(systemctl show --property Result --value banyan-export)" = success
"""

SCRIPT = """
cd {root}
{install}
{start}
for wait in {{1..100}}; do
    banyan node --config node.toml --ready && banyan-edge --config edge.toml --ready && break
    sleep 0.2
done
banyan ctl check --edge https://127.0.0.1:8443
{use}
for service in banyan-node banyan-edge; do
    # The filter of system calls is in force.
    grep -q '^Seccomp:.2$' "/proc/$(systemctl show --property MainPID --value $service)/status"
    systemctl stop $service
    test "$(systemctl show --property Result --value $service)" = success
done
"""


def commands(page, section):
    """The commands in a section of an operator's page."""
    text = (ROOT / "docs" / page).read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", text, re.DOTALL)


def test_services_start_as_documented(programs):
    _, start = commands("operations.md", "On bare machines")
    certificates = commands("access.md", "TLS")[0].replace(" certs certs ", " certs . ")
    start_services(programs, SAMPLES.format(certificates=certificates, start=start))


def test_one_machine_starts_as_documented(programs):
    [start] = [block for block in commands("operations.md", "One machine") if "systemctl" in block]
    [export] = commands("export.md", "Run it as a service")
    start_services(programs, ONE_MACHINE.format(start=start), EXPORT.format(start=export))


def start_services(programs, start, use=""):
    """Installs the programs, starts a node and an edge by these commands, uses them and stops them."""
    install, _ = commands("operations.md", "On bare machines")
    install = install.replace("target/dist", str(programs))
    (programs / "script").write_text(SCRIPT.format(root=ROOT, install=install, start=start, use=use))
    (programs / "check.service").write_text(CHECK.format(folder=programs))
    system = [
        *["systemd-nspawn", "--quiet", "--keep-unit", "--register=no", "--private-network", "--console=pipe"],
        # The machine's own programs and settings. What is written is gone with it.
        *["--directory=/", "--volatile=yes", "--overlay=/etc::/etc", "--overlay=+/usr/local/bin::/usr/local/bin"],
        *[f"--bind-ro={ROOT}", f"--bind={programs}", f"--bind-ro={programs}/check.service:/run/systemd/system/check.service"],
        *["/usr/lib/systemd/systemd", "--unit=check.service"],
    ]
    try:
        run("unshare", "--mount", "sh", "-c", 'mount -t tmpfs run /run && exec "$@"', "sh", *system, stdin=subprocess.DEVNULL, timeout=120)
    except AssertionError:
        pytest.fail((programs / "log").read_text())


@pytest.mark.parametrize("unit", sorted(UNITS.glob("*.service")), ids=lambda unit: unit.stem)
def test_services_may_do_little(unit):
    said = run("systemd-analyze", "security", "--offline=yes", "--threshold=15", unit)
    assert "Overall exposure level" in said
