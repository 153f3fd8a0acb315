"""Tests for `flip.cli.evaluation.plan`."""

from __future__ import annotations

import argparse
import copy
import io
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from hamcrest import (
    assert_that,
    contains_inanyorder,
    contains_string,
    equal_to,
    less_than,
    starts_with,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.evaluation.plan import add
from tests.support.matchers import has_item, has_items, is_not

HOOKS = {"alive": "ip_up", "down": "ip_down"}
EXAMPLE = {
    "id": "flip",
    "quorum": 2,
    "key": "secret",
    "servers": {
        "flip": {"ip": "127.0.0.1", "port": 2200, "systems": ["ip"]},
        "flip1": {"priority": 1, "ip": "127.0.0.1", "port": 2201, "systems": ["ip"]},
        "flip2": {"ip": "127.0.0.1", "port": 2202},
    },
    "cluster": {
        "system": {"ip": {**HOOKS, "type": "shard", "data": ["192.168.0.2", "192.168.0.1"]}}
    },
}


class PlanTests(SynchronousTestCase):
    """The command, with 80 columns and no terminal."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "COLUMNS": "80"})
        self.out, self.err = io.StringIO(), io.StringIO()
        self.patch(sys, "stdout", self.out)
        self.patch(sys, "stderr", self.err)
        self.description: dict[str, Any] = EXAMPLE

    def run_plan(self, *options: str) -> int:
        path = Path(self.mktemp())
        path.write_text(json.dumps(self.description))
        parser = argparse.ArgumentParser()
        add(parser.add_subparsers())
        args = parser.parse_args(["plan", "-c", str(path), *options])
        run: Callable[[argparse.Namespace], int] = args.run
        return run(args)

    def lines(self, *options: str) -> list[str]:
        """Return the output lines, and assert that they fit the width."""
        assert_that(self.run_plan(*options), equal_to(0))
        lines = self.out.getvalue().splitlines()
        assert_that(max(map(len, lines)), less_than(81))
        assert_that(lines[-1], contains_string("Placement: computed from the file alone"))
        state = next(n for n, line in enumerate(lines) if line.startswith("State: assumes"))
        return lines[: state - 1]

    def json(self, *options: str) -> Any:
        assert_that(self.run_plan(*options, "--json"), equal_to(0))
        return json.loads(self.out.getvalue())

    def test_socket_path_may_be_too_long(self):
        self.description = EXAMPLE | {"control": "deep/" * 30 + "{id}.sock"}
        assert_that(self.run_plan(), equal_to(0))

    def test_placement_that_follows_a_primary_states_its_assumption(self) -> None:
        self.description = copy.deepcopy(EXAMPLE)
        check = {"run": "primary", "role": True}
        self.description["cluster"]["system"]["ip"] |= {"type": "failover", "check": check}
        assert_that(self.lines(), has_item(contains_string("the owner is the primary")))

    def test_placement_of_a_fenced_system_states_its_condition(self) -> None:
        self.description = copy.deepcopy(EXAMPLE)
        self.description["cluster"]["system"]["ip"] |= {"exclusive": True, "fence": "watchdog"}
        assert_that(self.lines(), has_item(contains_string("usable watchdog device")))

    def test_plan_needs_no_node_id(self) -> None:
        self.description = {name: EXAMPLE[name] for name in EXAMPLE if name != "id"}
        self.patch(os, "environ", {"COLUMNS": "80"})
        assert_that(self.lines(), has_item(starts_with("all active  192.168.0.1 ")))

    def test_table_shows_the_placement_with_all_nodes_active(self) -> None:
        expected = [
            "ip (shard, 2 data points)",
            "            flip         flip1        flip2",
            "all active  192.168.0.1  192.168.0.2  (arbiter)",
        ]
        assert_that(self.lines(), equal_to(expected))

    def test_down_adds_a_row_without_that_node(self) -> None:
        expected = [
            "            flip                      flip1        flip2",
            "all active  192.168.0.1               192.168.0.2  (arbiter)",
            "flip1 down  192.168.0.1, 192.168.0.2  x            (arbiter)",
        ]
        assert_that(self.lines("--down", "flip1")[1:], equal_to(expected))

    def test_then_down_adds_a_row_and_lists_the_moves(self) -> None:
        lines = self.lines("--down", "flip2", "--then-down", "flip1")
        assert_that(
            [line.split("  ")[0] for line in lines[2:5]],
            equal_to(["all active", "flip2 down", "flip1, flip2 down"]),
        )
        expected = ["ip moves 1 of 2 data points", "  flip1 -> flip  192.168.0.2"]
        assert_that(lines[7:9], equal_to(expected))

    def test_arbiter_failure_moves_nothing(self) -> None:
        assert_that(self.lines("--then-down", "flip2"), has_item("ip moves none of 2 data points"))

    def test_lost_quorum_adds_a_note(self) -> None:
        text = " ".join(" ".join(self.lines("--down", "flip1,flip2")).split())
        note = "Note: flip1, flip2 down: 1 of 3 nodes would remain, but the quorum is 2."
        assert_that(text, contains_string(note))
        assert_that(text, contains_string("Without a quorum, no resources would move."))

    def test_no_note_while_a_quorum_remains(self) -> None:
        assert_that(" ".join(self.lines("--down", "flip1")), is_not(contains_string("Note")))

    def test_json_lists_every_server_of_each_system(self) -> None:
        expected = {"ip": {"flip": ["192.168.0.1"], "flip1": ["192.168.0.2"], "flip2": []}}
        assert_that(self.json(), equal_to(expected))

    def test_down_accepts_a_list_or_repeated_options(self) -> None:
        expected = {"ip": {"flip": ["192.168.0.1", "192.168.0.2"], "flip1": [], "flip2": []}}
        assert_that(self.json("--down", "flip1"), equal_to(expected))
        for options in (["--down", "flip1, flip"], ["--down", "flip1", "--down", "flip"]):
            self.out.seek(0)
            self.out.truncate()
            expected = {"ip": {"flip": [], "flip1": [], "flip2": []}}
            assert_that(self.json(*options), equal_to(expected))

    def test_json_with_then_down_has_both_plans_and_the_moves(self) -> None:
        answer = self.json("--then-down", "flip1")
        assert_that(answer["before"]["ip"]["flip1"], equal_to(["192.168.0.2"]))
        assert_that(answer["after"]["ip"]["flip1"], equal_to([]))
        move = {"system": "ip", "datum": "192.168.0.2", "source": "flip1", "target": "flip"}
        assert_that(answer["moves"], equal_to([move]))

    def uneven(self) -> None:
        """Configure groups, preferences and a weighted server."""
        self.description = copy.deepcopy(EXAMPLE)
        self.description["servers"]["flip1"]["weight"] = 2
        self.description["cluster"]["system"]["ip"]["data"] = [
            "10.0.0.1",
            ["10.0.0.2", "10.0.0.3"],
            {"id": "10.0.0.4", "prefer": "flip"},
            {"id": "web", "members": ["10.0.0.5"], "prefer": "flip1", "config": {"dev": "lo"}},
        ]

    def test_groups_preferences_and_weights_follow_the_table(self) -> None:
        self.uneven()
        expected = [
            "ip (shard, 4 data points)",
            "            flip      flip1                    flip2",
            "all active  10.0.0.4  10.0.0.1, 10.0.0.2, web  (arbiter)",
            "  10.0.0.2:  10.0.0.2, 10.0.0.3",
            "  10.0.0.4                       prefers flip",
            "  web:       10.0.0.5            prefers flip1",
            "  weights: flip1 2, flip 1",
        ]
        assert_that(self.lines(), equal_to(expected))

    def test_json_has_objects_for_groups_and_preferences(self) -> None:
        self.uneven()
        group = {"id": "10.0.0.2", "members": ["10.0.0.2", "10.0.0.3"], "prefer": None}
        web = {"id": "web", "members": ["10.0.0.5"], "prefer": "flip1"}
        mine = {"id": "10.0.0.4", "members": ["10.0.0.4"], "prefer": "flip"}
        plan = {"flip1": ["10.0.0.1", group, web], "flip": [mine], "flip2": []}
        assert_that(self.json(), equal_to({"ip": plan}))

    def test_group_moves_as_a_whole_under_its_id(self) -> None:
        self.uneven()
        answer = self.json("--then-down", "flip1")
        assert_that(
            [move["datum"] for move in answer["moves"]],
            contains_inanyorder("10.0.0.1", "10.0.0.2", "web"),
        )
        assert_that(len(answer["after"]["ip"]["flip"]), equal_to(4))

    def test_many_groups_are_abbreviated(self) -> None:
        self.uneven()
        data = [[f"10.0.{n}.{m}" for m in range(30)] for n in range(30)]
        self.description["cluster"]["system"]["ip"]["data"] = data
        lines = self.lines()
        assert_that(lines, has_item("  and 10 more lines; --json shows all"))
        assert_that(lines, has_item(starts_with("  10.0.0.0:   30: 10.0.0.0, 10.0.0.1,")))

    def test_failover_system_moves_all_data_to_the_next_server(self) -> None:
        self.description = copy.deepcopy(EXAMPLE)
        self.description["cluster"]["system"]["ip"]["type"] = "failover"
        lines = self.lines("--down", "flip1")
        assert_that(
            lines[2:],
            equal_to(
                [
                    "all active  -                         192.168.0.2, 192.168.0.1  (arbiter)",
                    "flip1 down  192.168.0.2, 192.168.0.1  x                         (arbiter)",
                ]
            ),
        )

    def test_each_unknown_server_is_reported_with_a_suggestion(self) -> None:
        assert_that(self.run_plan("--down", "flp1", "--then-down", "x"), equal_to(2))
        assert_that(self.out.getvalue(), equal_to(""))
        expected = [
            'flip plan: there is no server "flp1"; did you mean "flip1"?',
            'flip plan: there is no server "x"; available: flip1, flip, flip2',
        ]
        assert_that(self.err.getvalue().splitlines(), equal_to(expected))

    def test_blank_names_are_ignored(self) -> None:
        expected = self.lines("--down", "flip1")
        self.out.seek(0)
        self.out.truncate()
        assert_that(self.lines("--down", "flip1, ", "--then-down", " ,"), equal_to(expected))

    def large(self) -> None:
        """Configure 20 servers, two of which do not list "ip", and 1,000 data points."""
        servers: dict[str, Any] = {
            f"server{n:02}": {"ip": "127.0.0.1", "port": 2200 + n, "systems": ["ip", "job"]}
            for n in range(20)
        }
        del servers["server18"]["systems"]
        servers["server19"]["systems"] = ["job"]
        data = [f"10.0.{n // 250}.{n % 250}" for n in range(1000)]
        systems = {
            "ip": {**HOOKS, "type": "shard", "data": data},
            "job": {**HOOKS, "type": "replicate", "data": ["a", "b"]},
        }
        self.description = {
            "id": "server00",
            "key": "secret",
            "servers": servers,
            "cluster": {"system": systems},
        }

    def test_large_cluster_gets_one_abbreviated_row_per_server(self) -> None:
        self.large()
        lines = self.lines("--down", "server03", "--then-down", "server05")
        assert_that(
            lines,
            has_items(
                starts_with("server00  56: 10.0.0.0, ...       59: 10.0.0.0, ...       63: "),
                "server03  56: 10.0.0.3, ...       x                       x",
                starts_with("server18  (arbiter)"),
                "server19",
                contains_string("server05 -> (none)  a, b"),
                "  server05 -> server12  10.0.0.113, 10.0.1.169, 10.0.2.225",
                "  and 1 more line; --json shows all",
            ),
        )
        assert_that(len(lines), less_than(80))

    def test_json_is_never_abbreviated(self) -> None:
        self.large()
        loads = [len(data) for data in self.json()["ip"].values()]
        assert_that(sum(loads), equal_to(1000))
        assert_that(loads, equal_to([56] * 10 + [55] * 8 + [0, 0]))
