"""With --help, scripts print their usage and have no side effects."""

import subprocess

import pytest
from conftest import DEPLOY, ROOT, run

SCRIPTS = [
    ".ci/fix",
    ".ci/rust-tests",
    ".ci/suites",
    ".ci/lint",
    ".ci/run",
    ".ci/verify",
    "cluster-tests/tests/cwmp_client/check",
    "deploy/arrange",
    "deploy/assemble",
    "deploy/check",
    "deploy/compile",
    "deploy/inventory",
    "deploy/package",
    "deploy/release",
    "docs/build",
    "docs/clients/generated/check",
    "docs/clients/python/check",
    "docs/try",
    "helm/check",
    "node/crates/console/build-page",
    "node/crates/console/check",
]


@pytest.mark.parametrize("script", SCRIPTS)
@pytest.mark.parametrize("option", ["-h", "--help"])
def test_help_touches_nothing(script, option, tmp_path):
    seen = run(ROOT / script, option, cwd=tmp_path)
    assert seen.strip() and "set -euo" not in seen and not seen.startswith("#"), seen
    assert not list(tmp_path.iterdir())


def test_packaging_requires_a_directory_and_binaries(tmp_path):
    for arguments, programs, expected in (
        ([], "", "missing output directory"),
        (["--all"], "", "missing output directory"),
        (["out"], "none", "banyan not found in none"),
    ):
        ended = subprocess.run(
            [DEPLOY / "package", *arguments], cwd=tmp_path, env={"PATH": "/usr/bin:/bin", "PROGRAMS": programs}, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 1 and expected in ended.stderr, ended.stderr
    assert not list(tmp_path.iterdir())
