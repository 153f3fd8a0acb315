"""Tests for `flip health`."""

from __future__ import annotations

import copy
import os
import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any
from unittest.mock import Mock

from hamcrest import assert_that, contains_string, equal_to, has_length, matches_regexp, starts_with

import flip.control.client
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cli import local_nodes
from flip.cli.inspection import health, installed_version
from flip.errors import RequestRefused
from flip.units.systemd import Systemd
from tests.support.matchers import all_of
from tests.unit.cli.case import CommandCase
from tests.unit.cli.statuses import MEMBER, STATUS, assessed, served


class HealthTests(CommandCase):
    """One line, and an exit status."""

    def setUp(self) -> None:
        super().setUp()
        self.status: dict[str, Any] = copy.deepcopy(STATUS)
        self.status["members"]["flip2"] = dict(MEMBER)
        self.status["data"] = {"ip": served(2)}
        self.alarms: list[Alarm] = []

    def printed(self, *words: str, code: int) -> str:
        self.out.truncate(self.out.seek(0))
        assert_that(self.flip("health", *words), equal_to(code), self.out.getvalue())
        assert_that(self.err.getvalue(), equal_to(""))
        assert_that(self.out.getvalue().splitlines(), has_length(1))
        return self.out.getvalue()

    def answered(self, code: int) -> str:
        status = assessed(self.status, *self.alarms)
        self.patch(flip.control.client, "request", lambda path, command: status)
        return self.printed("--socket", "x", code=code)

    def test_healthy_cluster_exits_0_with_performance_data(self) -> None:
        line = (
            "FLIP OK - healthy: 3 of 3 nodes online, all 2 data points served"
            " | servers=3;;;0;3 unserved=0;;;0;2\n"
        )
        assert_that(self.answered(0), equal_to(line))

    def test_failed_upgrade_of_the_package_is_a_warning_that_hides_no_outage(self) -> None:
        failure = Path(self.mktemp())
        self.patch(installed_version, "FAILURE", failure)
        self.answered(0)
        failure.touch()
        assert_that(self.answered(1), contains_string("maintainer/configure'"))
        failure.write_text("dpkg --configure flip-ha\n")
        assert_that(self.answered(1), contains_string("run 'dpkg --configure flip-ha'"))
        self.alarms = [Alarm(AlarmCode.ADDRESS_NOT_MUTED, "outage")]
        assert_that(self.answered(2), contains_string("outage"))

    def test_drained_nodes_are_named_but_exit_0(self) -> None:
        for id, standing, ending in (
            ("flip", "returned", "served |"),
            ("flip", "drained", "served; flip is drained |"),
            ("flip1", "drained", "served; flip, flip1 are drained |"),
        ):
            claimed = self.status["members"][id]["systems"]["ip"]
            claimed |= {"eligible": False, "standing": standing}
            assert_that(self.answered(0), contains_string(ending))

    def test_alarm_with_all_data_served_exits_1(self) -> None:
        """Newlines and "|" in the alarm cannot end the line or the text field."""
        self.alarms = [
            Alarm(AlarmCode.HOOK_FAILED, "a hook said: a|b\nc", action="Fix it"),
            Alarm(AlarmCode.HOOK_FAILED, "something else"),
        ]
        line = self.answered(1)
        problem = "a hook said: a/b c. Fix it [hook-failed]"
        text = f"FLIP WARNING - {problem} (and 1 more: flip status) | servers=3"
        assert_that(line, starts_with(text))

    def test_unserved_data_point_exits_2(self) -> None:
        self.status["data"]["ip"]["unserved"] = ["192.168.0.1"]
        line = self.answered(2)
        assert_that(line, starts_with("FLIP CRITICAL - ip: no node serves 192.168.0.1. "))
        assert_that(line, contains_string("unserved=1;;;0;2"))

    def test_missing_or_dead_socket_exits_2(self) -> None:
        directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, directory)
        path = directory / "control"
        for reason in ("does not exist", "the node was killed"):
            line = self.printed("--socket", str(path), code=2)
            assert_that(line, all_of(starts_with("FLIP CRITICAL - "), contains_string(reason)))
            with socket.socket(socket.AF_UNIX) as dead:
                if not path.exists():
                    dead.bind(str(path))

    def test_undeterminable_state_exits_3(self) -> None:
        expected = "^FLIP UNKNOWN - No node (is running )?on this host"
        assert_that(self.printed(code=3), matches_regexp(expected))
        assert_that(self.printed("-c", "/nowhere", code=3), starts_with("FLIP UNKNOWN - "))

        def refuse(path: Path, command: str) -> None:
            raise RequestRefused("Not now.")

        self.patch(flip.control.client, "request", refuse)
        assert_that(self.printed("--socket", "x", code=3), contains_string("Not now."))

    def test_usage_error_exits_3(self) -> None:
        """Monitoring would take the usual status 2 for a critical state."""
        for words in (("--sokcet", "x"), ("--socket",), ("web1",)):
            assert_that(self.flip("health", *words), equal_to(3))
        assert_that(self.err.getvalue(), contains_string("unrecognized arguments: --sokcet"))
        assert_that(self.flip("status", "--sokcet", "x"), equal_to(2))


