"""The rules and the dashboard for readings in the compose setup."""

import json
import re

import render
import yaml
from test_metrics import promtool

COMPOSE = render.HERE.parents[1] / "deploy/compose"


def test_rules_fire_for_a_peak_and_for_a_silent_meter(tmp_path):
    series = {
        'banyan_reading_max{container="hot/t", name="temperature"}': "81x90",
        'banyan_reading_max{container="fine/t", name="temperature"}': "80x90",
        'banyan_reading_max{container="fine/t", name="power"}': "500x90",
        'banyan_reading_timestamp_seconds{container="silent/t", name="power"}': "0x90",
        'banyan_reading_timestamp_seconds{container="fine/t", name="power"}': "0+60x90",
        'banyan_reading_timestamp_seconds{container="fine/t", name="battery"}': "0x90",
    }
    hot, silent = '{alertname="TemperatureHigh", container="hot/t"}', '{alertname="MeterSilent", container="silent/t"}'
    checks = [
        {"expr": "count by (alertname, container) (ALERTS)", "eval_time": time, "exp_samples": [{"labels": labels, "value": 1} for labels in firing]}
        for time, firing in (("59m", [hot]), ("62m", [hot, silent]))
    ]
    test = {"interval": "1m", "input_series": [{"series": name, "values": values} for name, values in series.items()], "promql_expr_test": checks}
    file = tmp_path / "tests.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(COMPOSE / "reading-alerts.yaml")], "tests": [test]}))
    promtool("test", "rules", file)


def test_dashboard_queries_are_valid(tmp_path):
    panels = json.loads((COMPOSE / "readings.json").read_text())["panels"]
    rules = [{"record": f"panel_{panel['id']}", "expr": re.sub(r"\$\w+", ".*", target["expr"])} for panel in panels for target in panel["targets"]]
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    assert "3 rules found" in promtool("check", "rules", file)
