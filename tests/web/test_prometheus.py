"""Tests for etc/prometheus: alerts come when they should, and everything shown exists."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, greater_than

from tests.cluster.case import ClusterTestCase
from tests.required import require
from tests.web.test_metrics import figures

FOLDER = Path(__file__).parent.parent.parent / "etc" / "prometheus"
OF_EVENTS = {"flip_datagrams_dropped_total", "flip_moves_total", "flip_unserved_seconds_total"}
NAME = re.compile(r"\bflip_[a-z_]+")


class PrometheusTests(ClusterTestCase):
    """The alert rules and the dashboard."""

    def test_names(self) -> None:
        """Each metric that they use is one of a node."""
        world = self.story()
        known = {name.partition("{")[0] for name in figures(world, "flip")}
        dashboard = json.loads((FOLDER / "grafana.json").read_text())
        shown = [one["expr"] for panel in dashboard["panels"] for one in panel["targets"]]
        rules = (FOLDER / "flip.rules.yml").read_text()
        used = set(NAME.findall(" ".join([*shown, rules])))
        assert_that(len(used), greater_than(10))
        # Nothing has moved or been dropped yet.
        assert_that(used - known - OF_EVENTS, empty())

    def test_rules(self) -> None:
        """Prometheus understands them, and they do what flip.test.yml says."""
        require("promtool")
        command = ["promtool", "test", "rules", "flip.test.yml"]
        ended = subprocess.run(command, cwd=FOLDER, capture_output=True, text=True)
        assert_that(ended.returncode, equal_to(0), ended.stdout + ended.stderr)
