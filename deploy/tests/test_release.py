"""Tests `deploy/release` in a copy of the repository. Stubs replace the commands that compile or package, which have their own tests."""

import fcntl
import os
import re
import subprocess
import tomllib
from fnmatch import fnmatch

import pytest
from conftest import ROOT, VERSION, run

NEXT = "99.0.0"
STUBBED = ["cluster-tests/tests/released/generate", "deploy/compile", "deploy/package", "docs/clients/python/check", "helm/check"]
# Logs its call, runs $HOOK if the call matches $WHEN, and writes the files of the command that it replaces.
STUB = rf"""#!/usr/bin/env bash
set -eu
call="${{0#"$STUBS/"}} $*"
echo "$call" >>"$STUBS/calls"
if [[ $call == ${{WHEN:-}} ]]; then eval "$HOOK"; fi
case "$call:${{BANYAN_GOLDEN:-}}" in
deploy/compile*) printf '#!/bin/sh\necho %s "$@" >>"$STUBS/calls"\n' "$BANYAN_COMMIT" | tee "$1/banyan" >"$1/banyan-edge"; chmod +x "$1"/* ;;
deploy/package*) tar -czf "$1/banyan-{VERSION}-$(dpkg --print-architecture).tar.gz" -C "$PROGRAMS" --transform 's,^,top/usr/bin/,' banyan ;;
docs/clients/python/check*) echo wheel >"$WHEELS/client.whl" ;;
helm/check*--package=*) echo chart >"${{call#*--package=}}/chart.tgz" ;;
*generate*) echo "// $2" >"cluster-tests/tests/released/$1.rs" ;;
cargo*banyan-proto:release) echo "{VERSION} digest" >>proto/golden/released.txt ;;
cargo*released_data*:release) touch cluster-tests/tests/it/released_data/{VERSION}.{{txt,tar.gz,backup.tgz}} ;;
esac
"""
# Files in which a release's number records history or belongs to a dependency, and files that `helm/check --bless` generates.
KEEP_THEIR_NUMBERS = [
    "*Cargo.lock",
    "*package-lock.json",
    "*requirements*.txt",
    "CHANGELOG.md",
    "cluster-tests/tests/released/*",
    "helm/banyan/files/since.yaml",
    "helm/tests/*",
    "proto/golden/released.txt",
    "proto/src/release.rs",
]


