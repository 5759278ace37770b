"""What an image holds, and that it is all that its program and the chart need."""

import re
import tarfile
import tomllib

import pytest
import yaml
from conftest import DEPLOY, DOCKERFILE, ROOT, TARGETS, VERSION, run
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator


@pytest.fixture(params=TARGETS)
def target(request):
    return request.param


@pytest.fixture
def files(images, target):
    with tarfile.open(images[target]) as archive:
        return {member.name.removeprefix("."): member for member in archive}


def read(images, target, path):
    with tarfile.open(images[target]) as archive:
        return archive.extractfile(f".{path}").read().decode()


def test_program_runs_with_nothing_else(images, target):
    name = TARGETS[target]
    said = run("docker", "run", "--rm", "--read-only", "--network=none", "--cap-drop=ALL", f"{name}:{VERSION}", "--version")
    assert said == f"{name} {VERSION}\n"


def test_only_the_data_folder_is_the_users(files):
    others = {path: member for path, member in files.items() if path != "/var/lib/banyan"}
    assert files["/var/lib/banyan"].uid == 65532
    assert not {path for path, member in others.items() if member.uid or member.gid or (member.mode & 0o6022 and not member.issym())}


def test_what_the_chart_takes_from_an_image_is_there(files, target):
    golden = (ROOT / "helm/tests/golden/defaults.yaml").read_text()
    pods = [thing["spec"]["template"]["spec"] for thing in yaml.safe_load_all(golden) if thing["kind"] in ("StatefulSet", "Deployment")]
    containers = {pod["containers"][0]["image"].split("/")[-1].split(":")[0]: pod["containers"][0] for pod in pods}
    assert containers[TARGETS[target]]["command"][0] in files
    assert "/etc/ssl/certs/ca-certificates.crt" in files and "/etc/ssl/certs/ca-certificates.crt" in golden
    assert f"USER {pods[0]['securityContext']['runAsUser']}:{pods[0]['securityContext']['runAsGroup']}\n" in DOCKERFILE


def test_bill_of_materials(images, target):
    name = TARGETS[target]
    bill = read(images, target, f"/usr/share/doc/{name}/{name}.cdx.json")
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(bill) is None
    listed = {component["name"] for component in yaml.safe_load(bill)["components"]}
    assert {"rustls", "openssl", "banyan-edge"} - {name} <= listed
    # A test's, a macro and a build script's.
    assert not listed & {"cluster-tests", "proptest", "serde_derive", "cc"}
    assert ("sled" in listed) == (target == "node")


def test_every_crate_has_its_licence(images, target):
    name = TARGETS[target]
    bill = yaml.safe_load(read(images, target, f"/usr/share/doc/{name}/{name}.cdx.json"))
    licenses = read(images, target, f"/usr/share/doc/{name}/{name}.licenses")
    crates = {f"{component['name']} {component['version']} (" for component in bill["components"]}
    assert not {crate for crate in crates if crate not in licenses}
    assert "modified extract of the OMA LwM2M registry" in licenses


def test_dockerfile_is_sound():
    """Its first stages, which are not run here. Debian's versions are not pinned: a rebuild is to have its corrections."""
    run("hadolint", "--ignore=DL3006", "--ignore=DL3008", "--ignore=SC2086", DEPLOY / "Dockerfile")


def test_versions_are_those_of_the_repository():
    toolchain = tomllib.loads((ROOT / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
    assert f"ARG RUST={toolchain}\n" in DOCKERFILE
    assert set(re.findall(r"ARG VERSION=(.*)", DOCKERFILE)) == {VERSION}
    assert set(re.findall(r"image: banyan(?:-edge)?:(.*)", (DEPLOY / "compose.yaml").read_text())) == {VERSION}
