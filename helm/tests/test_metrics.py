"""Alerts and dashboards use metrics that there are, docs/metrics.md has all of them, and each alert is tested and explained.

What the programs say needs them: `PROGRAMS=target/debug helm/check`, the path from the repository's root.
"""

import json
import re
import subprocess

import dashboards
import pytest
import render
import yaml
from programs import scraped

ALERTS = render.CHART / "files" / "alerts.yaml"
DOCS = render.CHART.parent.parent / "docs"
# Labels that a scrape adds, and that of a histogram's buckets.
ADDED = {"namespace", "instance", "job", "pod", "le"}


def rules():
    return [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]


def promtool(*arguments, **options):
    ended = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False, **options)
    assert ended.returncode == 0 and not ended.stderr.strip(), ended.stdout + ended.stderr
    return ended.stdout


def documented():
    """Type and labels of each metric, as docs/metrics.md has them."""
    rows = re.findall(r"^\| `(banyan_\w+)` \| (\w+) \|(.*?)\| \S", (DOCS / "metrics.md").read_text(), re.MULTILINE)
    assert len(rows) == len({name for name, _, _ in rows}) > 50
    return {name: (kind, set(re.findall(r"`(\w+)`", labels))) for name, kind, labels in rows}


def checked(expression):
    """What is wrong with the names in an expression."""
    known = documented()
    for name, selectors in re.findall(r"\b(banyan_\w+)(?:\{([^}]*)\})?", expression):
        base = re.sub(r"_(bucket|sum|count)$", "", name)
        kind, labels = known.get(name) or known.get(base) or (None, set())
        if not kind or (name != base and kind != "histogram"):
            yield f"there is no {name}"
        wanted = set(re.findall(r"(\w+)\s*(?:=|!)", re.sub(r'"[^"]*"', "", selectors)))
        yield from (f"{name} has no label {label}" for label in wanted - labels - ADDED)
    all_labels = set.union(ADDED, *(labels for name, (_, labels) in known.items() if name in expression or f"{name}_" in expression))
    for grouped in re.findall(r"\bby \(([^)]*)\)", expression):
        yield from (f"nothing has the label {label}" for label in set(re.split(r",\s*", grouped)) - all_labels)


def test_alerts_fire_when_they_should_and_only_then(tmp_path):
    promtool("check", "rules", ALERTS)
    # Nothing but text: `0x9` is no number here.
    cases = yaml.load((render.HERE / "alerts.yaml").read_text(), yaml.BaseLoader)
    assert sorted({name.split()[0] for name in cases}) == sorted(rule["alert"] for rule in rules())

    def series(case, which):
        for metric, values in case[which].items():
            name, _, more = metric.partition("{")
            labels = {"namespace": which, "instance": which} | dict(re.findall(r'(\w+)="([^"]*)"', more))
            selector = ", ".join(f'{key}="{value}"' for key, value in labels.items())
            yield {"series": f"{name}{{{selector}}}", "values": values}

    def expected(alert, case):
        """One alert, of one thing, and nothing else."""
        firing = {"labels": f'{{alertname="{alert}", namespace="bad"}}', "value": 1}
        expression = 'count by (alertname, namespace) (ALERTS{alertstate="firing"})'
        yield {"expr": expression, "eval_time": case["after"], "exp_samples": [firing]}
        if "names" in case:
            firing = {"labels": f'{{instance="{case["names"]}"}}', "value": 1}
            yield {"expr": 'count by (instance) (ALERTS{alertstate="firing"})', "eval_time": case["after"], "exp_samples": [firing]}

    tests = [
        {
            "interval": case.get("interval", "1m"),
            "input_series": [*series(case, "bad"), *series(case, "good")],
            "promql_expr_test": list(expected(name.split()[0], case)),
        }
        for name, case in cases.items()
    ]
    file = tmp_path / "tests.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(ALERTS)], "evaluation_interval": "15s", "tests": tests}))
    promtool("test", "rules", file)


def test_alerts_use_metrics_that_there_are():
    assert not [(rule["alert"], wrong) for rule in rules() for wrong in checked(rule["expr"])]


