"""Evaluates the shipped alert rules on scraped metrics."""

import json
import time

from harness import DEPLOY, directory, run

RULES = DEPLOY / "monitoring/alerts.yml"
MINUTES = 20
# The general alerts omit a condition while one of these reports it.
SPECIFIC_ALERTS = {
    "certificate_expired": "RoadsteadServerCertificateExpiring",
    "disk_full": "RoadsteadDiskAlmostFull",
    "node_unreachable": "RoadsteadNodeDown",
    "reload_failed": "RoadsteadReloadFailed",
}


def scrape(node):
    """Yields the series that the rules use, as constant input for promtool."""
    try:
        metrics = {"up": 1, **node.metrics()}
    except OSError:
        metrics = {"up": 0}
    rules = RULES.read_text()
    for series, value in metrics.items():
        name, _, labels = series.removesuffix("}").partition("{")
        if name.endswith("_expiry_seconds"):
            # The clock of promtool starts at zero.
            value -= time.time()
        if name in rules:
            target = f'job="roadstead",instance="{node.name}"'
            yield {"series": f"{name}{{{target},{labels}}}", "values": f"{value:f}+0x{MINUTES}"}


def require_firing(cluster, node, conditions):
    """Requires an alert for the node and one of the conditions, if all metrics stay as they are now."""
    selectors = [f'name="{it}",node="{node.id}"' for it in conditions]
    selectors += [f'alertname="{SPECIFIC_ALERTS[it]}",instance="{node.name}"' for it in conditions if it in SPECIFIC_ALERTS]
    firing = " or ".join(f'ALERTS{{alertstate="firing",{it}}}' for it in selectors)
    query = {"expr": f"group({firing})", "eval_time": f"{MINUTES}m", "exp_samples": [{"labels": "{}", "value": 1}]}
    inputs = [series for target in cluster.nodes for series in scrape(target)]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    file = directory() / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    run("promtool", "test", "rules", file, env={"TMPDIR": "/run"})
