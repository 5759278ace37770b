"""The suites of suites.toml, the records of their passes, and the choice of the suites that are due."""

import hashlib
import subprocess
import tomllib
from collections.abc import Iterable
from dataclasses import astuple, dataclass, field
from pathlib import Path

TIERS = ("readme", "gate", "extended")
RECORD = ".ci/passed.tsv"
# What the binaries under test and the harness are built from.
PRODUCT = ["Cargo.toml", "Cargo.lock", ".cargo", "rust-toolchain.toml", "node", "proto", "cluster-tests/Cargo.toml", "cluster-tests/src"]


@dataclass
class Suite:
    """A table of suites.toml, which describes the fields."""

    name: str
    tier: str
    run: str
    inputs: list[str] = field(default_factory=list)
    uses: list[str] = field(default_factory=list)
    parallel: bool = False

    def input_digest(self) -> str:
        """Returns a digest that changes when an extended suite becomes due."""
        search = ["git", "grep", "--untracked", "-lF", f'#[ignore = "extended: {self.name}"]', "--", "*.rs"]
        marked = subprocess.run(search, stdout=subprocess.PIPE, text=True, check=False).stdout.splitlines()
        return digest(self.run, self.inputs + marked)

    def full_digest(self) -> str:
        """Returns a digest of everything that the result depends on."""
        return digest(self.run, PRODUCT + self.inputs + self.uses if self.tier == "extended" else ["."])


@dataclass
class Pass:
    """The latest pass of a suite. `time` is in UTC and sorts as text."""

    digest: str
    time: str
    seconds: int


def read_suites() -> tuple[list[Suite], dict[str, int]]:
    """Returns the suites, and the budget of each tier in seconds."""
    settings = tomllib.loads(Path(".ci/suites.toml").read_text())
    budgets: dict[str, int] = settings.pop("budget_seconds")
    if unknown := settings.keys() - set(TIERS):
        raise SystemExit(f".ci/suites.toml: unknown tier {min(unknown)}; expected {', '.join(TIERS)}")
    return [Suite(name, tier, **fields) for tier in TIERS for name, fields in settings[tier].items()], budgets


def digest(command: str, paths: list[str]) -> str:
    """Hashes a command and the files below some paths. Fails if a path has none, so that a move cannot turn a suite off."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--error-unmatch", "--", *paths]
    total = hashlib.sha256(command.encode())
    for name in sorted(set(subprocess.check_output(listing, text=True).split("\0")) - {RECORD}):
        if Path(name).is_file():
            total.update(name.encode() + hashlib.sha256(Path(name).read_bytes()).digest())
    return total.hexdigest()[:16]


def read_passes(file: Path) -> dict[str, Pass]:
    rows = (line.split("\t") for line in (file.read_text().splitlines()[1:] if file.exists() else []))
    return {name: Pass(inputs, time, int(seconds)) for name, inputs, time, seconds in rows}


def write_passes(file: Path, passes: dict[str, Pass]) -> None:
    rows = [("suite", "digest", "time", "seconds"), *((name, *astuple(passes[name])) for name in sorted(passes))]
    file.parent.mkdir(parents=True, exist_ok=True)
    partial = file.with_suffix(".new")
    partial.write_text("".join("\t".join(map(str, row)) + "\n" for row in rows))
    partial.replace(file)


def due(suites: Iterable[Suite], records: list[dict[str, Pass]], budget: int) -> list[Suite]:
    """Returns the suites whose inputs have changed, and as many of those that have waited longest as fit into the budget."""
    chosen: list[Suite] = []
    unchanged: list[tuple[Pass, Suite]] = []
    for suite in suites:
        passes = sorted((record[suite.name] for record in records if suite.name in record), key=lambda one: one.time)
        if suite.input_digest() in (one.digest for one in passes):
            unchanged.append((passes[-1], suite))
        else:
            chosen.append(suite)
            budget -= passes[-1].seconds if passes else 0
    for latest, suite in sorted(unchanged, key=lambda pair: pair[0].time):
        # A suite that is longer than the whole budget gets a run in which no other is due.
        if latest.seconds <= budget or not chosen:
            chosen.append(suite)
            budget -= latest.seconds
    return chosen