class StoppedServiceTests(CommandCase):
    """No node can be selected, so the state of flip's units decides."""

    def setUp(self) -> None:
        super().setUp()
        os.environ["FLIP_RUNTIME_DIR"] = self.mktemp()

    def set_units(self, service: str, instance: str = "inactive disabled") -> None:
        states = {"flip": service, "flip@flip_probe": "inactive enabled", "flip@a": instance}
        shown = "\n\n".join(
            "Id={}.service\nActiveState={}\nUnitFileState={}".format(name, *state.split())
            for name, state in states.items()
        )
        self.patch(Systemd, "_run", lambda *_: (0, shown, ""))

    def test_enabled_or_failed_unit_is_critical_unless_one_is_active(self) -> None:
        self.path.write_text("{ invalid")
        for *units, code in (
            ("failed disabled", 2),
            ("inactive enabled", 2),
            ("activating enabled-runtime", 2),
            ("inactive disabled", "inactive enabled", 2),
            ("inactive disabled", 3),
            ("inactive masked", 3),
            ("active enabled", 3),
            ("failed enabled", "active enabled", 3),
        ):
            self.set_units(*units)
            for words in ((), ("--id", "a"), ("-c", str(self.path))):
                assert_that(self.flip("health", *words), equal_to(code), f"{units} {words}")
        assert_that(self.out.getvalue(), matches_regexp("^FLIP CRITICAL .*flip.service has failed"))

    def test_failed_unit_is_critical_for_a_different_user(self) -> None:
        self.set_units("failed enabled")
        self.patch(flip.control.client, "_exchange", Mock(side_effect=FileNotFoundError))
        self.patch(health, "belongs_to_other_user", lambda file, id: True)
        assert_that(self.flip("health", "-c", self.write(), "--id", "flip1"), equal_to(2))

    def test_failed_unit_beside_a_running_node_is_unknown(self) -> None:
        self.set_units("failed enabled")
        self.patch(local_nodes, "answering_sockets", lambda: [Path("b.sock")])
        assert_that(self.flip("health", "--id", "a"), equal_to(3))

    def test_failed_unit_is_unknown_without_discovery(self) -> None:
        self.set_units("failed enabled")
        os.environ["FLIP_RUNTIME_DIR"] = ""
        assert_that(self.flip("health"), equal_to(3))

    def test_host_without_systemd_is_unknown(self) -> None:
        os.environ["PATH"] = self.mktemp()
        assert_that(self.flip("health"), equal_to(3))


class OtherUserTests(CommandCase):
    """``-c FILE``, if there is no socket at the path that the file implies for this user."""

    USER, OTHER = 2001, 2002

    def setUp(self) -> None:
        super().setUp()
        self.description["id"] = "flip1"
        self.owners: dict[str, int] = {}
        self.patch(local_nodes, "_owner", lambda path: self.owners.get(str(path)))
        self.patch(flip.control.client, "_exchange", Mock(side_effect=FileNotFoundError))
        os.environ.pop("XDG_STATE_HOME", None)

    def health(self, owners: dict[str, int], user: int = USER, file: int = 0) -> int:
        """Return the exit status, given the owners of the paths that exist and of the file."""
        self.owners = owners | {self.write(): file}
        self.patch(os, "geteuid", lambda: user)
        return self.flip("health", "-c", str(self.path))

    def test_node_of_a_different_user_is_unknown(self) -> None:
        assert_that(self.health({}, file=self.OTHER), equal_to(3))
        assert_that(self.out.getvalue(), matches_regexp("^FLIP UNKNOWN - .* different user"))

    def test_copy_of_the_file_does_not_make_the_service_critical(self) -> None:
        assert_that(self.health({"/var/lib/flip/flip1": self.OTHER}, file=self.USER), equal_to(3))

    def test_stopped_node_is_critical_for_its_user_and_for_root(self) -> None:
        for own in ("/var/lib/flip", "/var/lib/flip/flip1", "/home/op/.local/state/flip/flip1"):
            assert_that(self.health({own: self.USER}), equal_to(2), own)
        assert_that(self.health({}, file=self.USER), equal_to(2))
        assert_that(self.health({"/var/lib/flip/flip1": self.OTHER}, user=0), equal_to(2))

    def test_missing_socket_is_critical_if_its_path_is_the_same_for_all_users(self) -> None:
        self.description["control"] = "/nowhere/control"
        assert_that(self.health({}, file=self.OTHER), equal_to(2))