def test_each_alert_has_its_runbook():
    sections = re.findall(r"^## (\w+)\n(.*?)(?=^## |\Z)", (DOCS / "runbooks.md").read_text(), re.MULTILINE | re.DOTALL)
    assert [name for name, _ in sections] == [rule["alert"] for rule in rules()]
    assert all("**Look**" in text and "**Do**" in text for _, text in sections)
    assert all(rule["annotations"]["runbook"] == f"docs/runbooks.md#{rule['alert'].lower()}" for rule in rules())


def test_alerts_arrive_as_they_are():
    made = render.render({"metrics": {"rules": True}})["PrometheusRule/banyan-alerts"]
    assert made["spec"] == yaml.safe_load(ALERTS.read_text())
    # A link that leads nowhere is worse than none.
    assert "runbook_url" not in ALERTS.read_text()


@pytest.mark.parametrize("address, page", [
    ("https://docs.example.com/1/", "https://docs.example.com/1/runbooks.md"),
    ("https://docs.example.com", "https://docs.example.com/runbooks.md"),
    ("https://docs.example.com/runbooks.html", "https://docs.example.com/runbooks.html"),
])
def test_alerts_link_to_their_runbooks(address, page):
    made = render.render({"metrics": {"rules": True, "docsUrl": address}})["PrometheusRule/banyan-alerts"]
    rules = [rule for group in made["spec"]["groups"] for rule in group["rules"]]
    assert all(rule["annotations"]["runbook_url"] == f"{page}#{rule['alert'].lower()}" for rule in rules)


@pytest.mark.parametrize("name", dashboards.DASHBOARDS)
def test_dashboards(name, tmp_path):
    file = dashboards.FOLDER / f"{name}.json"
    assert file.read_text() == dashboards.text(name), "helm/check --bless writes them"
    made = render.render({"metrics": {"dashboards": True}})[f"ConfigMap/banyan-dashboard-{name}"]
    assert made["metadata"]["labels"]["grafana_dashboard"] == "1"
    dashboard = json.loads(made["data"][file.name])
    assert dashboard == json.loads(file.read_text())

    panels = dashboard["panels"]
    variables = {variable["name"] for variable in dashboard["templating"]["list"]}
    assert len({panel["id"] for panel in panels}) == len(panels)
    targets = [target for panel in panels for target in panel["targets"]]
    assert all(one["datasource"]["uid"] == "${datasource}" for one in [*panels, *targets]) and "datasource" in variables
    expressions = [target["expr"] for target in targets]
    assert set(re.findall(r"\$(\w+)", " ".join(expressions))) - {"__rate_interval"} <= variables
    assert not [(expression, wrong) for expression in expressions for wrong in checked(expression)]
    for target in targets:
        shown = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
        grouped = re.search(r"^(?:histogram_quantile\([\d.]+, )?\w+ by \(([^)]*)\)", target["expr"])
        assert not grouped or shown <= set(grouped[1].split(", ")), target

    # Prometheus reads them as rules.
    recorded = [{"record": f"panel:{at}", "expr": re.sub(r"\$\w+", "5m", expression)} for at, expression in enumerate(expressions)]
    rules = tmp_path / "rules.yaml"
    rules.write_text(yaml.safe_dump({"groups": [{"name": name, "rules": recorded}]}))
    promtool("check", "rules", rules)


def test_dashboards_are_those_that_are_made():
    assert {path.stem for path in dashboards.FOLDER.iterdir()} == set(dashboards.DASHBOARDS)


def test_the_documentation_has_what_programs_say(etc, tmp_path):
    """A node, an edge and a gateway, with all that can be switched on."""
    seen = {}
    for text in scraped(etc, tmp_path):
        promtool("check", "metrics", input=text)
        kinds = dict(re.findall(r"^# TYPE (\w+) (\w+)$", text, re.MULTILINE))
        for name, kind in kinds.items():
            samples = re.findall(rf"^{name}(?:_bucket|_sum|_count)?(?:{{(.*)}})? ", text, re.MULTILINE)
            labels = {label for sample in samples for label in re.findall(r'(\w+)="', sample)} - {"le"}
            before = seen.get(name, (kind, set()))[1]
            seen[name] = (kind, before | labels)
    assert seen == documented()
