"""Tests for `flip.cli.inspection.status`, and the pages that it prints."""

from __future__ import annotations

import copy
import io
import json
import os
import socket
import sys
import time
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from threading import Thread
from typing import Any

from hamcrest import assert_that, contains_string, ends_with, equal_to, less_than, starts_with
from twisted.trial.unittest import SynchronousTestCase

import flip.base.version
import flip.control.client
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cli import main
from flip.cli.inspection.overview import show
from flip.cli.page import Page
from flip.errors import ControlUnavailable
from tests.support.matchers import has_item, is_not
from tests.unit.cli.statuses import MEMBER, STATUS, assessed, claimed, failing_check


class ShowTests(SynchronousTestCase):
    """The output, 80 columns wide."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "COLUMNS": "80"})
        self.patch(flip.base.version, "version", lambda: STATUS["version"])
        self.status: Any = copy.deepcopy(STATUS)
        self.alarms: list[Alarm] = []

    def shown(self) -> list[str]:
        file = io.StringIO()
        show(assessed(self.status, *self.alarms), Page(file))
        lines = file.getvalue().splitlines()
        assert_that(max(map(len, lines)), less_than(81))
        return lines

    def line(self, start: str) -> str:
        (line,) = [line for line in self.shown() if line.startswith(start)]
        return line

    def words(self, start: str) -> str:
        return " ".join(self.line(start).split())

    def test_healthy_summary_precedes_the_node_details(self) -> None:
        self.status["members"]["flip2"] = dict(MEMBER)
        lines = self.shown()
        assert_that(lines[0], equal_to("healthy: 3 of 3 nodes online"))
        assert_that(lines[2], equal_to("flip1 is active, has quorum (needs 2 of 3)"))
        assert_that(lines[3], equal_to("up for 3 h, flip 0.5.0, /etc/flip/flip.json"))
        assert_that(lines[4], equal_to(""))
        assert_that(lines[5], starts_with("NODE "))

    def test_quorum_counts_the_witness_only_if_it_can_break_a_tie(self) -> None:
        self.status["witness"] = {"reached": True, "answered": {}, "trouble": None}
        assert_that(self.line("flip1 is"), ends_with("(needs 2 of 3)"))
        del self.status["members"]["flip2"]
        needed = "(needs 2 of 2, or 1 and the witness)"
        assert_that(self.line("flip1 is"), ends_with(f"has quorum {needed}"))

    def test_note_appears_if_the_installed_version_differs(self):
        self.status["version"] = "0.4.1"
        assert_that(self.line("note:"), starts_with("note: flip 0.5.0 is installed; run 'flip res"))

    def test_lost_quorum_comes_first_and_peers_are_shown_unreachable(self) -> None:
        self.status |= {"in_touch": False, "settled": False, "health": 3}
        for id in ("flip", "flip2"):
            silent = {"state": "alive", "votes": [], "reachable": False, "last_ack": 33.0}
            self.status["members"][id] |= silent
        lines = self.shown()
        assert_that(lines[0], starts_with("ALARM no quorum: 1 of 3 nodes reachable"))
        alarm = " ".join(line.strip() for line in lines[: lines.index("")])
        alarm, _, hint = alarm.partition(" help: ")
        assert_that(alarm, ends_with("run 'flip confirm-down flip flip2' [no-quorum]"))
        assert_that(hint, equal_to("'flip explain no-quorum'"))
        assert_that(self.line("flip1 is"), contains_string("NO QUORUM (needs 2 of 3)"))
        words = self.words("flip  ")
        assert_that(words, equal_to("flip UNREACHABLE - 33 s ago was: 192.168.0.1"))

    def test_node_that_is_not_ready_is_marked_not_settled(self) -> None:
        self.status["settled"] = False
        assert_that(self.line("flip1 is"), contains_string("NOT SETTLED"))

    def test_transient_problem_is_a_wait_not_an_alarm(self) -> None:
        assert_that(
            self.shown()[0],
            equal_to("WAIT flip2 has not responded to this node for 7 s [node-unreachable]"),
        )

    def test_alarms_precede_the_tables(self) -> None:
        """They include a poor local health score."""
        self.alarms = [
            Alarm(AlarmCode.CONFIG_MISMATCH, "flip2 runs a different configuration"),
            Alarm(AlarmCode.HOOK_FAILED, "a hook has failed"),
        ]
        self.status["health"] = 2
        lines = self.shown()
        alarms = [line for line in lines if line.startswith("ALARM")]
        assert_that(alarms[0], starts_with("ALARM flip2 runs a different configuration"))
        assert_that(alarms[1], starts_with("ALARM a hook has failed"))
        assert_that(alarms[2], contains_string("slow (local health score 2"))
        assert_that(lines.index(alarms[-1]), less_than(lines.index(self.line("NODE "))))

    def test_member_row_has_state_votes_last_ack_and_claims(self) -> None:
        words = self.words("flip2 ")
        assert_that(words, equal_to("flip2 probably down 1 of 2: flip 7.2 s ago -"))
        words = self.words("flip1 (me)")
        assert_that(words, equal_to("flip1 (me) alive - - 192.168.0.2"))

    def test_operator_and_witness_votes_are_described_in_words(self) -> None:
        for votes, text in (
            (["/operator"], "1 of 2: an operator"),
            (["/witness", "flip"], "2 of 2: the witness, flip"),
        ):
            self.status["members"]["flip2"]["votes"] = votes
            assert_that(self.words("flip2 "), contains_string(text))

    def test_witness_address_is_shown_only_while_reachable(self) -> None:
        answered = {"10.0.0.253": None, "10.0.0.254": 0.2}
        self.status["witness"] = {"reached": True, "answered": answered, "trouble": None}
        assert_that(self.shown(), has_item("witness reachable: 10.0.0.254"))
        self.status["witness"]["reached"] = False
        assert_that("\n".join(self.shown()), is_not(contains_string("10.0.0.254")))

    def test_claim_in_transition_shows_its_state(self) -> None:
        self.status["members"]["flip1"]["systems"]["ip"].update(
            held=["a", "b"], claims={"a": "held", "c": "taking"}
        )
        assert_that(self.line("flip1 (me)"), ends_with("  a, b, c (taking)"))

    def test_claims_name_their_system_if_there_are_several(self) -> None:
        self.status["members"]["flip2"]["systems"]["job"] = claimed("nightly")
        assert_that(self.line("flip2 "), ends_with("  was: job nightly"))
        assert_that(self.line("flip "), ends_with("  ip 192.168.0.1"))

    def test_member_status_is_shown_only_if_unusual(self) -> None:
        self.status["members"]["flip"]["status"] = "leaving"
        assert_that(self.line("flip "), contains_string("alive, leaving"))
        self.status["members"]["flip"].update(state="left", status="left")
        assert_that(self.line("flip "), is_not(contains_string(",")))
        self.status["members"]["flip"].update(state="alive", status=None, last_ack=None)
        assert_that(self.line("flip "), contains_string("alive, not seen yet"))
        assert_that(self.line("flip "), contains_string("never"))

    def test_sync_config_and_eligibility_problems_are_listed(self) -> None:
        flip = self.status["members"]["flip"]
        flip["sync"] = {"last": 75.0, "error": "Connection refused"}
        flip["config"] = "differs"
        flip["systems"]["ip"] |= {"eligible": False, "standing": "unfit"}
        text = "\n".join(self.shown())
        for words in (
            "flip: state sync over TCP failed: Connection refused (port 2200)",
            "flip: runs a different configuration",
            "flip: not eligible for ip (unhealthy)",
        ):
            assert_that(text, contains_string(words))
        assert_that(text, is_not(contains_string("flip1: ")))

    def test_silence_of_a_member_that_left_is_not_a_problem(self) -> None:
        self.status["members"]["flip2"].update(state="left", status="left", votes=[])
        assert_that("\n".join(self.shown()), is_not(contains_string("flip2: ")))

    def test_system_row_is_followed_by_escaped_and_truncated_reasons(self) -> None:
        self.status["systems"]["ip"]["failed"] = {"192.168.0.3": "exit status 2: \x1b[2J"}
        self.status["systems"]["ip"]["waiting"] = {str(n): "flip claims it" for n in range(30)}
        self.status["systems"]["ip"] |= {
            "ineligible": "alive failed 3 times",
            "standing": "failing",
        }
        words = self.words("ip  ")
        assert_that(words, equal_to("ip shard 192.168.0.2, 192.168.0.3 192.168.0.2 1 30"))
        lines = self.shown()
        assert_that(lines, has_item(r"ip 192.168.0.3 failed: exit status 2: \x1b[2J"))
        assert_that(lines, has_item("ip: FAILING, NOT ELIGIBLE: alive failed 3 times"))
        assert_that(lines, has_item("ip 9 waiting: flip claims it"))
        assert_that(lines, has_item("ip: 20 more waiting; --json shows all"))

    def test_only_a_failing_health_check_is_shown_with_its_reason(self) -> None:
        check = failing_check(fit=True, successes=9, failures=0, reason=None)
        self.status["systems"]["ip"]["checks"] = [check]
        assert_that(self.shown(), is_not(has_item(contains_string("health check"))))
        check |= {"failures": 1, "reason": "10.0.0.9:80: refused"}
        assert_that(self.shown(), has_item("ip health check (still healthy): 10.0.0.9:80: refused"))
        check["fit"] = False
        assert_that(
            self.shown(), has_item("ip health check (unhealthy for 9.0 s): 10.0.0.9:80: refused")
        )

    def test_failing_check_shows_its_name_and_penalty(self) -> None:
        check = failing_check(name="db", penalty=20)
        self.status["systems"]["ip"]["checks"] = [check]
        expected = 'ip health check "db" (penalty 20 for 9.0 s): refused'
        assert_that(self.shown(), has_item(expected))

    def test_node_without_systems_is_called_an_arbiter(self) -> None:
        self.status["systems"] = {}
        assert_that(self.shown(), has_item(contains_string("is an arbiter")))

    def test_long_data_lists_are_abbreviated(self) -> None:
        data = [f"10.0.{n // 256}.{n % 256}" for n in range(5000)]
        self.status["systems"]["ip"].update(wanted=data, held=data)
        assert_that(self.line("ip  ").split()[2:6], equal_to(["as", "held", "5000:", "10.0.0.0,"]))

    def test_claims_of_a_down_member_are_shown_as_past(self) -> None:
        """A different node may hold the resources by now."""
        self.status["members"]["flip"] |= {"state": "down", "votes": ["flip1", "flip2"]}
        assert_that(self.line("flip  "), ends_with("  was: 192.168.0.1"))

    def test_output_ends_with_the_last_five_events(self) -> None:
        self.status["events"] = [{"time": n, "kind": "tick", "text": f"tick {n}"} for n in range(9)]
        assert_that(
            [line[-6:] for line in self.shown()[-5:]], equal_to([f"tick {n}" for n in range(4, 9)])
        )


class RunTests(SynchronousTestCase):
    """The command."""

    def setUp(self) -> None:
        directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, directory)
        self.socket = directory / "control"
        self.out, self.err = io.StringIO(), io.StringIO()
        self.patch(sys, "stdout", self.out)
        self.patch(sys, "stderr", self.err)

    def run_status(self, *options: str) -> int:
        return main(["status", "--socket", str(self.socket), *options])

    def answer(self, line: bytes) -> None:
        listening = socket.socket(socket.AF_UNIX)
        self.addCleanup(listening.close)
        listening.bind(str(self.socket))
        listening.listen()

        def serve() -> None:
            connection, _ = listening.accept()
            with connection:
                connection.recv(1000)
                connection.sendall(line + b"\n")

        thread = Thread(target=serve)
        thread.start()
        self.addCleanup(thread.join)

    def test_json_prints_the_answer_unchanged(self) -> None:
        self.answer(json.dumps({"ok": True, "result": STATUS}).encode())
        assert_that(self.run_status("--json"), equal_to(0))
        assert_that(json.loads(self.out.getvalue()), equal_to(STATUS))

    def test_default_output_is_text(self) -> None:
        self.answer(json.dumps({"ok": True, "result": STATUS}).encode())
        assert_that(self.run_status(), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("flip1 is active"))

    def test_incarnation_boot_id_and_digest_need_verbose(self) -> None:
        self.patch(flip.control.client, "request", lambda path, command: STATUS)
        details = ("incarnation 1732399999123", "9f3ab2c4d5e6f708", "a1b2c3d4e5f60718")
        for options in ((), ("--verbose",), ("--v",)):
            self.out.truncate(self.out.seek(0))
            assert_that(self.run_status(*options), equal_to(0))
            shown = [detail in self.out.getvalue() for detail in details]
            assert_that(shown, equal_to([bool(options)] * 3))

    def test_verbose_does_not_affect_json(self) -> None:
        self.answer(json.dumps({"ok": True, "result": STATUS}).encode())
        assert_that(self.run_status("--json", "--verbose"), equal_to(0))
        assert_that(json.loads(self.out.getvalue()), equal_to(STATUS))

    def test_watch_continues_through_a_restart_until_interrupted(self) -> None:
        answers = iter((STATUS, ControlUnavailable("It was killed."), STATUS))

        def request(path: Path, command: str) -> Any:
            found = next(answers, None)
            if found is None:
                raise KeyboardInterrupt
            if isinstance(found, Exception):
                raise found
            return found

        self.patch(flip.control.client, "request", request)
        self.patch(time, "sleep", lambda seconds: None)
        assert_that(self.run_status("--watch"), equal_to(130))
        assert_that(self.out.getvalue().count("flip1 is active"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("It was killed."))
        answers = iter((STATUS, STATUS))
        self.out.truncate(self.out.seek(0))
        assert_that(self.run_status("--watch", "--json"), equal_to(130))
        lines = self.out.getvalue().splitlines()
        assert_that([*map(json.loads, lines)], equal_to([STATUS, STATUS]))

    def test_stopped_node_is_reported_and_exits_1(self) -> None:
        assert_that(self.run_status(), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("the node is not running"))
        assert_that(self.out.getvalue(), equal_to(""))

    def test_refusal_by_the_node_is_printed(self) -> None:
        self.answer(b'{"ok": false, "error": "Not now."}')
        assert_that(self.run_status(), equal_to(1))
        assert_that(self.err.getvalue(), equal_to("flip status: Not now.\n"))
