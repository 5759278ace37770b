"""Tests the metadata of the wheel, which `check` has installed."""

from importlib.metadata import distribution
from pathlib import Path

ROOT = Path(__file__).parents[4]


def test_the_wheel_has_the_license_and_the_version_of_the_server():
    wheel = distribution("banyan-client")
    assert wheel.read_text("licenses/LICENSE") == (ROOT / "LICENSE").read_text()
    assert f'[workspace.package]\nversion = "{wheel.version}"\n' in (ROOT / "Cargo.toml").read_text()
