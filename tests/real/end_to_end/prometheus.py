"""A real Prometheus that scrapes local nodes and evaluates the rules in etc/prometheus."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Collection, Iterable
from datetime import datetime
from typing import Any
from urllib.error import URLError
from urllib.parse import quote
from urllib.request import urlopen

from tests.real.end_to_end.cluster import LOOPBACK, Cluster
from tests.support.checkout import ROOT
from tests.support.ports import free_ports
from tests.support.waiting import SELDOM

PROGRAM = "prometheus"
RULES = ROOT / "etc" / "prometheus" / "flip.rules.yml"
INTERVAL = "500ms"  # between scrapes and rule evaluations; usually 15 s or more
TIMEOUT = 60.0  # seconds for a response, even on a busy machine


class Prometheus:
    """Scrapes the nodes at `ports`, and ends with their cluster."""

    def __init__(
        self, cluster: Cluster, ports: Collection[int], pending: str | None, **job: Any
    ) -> None:
        """:param pending: overrides the `for` duration of every rule, unless it is None.
        :param job: further settings of the scrape job.
        """
        rules = RULES.read_text()
        if pending is not None:
            rules = re.sub(r"(?m)^( *for:) .*", rf"\1 {pending}", rules)
        (cluster.root / "flip.rules.yml").write_text(rules)
        targets = [f"{LOOPBACK}:{port}" for port in ports]
        settings = {
            "global": {"scrape_interval": INTERVAL, "evaluation_interval": INTERVAL},
            "rule_files": ["flip.rules.yml"],
            "scrape_configs": [
                {"job_name": "flip", "static_configs": [{"targets": targets}], **job}
            ],
        }
        # All JSON is YAML.
        (cluster.root / "prometheus.yml").write_text(json.dumps(settings))
        [port] = free_ports(LOOPBACK, 1)
        self._url = f"http://{LOOPBACK}:{port}/api/v1"
        self._cluster = cluster
        self._nodes = len(targets)
        args = [PROGRAM, "--config.file=prometheus.yml", "--storage.tsdb.path=figures"]
        args.append(f"--web.listen-address={LOOPBACK}:{port}")
        cluster.spawn(args, cluster.root / "prometheus.log")

    def await_start(self) -> None:
        """Wait until all nodes are scrape targets."""
        self._cluster.wait(
            lambda: len(self._scrape_times()) == self._nodes,
            20,
            "Prometheus scrapes all nodes",
            SELDOM,
        )

    def firing(self) -> set[str]:
        """Return the names of the firing alerts."""
        return {one["name"] for one in self._group()["rules"] if one["state"] == "firing"}

    def pending_or_firing(self) -> set[str]:
        """Return the alerts that fire now, or will if nothing changes."""
        self._await_later(self._scrape_times, "all nodes are scraped again")
        self._await_later(lambda: [self._group()["lastEvaluation"]], "the rules are evaluated")
        return {one["name"] for one in self._group()["rules"] if one["state"] != "inactive"}

    def fired(self) -> set[str]:
        """Return all alerts that have ever fired."""
        found = self.query('count_over_time(ALERTS{alertstate="firing"}[1h])')
        return {series["metric"]["alertname"] for series in found}

    def query(self, expression: str) -> list[Any]:
        """Evaluate a PromQL expression."""
        return self._get(f"query?query={quote(expression)}")["result"]

    def _get(self, path: str) -> Any:
        with urlopen(f"{self._url}/{path}", timeout=TIMEOUT) as answer:
            return json.load(answer)["data"]

    def _scrape_times(self) -> list[str]:
        """Return the time of each node's last scrape."""
        try:
            return [target["lastScrape"] for target in self._get("targets")["activeTargets"]]
        except URLError:
            return []  # Prometheus has not started yet

    def _group(self) -> dict[str, Any]:
        """Return the rule group, with the results of its last evaluation."""
        [group] = self._get("rules")["groups"]
        found: dict[str, Any] = group
        return found

    def _await_later(self, times: Callable[[], Iterable[str]], what: str) -> None:
        """Wait until all these timestamps are later than now."""
        now = time.time()
        self._cluster.wait(
            lambda: all(datetime.fromisoformat(at).timestamp() > now for at in times()), 20, what
        )
