"""The nodes' metrics, and the alerts that the shipped Prometheus rules raise for them."""

import json
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

RULES = Path(__file__).resolve().parents[4] / "deploy/prometheus/rules.yml"
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
LABEL = re.compile(r'(\w+)="([^"]*)"')
# The rules compare with up to an hour ago.
BEFORE_MINUTES = 60
# Longer than most `for` clauses, and shorter than the 30 minutes for which a change raises an alert.
AFTER_MINUTES = 19


class Series(NamedTuple):
    name: str
    labels: str
    node: int


class Metrics:
    """One scrape of every node."""

    def __init__(self, pages: Mapping[int, str]):
        self.samples = {
            Series(name, labels, node): float(value)
            for node, page in pages.items()
            for name, labels, value in SAMPLE.findall(page)
        }

    def values(self, name: str, **labels: str) -> list[float]:
        return [
            value
            for series, value in self.samples.items()
            if series.name == name
            and labels.items() <= dict(LABEL.findall(series.labels)).items()
        ]

    def total(self, name: str, **labels: str) -> float | None:
        """Returns None if no node reports the series, because unknown is not zero."""
        values = self.values(name, **labels)
        return sum(values) if values else None


def firing_alerts(
    promtool: Path, folder: Path, before: Metrics, after: Metrics
) -> list[dict[str, str]]:
    """Returns the labels of the alerts that fire if `before` changes to `after`, which then persists.

    promtool evaluates the rules in simulated time, so no `for` clause has to be waited for.
    A node's `instance` label is its ID.
    """
    used = set(re.findall(r"\w+", RULES.read_text()))
    # A metric that an upgrade has added starts from 0.
    known = {it.name for it in before.samples}
    earlier = before.samples | {it: 0.0 for it in after.samples if it.name not in known}

    def held(samples: Mapping[Series, float], series: Series, minutes: int) -> str:
        return " ".join(
            [f"{samples[series]:f}" if series in samples else "stale"] * minutes
        )

    inputs = [
        {
            "series": f'{it.name}{{job="highwater",instance="{it.node}",{it.labels}}}',
            "values": f"{held(earlier, it, BEFORE_MINUTES)} {held(after.samples, it, AFTER_MINUTES)}",
        }
        for it in before.samples | after.samples
        if it.name in used
    ]
    # promtool has no query command for such input, but prints the samples that a test did not expect.
    query = {
        "expr": 'ALERTS{alertstate="firing"}',
        "eval_time": f"{BEFORE_MINUTES + AFTER_MINUTES - 1}m",
    }
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    file = folder / "alerts.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    result = subprocess.run(
        [promtool, "test", "rules", file], capture_output=True, text=True, check=False
    )
    output = result.stdout + result.stderr
    alerts = [
        dict(LABEL.findall(it))
        for it in re.findall(r"\{[^{}]*alertname=[^{}]*\}", output)
    ]
    if result.returncode != 0 and not alerts:
        raise RuntimeError(f"promtool cannot evaluate {file}: {output}")
    return alerts
