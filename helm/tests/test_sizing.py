"""The values for a million meters install the cluster that the manual calculates."""

import re

from render import CHART, KUBE_VERSION, by_name, load_all, old_helm


def test_the_values_for_a_million_meters_agree_with_the_manual():
    manual = (CHART.parents[1] / "docs" / "capacity.md").read_text()
    results = dict(re.findall(r"^\| \*\*(.+?)\*\* \|.*\| \*\*(\d+)", manual, re.MULTILINE))
    files = [f"--values={CHART}/values-{name}.yaml" for name in ("production", "million-meters")]
    helm = old_helm("template", "banyan", str(CHART), "--kube-version", KUBE_VERSION, *files)
    assert helm.returncode == 0, helm.stderr
    objects = by_name(load_all(helm.stdout)).values()
    [nodes] = [one["spec"] for one in objects if one["kind"] == "StatefulSet"]
    resources = nodes["template"]["spec"]["containers"][0]["resources"]
    volume = nodes["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]
    assert nodes["replicas"] == int(results["nodes"])
    assert resources["requests"]["cpu"] == results["cores of a node"]
    assert resources["limits"]["memory"] == results["memory of a node"] + "Gi"
    assert volume["storage"] == results["volume of a node"] + "Gi"
    assert f"split_above_bytes = {256 << 30}\n" in helm.stdout
