"""The packaged chart is complete. `--package=DIRECTORY` keeps the archive, for a release."""

import shutil
import tarfile
from pathlib import Path

import helm_python
import released
import render

LICENSE = render.CHART.parents[1] / "LICENSE"


def test_the_packaged_chart_has_a_license_and_renders_like_its_source(tmp_path, pytestconfig):
    # A link to the license in the chart's directory would make every Helm command print a warning.
    source = shutil.copytree(render.CHART, tmp_path / "banyan")
    shutil.copy(LICENSE, source)
    archive = Path(helm_python.package(source, destination=pytestconfig.getoption("package") or tmp_path))
    assert archive.name == f"banyan-{released.version()}.tgz"
    with tarfile.open(archive) as files:
        assert files.extractfile("banyan/LICENSE").read() == LICENSE.read_bytes()
        assert {f"banyan/{file.name}" for file in render.CHART.glob("values*")} <= set(files.getnames())
    values = render.values_of("production")
    helm = render.old_helm("template", "banyan", str(archive), "--namespace", "scl", "--kube-version", render.KUBE_VERSION, values=values)
    assert helm.returncode == 0, helm.stderr
    assert render.by_name(render.load_all(helm.stdout)) == render.render(values)