class Repository:
    """A clone whose slow commands are stubs."""

    def __init__(self, origin, directory):
        self.stubs = directory
        self.path = directory / "clone"
        self.out = directory / "out"
        run("git", "clone", "--quiet", "--shared", "--config=user.name=Ada", "--config=user.email=ada@example.com", origin, self.path)
        self.base = self.git("rev-parse", "HEAD")
        for tool in ("cargo", "npm"):
            write_executable(directory / tool, STUB)

    def git(self, *arguments):
        return run("git", *arguments, cwd=self.path).strip()

    def release(self, *options, **variables):
        """Returns the exit code, the output and the calls of the stubs."""
        (self.stubs / "calls").write_text("")
        environment = os.environ | {"PATH": f"{self.stubs}:{os.environ['PATH']}", "STUBS": str(self.stubs), "PROGRAMS": ""} | variables
        command = [self.path / "deploy/release", self.out, "--next", NEXT, *options]
        ended = subprocess.run(command, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        return ended.returncode, ended.stdout, (self.stubs / "calls").read_text()

    def assert_unchanged(self):
        assert (self.git("rev-parse", "HEAD"), self.git("status", "--porcelain"), self.git("tag")) == (self.base, "", "")
        assert not self.out.exists()

    def assert_released(self, revision="HEAD"):
        subjects = [f"Start {NEXT}", f"Record the compatibility files of {VERSION}", f"Release {VERSION}"]
        assert self.git("log", "--format=%s", f"{self.base}..{revision}").splitlines() == subjects
        assert self.git("rev-parse", f"v{VERSION}^{{commit}}") == self.git("rev-parse", f"{revision}~2")
        assert run("sha256sum", "--check", "SHA256SUMS", cwd=self.out).count(": OK") == len(list(self.out.iterdir())) - 1 == 3
        assert not self.out.with_suffix(".partial").exists() and len(self.git("worktree", "list").splitlines()) == 1


def write_executable(file, text):
    file.write_text(text)
    file.chmod(0o755)


@pytest.fixture(scope="module")
def origin(folder):
    """Commits the files of the working tree, so that uncommitted changes are tested too."""
    origin = folder / "origin"
    origin.mkdir()
    names = run("git", "ls-files", "--cached", "--others", "--exclude-standard", "-z", cwd=ROOT).split("\0")
    run("xargs", "-0", "cp", "--parents", "-t", origin, input="\0".join(name for name in names if (ROOT / name).is_file()), cwd=ROOT)
    for name in STUBBED:
        write_executable(origin / name, STUB)
    changelog = origin / "CHANGELOG.md"
    changelog.write_text(changelog.read_text().replace(f"({VERSION})\n", f"({VERSION})\n\n- A change.\n", 1))
    run("git", "init", "--quiet", "--initial-branch=main", cwd=origin)
    run("git", "add", "--all", cwd=origin)
    run("git", "-c", "user.name=Ada", "-c", "user.email=ada@example.com", "commit", "--quiet", "--message=Start", cwd=origin)
    return origin


@pytest.fixture
def repository(origin, tmp_path):
    return Repository(origin, tmp_path)


@pytest.fixture(scope="module")
def released(origin, tmp_path_factory):
    repository = Repository(origin, tmp_path_factory.mktemp("released"))
    code, output, repository.calls = repository.release()
    assert code == 0, output
    return repository


def test_a_release_builds_its_tagged_commit_and_records_it(released):
    released.assert_released()
    assert (released.git("status", "--porcelain"), released.git("branch")) == ("", "* main")
    commit = released.git("rev-parse", "--short", "HEAD~2")
    assert f"{commit} dev --demo" in released.calls and f"generate {VERSION} {commit}\n" in released.calls
    assert re.findall(r"^## .*", released.git("show", f"v{VERSION}:CHANGELOG.md"), re.MULTILINE)[0] == f"## {VERSION}"
    assert f"## Unreleased ({NEXT})\n\n## {VERSION}\n\n- A change." in (released.path / "CHANGELOG.md").read_text()
    assert (released.path / "cluster-tests/tests/released/main.rs").read_text().count(f'include!("{VERSION}.rs");') == 1
    assert released.git("rev-parse", f"HEAD:proto/golden/{NEXT}") == released.git("rev-parse", f"HEAD:proto/golden/{VERSION}")
    assert (released.path / "helm/banyan/Chart.yaml").read_text().count("- kind:") == 1


def carries_version(line):
    """Returns true unless the line only refers to the release, as in "before 1.2.0", `<1.2.0` or a table's cell."""
    number = rf"(?<![\d.]){re.escape(VERSION)}(?!\.?\d)"
    reference = rf"(?:\w(?<![Vv]ersion)(?<!Banyan),? |^\s*(?:[#/!]+ )?|\| |[<>]=?){number}"
    return bool(re.search(number, re.sub(reference, "", line)))


def test_references_to_a_release_differ_from_versions_to_update():
    for line in ("image: banyan:{}", 'version = "{}"', "helm install --version {}", "Installs Banyan {}.", "banyan_{}_amd64.deb"):
        assert carries_version(line.format(VERSION)), line
    for line in ("// Edges before {} ignore it.", 'semverCompare "<{}"', "| {} | `restore` |", "/// {} and later", "10.{}.1"):
        assert not carries_version(line.format(VERSION)), line


def test_no_file_keeps_the_released_version(released):
    matches = [line.split(":", 1) for line in released.git("grep", "-I", "--fixed-strings", VERSION).split("\n")]
    matches = [(name, line) for name, line in matches if name not in STUBBED]
    matches += [(name, line) for name in STUBBED for line in (ROOT / name).read_text().splitlines()]
    kept = [f"{name}: {line}" for name, line in matches if carries_version(line) and not any(fnmatch(name, glob) for glob in KEEP_THEIR_NUMBERS)]
    for name in released.git("ls-files", "*Cargo.lock").splitlines():
        crates = tomllib.loads((released.path / name).read_text())["package"]
        kept += [f"{name}: {crate['name']}" for crate in crates if "source" not in crate and crate["version"] == VERSION]
    assert not kept, "\n".join(["add these files to VERSIONED_FILES in deploy/release, or to KEEP_THEIR_NUMBERS:", *kept])


def test_only_versions_of_the_workspace_change_in_the_lock_file(released):
    before, after = (tomllib.loads(released.git("show", f"{commit}:Cargo.lock"))["package"] for commit in (released.base, "HEAD"))
    assert [crate for crate in before if "source" in crate] == [crate for crate in after if "source" in crate]


def test_a_second_run_releases_nothing(released):
    code, output, calls = released.release()
    assert (code, calls) == (1, "")
    for problem in (f"CHANGELOG.md lists no changes for {NEXT}", f"--next must be later than {NEXT}", f"{released.out} exists"):
        assert problem in output
    released.assert_released()


def test_all_unmet_preconditions_are_reported_before_any_work(repository, tmp_path):
    for name in ("banyan", "banyan-edge"):
        write_executable(tmp_path / name, f"#!/bin/sh\necho '{name} {VERSION} ({repository.base[:8]})'")
    assert repository.release("--check", PROGRAMS=str(tmp_path))[0] == 0
    repository.assert_unchanged()
    assert "invalid version" in repository.release("--next", "1.0")[1]

    write_executable(tmp_path / "banyan", f"#!/bin/sh\necho 'banyan {VERSION} (0123abc)'")
    (tmp_path / "banyan-edge").unlink()
    (tmp_path / "out.partial").mkdir()
    repository.git("checkout", "--quiet", "--detach")
    repository.git("tag", f"v{VERSION}")
    client = repository.path / "docs/clients/python/pyproject.toml"
    client.write_text(client.read_text().replace(VERSION, "0.0.1"))
    code, output, calls = repository.release(PROGRAMS=str(tmp_path))
    assert (code, calls) == (1, "")
    for problem in (
        "HEAD is detached",
        "uncommitted changes",
        f"{VERSION} is already released",
        f"pyproject.toml must have the version {VERSION}, but has 0.0.1",
        "out.partial exists, but is not an unfinished release",
        f'reports "banyan {VERSION} (0123abc)"',
        "banyan-edge not found",
    ):
        assert problem in output


def test_a_failed_release_changes_nothing_and_resumes_at_the_failed_step(repository):
    code, output, _ = repository.release(WHEN="helm/check --release*", HOOK="touch leftover; exit 3")
    assert code == 1 and "failed with exit code 3" in output
    repository.assert_unchanged()

    with open(repository.out.with_suffix(".partial") / "lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another release is running" in repository.release()[1]

    code, output, calls = repository.release()
    assert code == 0, output
    assert "deploy/compile" not in calls and "deploy/package" not in calls
    repository.assert_released()
    assert not (repository.path / "leftover").exists()
    assert (repository.path / "proto/golden/released.txt").read_text().count(f"\n{VERSION} ") == 1


def test_a_new_commit_repeats_all_steps_and_a_concurrent_one_is_kept(repository):
    code, output, _ = repository.release(WHEN="cargo*released_data*", HOOK="exit 0")
    assert code == 1 and "the test released_data did not write" in output
    repository.git("commit", "--allow-empty", "--message=Fix")
    repository.base = repository.git("rev-parse", "HEAD")

    code, output, calls = repository.release(WHEN="deploy/compile*", HOOK='git -C "$STUBS/clone" commit --allow-empty --message=Concurrent')
    assert code == 1 and "deploy/package" in calls
    repository.assert_released(re.search(r"on main, run git merge (\S+)", output)[1])
    assert repository.git("log", "-1", "--format=%s") == "Concurrent"
