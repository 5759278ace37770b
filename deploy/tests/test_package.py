"""Tests the output of `deploy/package`, installed on a minimal Debian system."""

import json
import os
import re
import subprocess
import tarfile
import time
from pathlib import Path

import pytest
from conftest import DEPLOY, PROGRAMS, ROOT, VERSION, run


@pytest.fixture(scope="module")
def package(folder):
    made = folder / "package"
    run(DEPLOY / "package", made, env={**os.environ, "PROGRAMS": str(PROGRAMS)})
    return made


@pytest.fixture(scope="module")
def system(folder):
    root = folder / "system"
    root.mkdir()
    run("tar", "--extract", "--file", DEPLOY / ".tools/system.tar", "--directory", root)
    run("mount", "--bind", "/proc", root / "proc")
    yield root
    run("umount", root / "proc")


def test_checksums_cover_all_files(package):
    listed = {line.split()[1] for line in (package / "SHA256SUMS").read_text().splitlines()}
    assert listed == {file.name for file in package.iterdir()} - {"SHA256SUMS"}
    run("sha256sum", "--check", "SHA256SUMS", cwd=package)


def test_images_start_their_binary_and_name_their_commit(package):
    for program in ("banyan", "banyan-edge"):
        (archive,) = package.glob(f"{program}-{VERSION}-*.oci.tar")
        with tarfile.open(archive) as image:

            def blob(digest, image=image):
                return json.load(image.extractfile(f"./blobs/{digest.replace(':', '/')}"))

            (manifest,) = json.load(image.extractfile("./index.json"))["manifests"]
            config = blob(blob(manifest["digest"])["config"]["digest"])["config"]
        assert (config["Entrypoint"], config["User"]) == ([f"/usr/bin/{program}"], "65532:65532")
        assert config["Labels"]["org.opencontainers.image.revision"].removesuffix("-dirty") == run("git", "rev-parse", "HEAD", cwd=ROOT).strip()


@pytest.fixture(scope="module")
def inside(package, system):
    """Installs the package, and returns the command prefix that runs a command in that system."""
    (deb,) = package.glob("*.deb")
    run("cp", deb, system / "banyan.deb")
    run("ip", "link", "set", "lo", "up")
    run("chroot", system, "dpkg", "--install", "/banyan.deb")
    return ["chroot", system]


def test_manual_and_settings_are_installed(inside):
    assert run(*inside, "stat", "--format=%U:%G %a", "/etc/banyan/edge.toml") == "root:banyan-edge 640\n"
    assert "Administer a cluster" in run(*inside, "zcat", "/usr/share/man/man1/banyan-ctl.1.gz")
    pages = [page for page in run(*inside, "ls", "/usr/share/man/man1").split() if page.startswith("banyan")]
    assert pages and not [page for page in pages if "help" in page]
    # `--help` refers to this page.
    run(*inside, "test", "-s", "/usr/share/doc/banyan/docs/configuration.md")


def test_recipes_alerts_and_dashboards_are_installed(inside):
    for file in ("export/postgresql.sql", "alerts.yaml", "dashboards/cluster.json"):
        run(*inside, "test", "-s", f"/usr/share/banyan/{file}")
    run(*inside, "test", "-x", "/usr/share/banyan/export/victoriametrics")
    assert run(*inside, "stat", "--format=%U:%G %a", "/etc/banyan/export.env") == "root:banyan-export 640\n"


def test_a_new_system_runs_the_demo(inside):
    dev = subprocess.Popen([*inside, "banyan", "dev"], stdout=subprocess.PIPE, text=True)
    try:
        assert any("Banyan is ready" in line for line in dev.stdout)
        assert "every response was as expected" in run(*inside, "banyan", "demo")
    finally:
        dev.terminate()
        dev.wait(30)


def test_a_new_system_runs_the_demo_command_of_the_readme(inside):
    (arguments,) = re.findall(r"`cargo run -- ([^`]*--demo[^`]*)`", (ROOT / "README.md").read_text())
    assert "every response was as expected" in run(*inside, "banyan", *arguments.split())


def test_a_new_system_runs_three_nodes_and_an_edge(inside):
    # The sample settings put each node on a separate host, so override the addresses.
    nodes = [f"127.0.0.1:700{number}" for number in range(3)]
    run(*inside, "banyan", "certs", "/etc/banyan")
    settings = {
        "BANYAN_NODE_FOUNDERS": json.dumps(nodes),
        "BANYAN_NODE_AUTHORITIES": "[]",
        "BANYAN_EDGE_EGRESS__REACH": "any",
        "BANYAN_EDGE_PUBLIC_URI": "http://127.0.0.1:8080",
    }
    environment = {**os.environ, **settings}
    node = ["banyan", "node", "--config=/etc/banyan/node.toml"]
    edge = ["banyan-edge", "--config=/etc/banyan/edge.toml", "--open", "--listen=127.0.0.1:8080"]
    programs = [
        [*node, f"--data=/var/lib/banyan/{number}", f"--listen={at}", f"--advertise={at}", f"--admin=127.0.0.1:910{number}"]
        for number, at in enumerate(nodes)
    ]
    programs.append([*edge, *(f"--node={at}" for at in nodes)])
    running = [subprocess.Popen([*inside, *program], env=environment, stderr=subprocess.DEVNULL) for program in programs]
    try:
        files = [f"--{option}=/etc/banyan/{file}" for option, file in (("ca", "cluster-ca.pem"), ("certificate", "node.pem"), ("key", "node.key"))]
        run(*inside, "banyan", "ctl", "status", "--connect-seconds=30", *files)
        for _ in range(100):
            if subprocess.run([*inside, *edge, "--ready"], env=environment, capture_output=True, check=False).returncode == 0:
                break
            time.sleep(0.2)
        assert "every response was as expected" in run(*inside, "banyan", "demo")
        assert "3 of 3" in run(*inside, "banyan", "ctl", "edges", *files)
        # A binary without a PT_GNU_STACK header gets executable stacks.
        assert not any(" rwxp " in Path(f"/proc/{program.pid}/maps").read_text() for program in running)
    finally:
        for program in running:
            program.terminate()
        assert [program.wait(60) for program in running] == [0, 0, 0, 0]


def test_removing_the_package_keeps_the_settings(inside, system):
    run(*inside, "dpkg", "--remove", "banyan")
    assert not (system / "usr/bin/banyan").exists() and (system / "etc/banyan/node.toml").exists()
