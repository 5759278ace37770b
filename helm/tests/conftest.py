"""What all checks of the chart share: the options, and the bytes of kubernetes-validate's schemas, read once."""

import os
import subprocess
from functools import cache

import dashboards
import kubernetes_validate.utils
import pytest
import reference
import released
import render

kubernetes_validate.utils.schema_contents = cache(kubernetes_validate.utils.schema_contents)


def pytest_addoption(parser):
    parser.addoption("--bless", action="store_true", help="rewrite the README's table, values.schema.json, the dashboards and the golden renders")
    parser.addoption("--release", action="store_true", help="keep today's renders as those of the chart's version, once it is released")
    parser.addoption("--package", metavar="DIRECTORY", help="write the packaged chart to this absolute path")
    parser.addoption("--unhurried", action="store_true", help="run the pods with the chart's own periods")


def pytest_configure(config):
    if config.getoption("bless"):
        dashboards.write()
        (reference.CHART / "values.schema.json").write_text(reference.schema_text())
        (reference.CHART / "README.md").write_text(reference.readme_text())
        released.SINCE.write_text(released.since_text())
    if config.getoption("release"):
        released.keep()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Fails a skipped test in CI, which provides every prerequisite of these tests."""
    report = yield
    if report.skipped and "BANYAN_ALLOWED_SKIPS" in os.environ:
        report.outcome = "failed"
        report.longrepr = f"CI must not skip this test. {report.longrepr[2]}"
    return report


@pytest.fixture(params=render.SETS)
def name(request):
    """Each set of values."""
    return request.param


@pytest.fixture
def objects(name):
    return render.render(render.values_of(name))


@pytest.fixture(scope="session")
def etc(tmp_path_factory):
    """What a pod has below /etc/banyan, all made with one certificate."""
    folder = tmp_path_factory.mktemp("etc")
    names = ["-subj", "/CN=test", "-addext", "subjectAltName=DNS:banyan-node,DNS:banyan-edge"]
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "tls.key", "-out", "tls.crt"]
    subprocess.run(["openssl", "req", "-x509", *key, *names], cwd=folder, check=True, capture_output=True)
    certificate = (folder / "tls.crt").read_bytes()
    for volume in ("tls", "https", "clients", "mid", "roots"):
        (folder / volume).mkdir()
        (folder / volume / "tls.key").write_bytes((folder / "tls.key").read_bytes())
        for name in ("tls.crt", "ca.crt", "ca-certificates.crt"):
            (folder / volume / name).write_bytes(certificate)
    revoked(folder)
    (folder / "console").mkdir()
    (folder / "console" / "people.toml").write_text('[[people]]\nname = "ada"\npassword = "a long way home"\n')
    (folder / "credentials").mkdir()
    login = '[[credentials]]\nuser = "box"\npassword = "a long way home"\nentity = "/m2m/scls/box"\n'
    (folder / "credentials" / "credentials.toml").write_text(login)
    (folder / "kek").mkdir()
    for name in ("kek", "kek-2025"):
        (folder / "kek" / name).write_text("00" * 32)
    return folder


def revoked(folder):
    """An empty revocation list of that certificate, where lists are."""
    (folder / "index").touch()
    (folder / "number").write_text("01")
    settings = ["[ca]", "default_ca=a", "[a]", "database=index", "crlnumber=number", "default_md=sha256", "default_crl_days=9"]
    (folder / "ca.cnf").write_text("\n".join(settings) + "\n")
    command = ["openssl", "ca", "-config", "ca.cnf", "-gencrl", "-keyfile", "tls.key", "-cert", "tls.crt"]
    made = subprocess.run(command, cwd=folder, check=True, capture_output=True)
    for volume in ("clients", "mid"):
        (folder / volume / "ca.crl").write_bytes(made.stdout)
