"""A real Prometheus for tests: it asks nodes on this host, and judges them by etc/prometheus."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Collection, Iterable
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.parse import quote
from urllib.request import urlopen

from tests.end_to_end.processes import LOOPBACK, Cluster
from tests.ports import free_ports

PROGRAM = "prometheus"
RULES = Path(__file__).parent.parent.parent / "etc" / "prometheus" / "flip.rules.yml"
INTERVAL = "500ms"  # between two looks at the nodes, and at the rules; usually 15 s or more
PATIENCE = 60.0  # seconds for an answer; also on a busy machine


class Prometheus:
    """Watches nodes that can be read at `ports`; it ends with their cluster."""

    def __init__(
        self, cluster: Cluster, ports: Collection[int], lasting: str | None, **job: Any
    ) -> None:
        """
        :param lasting: for how long something has to be so before there is an alert; None: for as
            long as each rule says.
        :param job: further settings of the scrape job.
        """
        rules = RULES.read_text()
        if lasting is not None:
            rules = re.sub(r"(?m)^( *for:) .*", rf"\1 {lasting}", rules)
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
        words = [PROGRAM, "--config.file=prometheus.yml", "--storage.tsdb.path=figures"]
        words.append(f"--web.listen-address={LOOPBACK}:{port}")
        cluster.spawn(words, cluster.root / "prometheus.log")

    def await_start(self) -> None:
        """Wait until it asks all nodes."""
        self._cluster.wait(lambda: len(self._asked()) == self._nodes, 20, "it asks all nodes")

    def firing(self) -> set[str]:
        """The alerts that there are."""
        return {one["name"] for one in self._group()["rules"] if one["state"] == "firing"}

    def holding(self) -> set[str]:
        """Those that there are, or will be if everything stays as it is at this moment."""
        self._await_later(self._asked, "it has asked all nodes again")
        self._await_later(lambda: [self._group()["lastEvaluation"]], "it has judged them")
        return {one["name"] for one in self._group()["rules"] if one["state"] != "inactive"}

    def fired(self) -> set[str]:
        """All alerts that there have been."""
        found = self.query('count_over_time(ALERTS{alertstate="firing"}[1h])')
        return {series["metric"]["alertname"] for series in found}

    def query(self, expression: str) -> list[Any]:
        """Evaluate a PromQL expression."""
        return self._get(f"query?query={quote(expression)}")["result"]

    def _get(self, path: str) -> Any:
        with urlopen(f"{self._url}/{path}", timeout=PATIENCE) as answer:
            return json.load(answer)["data"]

    def _asked(self) -> list[str]:
        """When it has asked each node the last time."""
        try:
            return [target["lastScrape"] for target in self._get("targets")["activeTargets"]]
        except URLError:
            return []  # it has not started yet

    def _group(self) -> dict[str, Any]:
        """All rules, and what came of them the last time."""
        [group] = self._get("rules")["groups"]
        found: dict[str, Any] = group
        return found

    def _await_later(self, times: Callable[[], Iterable[str]], what: str) -> None:
        """Wait until all of these lie behind this moment."""
        now = time.time()
        self._cluster.wait(
            lambda: all(datetime.fromisoformat(at).timestamp() > now for at in times()), 20, what
        )
