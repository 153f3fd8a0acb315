"""Tests for etc/prometheus: alerts fire when they should, and every metric used exists."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, greater_than

from flip.base.alarms import AlarmCode, Severity
from flip.simulation.faults import read
from tests.simulated.scenarios.case import CHECK, ClusterTestCase, system
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow
from tests.support.required import require
from tests.support.samples import sampled
from tests.unit.control.web.sites import scrape

MARKS = [first_tier]

FOLDER = ROOT / "etc" / "prometheus"
NAME = re.compile(r"\bflip_[a-z_]+")


class PrometheusTests(ClusterTestCase):
    """The alert rules and the dashboard."""

    def test_rules_and_dashboard_use_only_exported_metrics(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()  # for an alarm
        world.run(10)
        known = {name.partition("{")[0] for name in scrape(world, "flip")}
        dashboard = json.loads((FOLDER / "grafana.json").read_text())
        shown = [one["expr"] for panel in dashboard["panels"] for one in panel["targets"]]
        rules = (FOLDER / "flip.rules.yml").read_text()
        used = set(NAME.findall(" ".join([*shown, rules])))
        assert_that(len(used), greater_than(10))
        assert_that(used - known, empty())

    def test_rules_name_only_existing_alarm_codes(self):
        [codes] = re.findall(r'code!~"(.*?)"', (FOLDER / "flip.rules.yml").read_text())
        assert_that({*codes.split("|")} - {*AlarmCode}, empty())

    def promtool(self, file):
        require("promtool")
        ended = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True)
        assert_that(ended.returncode, equal_to(0), ended.stdout + ended.stderr)

    @slow
    @sampled(True, small=False)
    def test_alert_rules_pass_their_promtool_tests(self, hours) -> None:
        file = FOLDER / "flip.test.yml"
        if not hours:  # promtool needs several seconds to evaluate a day
            checks = re.split(r"(?m)^(?= {0,6}- )", file.read_text())
            short = "".join(one for one in checks if not re.search(r"eval_time: \d+h", one))
            file = Path(shutil.copytree(FOLDER, self.mktemp()), file.name)
            file.write_text(short)
        self.promtool(file)

    def test_dashboard_sums_all_clusters_in_an_outage(self):
        """The top rows add up all clusters, with or without a quorum, and keep no old value."""
        metrics = ("flip_in_touch", "flip_unserved", "flip_members", "flip_troubles", "up")
        metrics += ("flip_verdict", "flip_service_down", "flip_moving")
        nodes = {
            'job="no-quorum",instance="a"': (0, 2, 1, 1, 1, 2, 3, 4),
            'job="no-quorum",instance="dead"': ("_", "_", "_", "_", 0, "_", "_", "_"),
            'job="partitioned",instance="a"': (1, 1, 1, 0, 1, 1, 1, 1),
            'job="partitioned",instance="minority"': (0, 9, 9, 0, 1, 2, 9, 9),
        }
        series = [
            {"series": f'{name}{{{labels},system="ip",state="down"}}', "values": str(value)}
            for labels, values in nodes.items()
            for name, value in zip(metrics, values, strict=True)
        ]
        panels = json.loads((FOLDER / "grafana.json").read_text())["panels"]
        targets = [panel["targets"][0] for panel in panels if panel["type"] == "stat"]
        assert_that({target.get("instant") for target in targets}, equal_to({True}))
        queries = [
            {"expr": target["expr"].replace("$job", ".+"), "eval_time": at, "exp_samples": samples}
            for target, value in zip(targets, (2, 3, 4, 5, 2, 2, 1, 1), strict=True)
            for at, samples in (("1m", [{"labels": "{}", "value": value}]), ("10m", []))
        ]
        self.evaluate(series, queries)

    def test_alarms_tile_counts_what_the_graph_of_alarms_shows(self):
        panels = json.loads((FOLDER / "grafana.json").read_text())["panels"]
        shown = {one["title"]: one["targets"][0]["expr"].replace("$job", ".*") for one in panels}
        world = self.example_cluster()
        healthy = scrape(world, "flip")
        world["flip1"].kill()
        world.run(10)
        degraded = scrape(world, "flip")
        alarms = sum(name.startswith("flip_alarm{") for name in degraded)
        assert_that(alarms, greater_than(0))
        series = [
            {"series": name, "values": f"{healthy.get(name, 0):f} {value:f}"}
            for name, value in degraded.items()
        ]
        queries = [
            {"expr": query, "eval_time": at, "exp_samples": [{"labels": "{}", "value": value}]}
            for query in (shown["Alarms"], f"sum({shown['Alarms by code']})")
            for at, value in (("0m", 0), ("1m", alarms))
        ]
        self.evaluate(series, queries)

    def test_dashboard_lists_each_owner_and_node_in_maintenance_once(self):
        samples = {
            'flip_owner{job="j",instance="a",system="s",datum="d",member="b"}': "1",
            'flip_owner{job="j",instance="b",system="s",datum="d",member="b"}': "0",
            'flip_member_drained{job="j",instance="a",member="a"}': "0",
            'flip_member_paused{job="j",instance="a",member="a"}': "0",
            'flip_member_drained{job="j",instance="a",member="b"}': "0",
            'flip_member_drained{job="j",instance="b",member="b"}': "1",
            'flip_member_paused{job="j",instance="b",member="b"}': "1",
            'flip_disabled{job="j",instance="a",system="s"}': "0",
            'flip_disabled{job="j",instance="a",system="t"}': "1",
            'flip_disabled{job="j",instance="b",system="t"}': "1",
        }
        rows = (
            {"labels": '{job="j",system="s",datum="d",member="b"}', "value": 0},
            {"labels": '{job="j",member="b"}', "value": 3},
            {"labels": '{job="j",system="t"}', "value": 1},
        )
        panels = json.loads((FOLDER / "grafana.json").read_text())["panels"]
        targets = [panel["targets"][0] for panel in panels if panel["type"] == "table"]
        queries = [
            {"expr": target["expr"].replace("$job", ".+"), "eval_time": "1m", "exp_samples": [row]}
            for target, row in zip(targets, rows, strict=True)
        ]
        series = [{"series": name, "values": value} for name, value in samples.items()]
        self.evaluate(series, queries)

    def test_every_critical_alarm_pages_once_within_a_minute(self):
        codes = [code.value for code in AlarmCode if code.severity is Severity.CRITICAL]
        series = []
        for code in codes:
            alarm = f'flip_alarm{{job="{code}",code="{code}",severity="critical"}}'
            series.append({"series": alarm, "values": "1x2"})
            series.append({"series": f'flip_verdict{{job="{code}"}}', "values": "2x2"})
        query = {
            "expr": 'count by (job) (ALERTS{alertstate="firing",severity="critical"})',
            "eval_time": "1m",
            "exp_samples": [{"labels": f'{{job="{code}"}}', "value": 1} for code in codes],
        }
        self.evaluate(series, [query], rule_files=[str(FOLDER / "flip.rules.yml")])

    def test_disabled_system_with_failing_checks_triggers_no_alert(self):
        world = self.cluster(system(disabled=True, check=CHECK))
        read("fail-check flip,flip1@0").impose(world)
        world.start()
        world.run(15)
        samples = scrape(world, "flip")
        assert_that(samples['flip_check_passing{check="",system="ip"}'], equal_to(0))
        series = [{"series": name, "values": f"{value:f}x20"} for name, value in samples.items()]
        query = {"expr": "ALERTS", "eval_time": "20m", "exp_samples": []}
        self.evaluate(series, [query], rule_files=[str(FOLDER / "flip.rules.yml")])

    def evaluate(self, series, queries, **settings):
        file = Path(self.mktemp())
        test = {"interval": "1m", "input_series": series, "promql_expr_test": queries}
        file.write_text(json.dumps({"tests": [test], **settings}))
        self.promtool(file)
