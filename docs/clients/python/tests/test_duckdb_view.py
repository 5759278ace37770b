"""The DuckDB view over an export has the readings that a query returns."""

import csv
import io
import os
import subprocess
from pathlib import Path

import duckdb

BANYAN = Path(os.environ["PROGRAMS"]) / "banyan"
RECIPE = Path(__file__).parents[4] / "deploy/export/duckdb.sql"


def test_the_view_applies_corrections_and_deletions(scl_base, tmp_path, monkeypatch):
    def banyan(command, rows=None):
        environment = {"BANYAN_EDGE": scl_base.removesuffix("/m2m"), "HOME": str(tmp_path)}
        arguments = [BANYAN, *command.split()]
        return subprocess.run(arguments, input=rows or "", env=environment, capture_output=True, text=True, check=True).stdout

    def hours(*values):
        return "time,a,b\n" + "".join(f"2026-01-05T0{hour}:00:00Z,{a},{b}\n" for hour, a, b in values)

    lake = tmp_path / "lake"
    banyan("put duck/values", hours((1, 1, 10), (2, 2, 20), (3, 3, 30), (4, 4, 40)))
    banyan("put duck/other", hours((3, 7, 70)))
    banyan(f"export duck/# --to {lake}")
    banyan("put duck/values", hours((1, 1.5, 10)))
    banyan("rm --yes duck/values --since 2026-01-05T02:00:00Z --until 2026-01-05T03:00:00Z --name a")
    banyan("rm --yes duck/values --since 2026-01-05T03:00:00Z --until 2026-01-05T05:00:00Z")
    banyan("put duck/values", hours((4, 4.5, "")))
    banyan(f"export duck/# --to {lake}")

    monkeypatch.chdir(lake)
    database = duckdb.connect()
    database.execute(RECIPE.read_text())
    viewed = sorted(database.sql("SELECT container, name, number FROM readings").fetchall())

    queried = csv.DictReader(io.StringIO(banyan("get duck/# --since 2026-01-01 -o csv")))
    assert viewed == sorted((row["container"], row["name"], float(row["value"])) for row in queried)
    assert [number for container, _, number in viewed if container == "duck/values"] == [1.5, 4.5, 10, 20]
