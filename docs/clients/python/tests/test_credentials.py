"""Tests credentials against an edge that requires authentication."""

import socket
import subprocess

import pytest
from conftest import PATIENCE_S, PROGRAMS, Program

from banyan_client import Application, BanyanError

# Issued for the application `meter`, and for the edge.
NAMES = {"meter": "URI:urn:banyan:app:meter", "edge": "IP:127.0.0.1"}
CONFIG = """
listen = "127.0.0.1:{plain}"
listen_tls = "127.0.0.1:{tls}"
nodes = ["127.0.0.1:{node}"]
plaintext = true
plaintext_credentials = true

[tls]
certificate = "edge.pem"
key = "edge.key"
client_ca = "ca.pem"

[[credentials]]
token = "opensesame"
entity = "/m2m/applications/meter"

[[credentials]]
user = "mètre"
password = "clé:1"
entity = "/m2m/applications/meter"
"""


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def openssl(folder, command):
    subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)


@pytest.fixture(scope="module")
def edge(tmp_path_factory):
    """A node, an edge, and the files of a CA. Yields their directory and the edge's two ports."""
    folder = tmp_path_factory.mktemp("edge")
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    openssl(folder, f"req -x509 {new_key} -subj /CN=ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem")
    for name, alternative in NAMES.items():
        (folder / "extensions").write_text(f"subjectAltName={alternative}\n")
        openssl(folder, f"req -new {new_key} -subj /CN={name} -keyout {name}.key -out {name}.csr")
        openssl(folder, f"x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile extensions -out {name}.pem")
    node, admin, plain, tls = free_ports(4)
    (folder / "node.toml").write_text(
        f'data = "data"\nlisten = "127.0.0.1:{node}"\nadmin = "127.0.0.1:{admin}"\nfounders = ["127.0.0.1:{node}"]\nplaintext = true\n'
    )
    (folder / "edge.toml").write_text(CONFIG.format(node=node, plain=plain, tls=tls))
    with (
        Program(PROGRAMS / "banyan", "node", "--config", "node.toml", cwd=folder),
        Program(PROGRAMS / "banyan-edge", "--config", "edge.toml", cwd=folder),
    ):
        yield folder, f"http://127.0.0.1:{plain}/m2m", f"https://127.0.0.1:{tls}/m2m"


def test_each_credential_is_accepted(edge):
    folder, plain, tls = edge
    certificate = (str(folder / "meter.pem"), str(folder / "meter.key"))
    for scl_base, credential in [
        (plain, {"token": "opensesame"}),
        (plain, {"basic": ("mètre", "clé:1")}),
        (tls, {"certificate": certificate, "ca": str(folder / "ca.pem")}),
    ]:
        with Application(scl_base, "meter", retry_for=PATIENCE_S, **credential) as meter:
            meter.register()
            meter.create_container("power").push(230)
            assert meter.container("power").latest().value == 230
            meter.deregister()


@pytest.mark.parametrize("credential", [{}, {"token": "guess"}, {"basic": ("mètre", "guess")}], ids=str)
def test_a_missing_or_wrong_credential_is_rejected(edge, credential):
    _, plain, _ = edge
    with Application(plain, "meter", retry_for=PATIENCE_S, **credential) as meter, pytest.raises(BanyanError) as error:
        meter.register()
    assert error.value.status in (401, 402)


def test_an_untrusted_server_is_rejected_immediately(edge):
    _, _, tls = edge
    with Application(tls, "meter") as meter, pytest.raises(BanyanError, match="CERTIFICATE_VERIFY_FAILED"):
        meter.register()
