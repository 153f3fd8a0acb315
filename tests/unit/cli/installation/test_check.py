"""Tests for `flip.cli.installation.check`."""

from __future__ import annotations

import importlib.util
import json
import socket
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, starts_with
from msgspec import structs

from flip.base.abbreviation import LISTED
from flip.cli.installation import unsafe_review
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.revision import encode, first, shared
from flip.cluster.membership import ping as ping_socket
from flip.guard import device
from flip.guard.drivers import ITCO
from flip.guard.fence import Inspection
from flip.kernel import obstacles
from flip.process import preflight, realtime
from tests.support.lazy_imports import patch_source
from tests.support.matchers import contains_exactly, has_entries, has_items, is_not
from tests.unit.cli.case import CommandCase


class CheckTests(CommandCase):
    """The command finds problems that would prevent a node from starting."""

    def setUp(self) -> None:
        super().setUp()
        self.description["cluster"]["config"] = {"interface": "lo"}

    def check(self, *options: str) -> int:
        return self.flip("check", "-c", self.write(), *options)

    def json(self, code: int, *options: str) -> Any:
        assert_that(self.check("--json", *options), equal_to(code))
        assert_that(self.err.getvalue(), equal_to(""))
        return json.loads(self.out.getvalue())

    def store_exclusive_revision(self) -> Path:
        """Store a revision with an exclusive system that the file lacks, and add a witness."""
        file = json.loads(json.dumps(shared(self.description)))
        file["cluster"]["system"]["ip"]["exclusive"] = True
        self.store(file)
        self.description["witness"] = {"ping": ["10.0.0.254"]}
        return Path(self.description["state_dir"], AGREEMENT)

    def test_json_counts_the_errors_that_it_does_not_list(self) -> None:
        self.description |= {f"unknown{number}": 1 for number in range(LISTED + 5)}
        answer = self.json(2)
        assert_that((len(answer["problems"]), answer["omitted_problems"]), equal_to((LISTED, 5)))

    def test_similar_warnings_about_this_host_are_counted(self) -> None:
        self.description["cluster"]["config"] = {}  # so `ip_up` has no interface
        systems = self.description["cluster"]["system"]
        for number in range(99):
            systems[f"s{number}"] = systems["ip"] | {"data": [f"192.0.2.{number + 1}"]}
        for server in self.description["servers"].values():
            server["systems"] = [*systems]
        messages = [warning["message"] for warning in self.json(0)["warnings"]]
        assert_that(sum("ip_up will fail" in message for message in messages), equal_to(LISTED))
        assert_that(messages, has_items(f"{100 - LISTED} similar warnings omitted"))

    def test_missing_alert_program_is_only_a_warning(self) -> None:
        self.description["alert"] = {"run": "/nonexistent/page"}
        assert_that(self.check(), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("alert.run"))

    def test_file_that_cannot_start_with_the_stored_revision_is_invalid(self) -> None:
        stored = self.store_exclusive_revision()
        before = stored.read_bytes()
        (problem,) = self.json(2)["problems"]
        assert_that(problem, has_entries(place="witness", message=contains_string("revision 1")))
        del self.description["cluster"]  # as in a join file
        for server in self.description["servers"].values():
            server.pop("systems", None)
        assert_that(self.check(), equal_to(2))
        del self.description["witness"]
        assert_that(self.check(), equal_to(0))
        assert_that([one.read_bytes() for one in stored.parent.iterdir()], equal_to([before]))

    def test_revision_of_a_different_node_is_ignored(self) -> None:
        self.store_exclusive_revision()
        self.description["servers"]["flip"]["ip"] = "127.0.0.9"
        assert_that(self.check(), equal_to(0))

    def store(self, file: Any, old_key: str = "") -> None:
        state = Path(self.mktemp()).resolve()
        state.mkdir()
        self.description["state_dir"] = str(state)
        revision = first(shared(file), dict.fromkeys(file["servers"], "disk"))
        revision = structs.replace(revision, old_key=old_key)
        (state / AGREEMENT).write_bytes(serialized(AcceptorState("disk", 1, encode(revision))))

    def test_old_file_of_a_renamed_node_is_invalid(self) -> None:
        servers = {**self.description["servers"]}
        servers["web"] = servers.pop("flip")
        self.store(self.description | {"servers": servers})
        (problem,) = self.json(2)["problems"]
        assert_that(problem, has_entries(place="id", message=contains_string("belongs to web")))

    def leave_loopback(self) -> None:
        """Give an address that is never contacted to the arbiter, for the rules about keys."""
        self.description["servers"]["flip2"]["ip"] = "10.0.0.1"
        self.patch(unsafe_review, "_has_running_peer", lambda config: False)

    def test_weak_key_is_refused_unless_the_node_has_stored_it(self) -> None:
        self.leave_loopback()
        self.description["key"] = "secret"
        assert_that(self.check(), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("flip keygen"))
        self.store(self.description)
        assert_that(self.check(), equal_to(0))
        self.description["key"] = "walrus"
        assert_that(self.check(), equal_to(2))

    def test_weak_key_that_awaits_its_revocation_is_a_warning(self) -> None:
        self.leave_loopback()
        self.store(self.description, old_key="secret")
        self.description["key"] = "secret"
        assert_that(self.check(), equal_to(0))

    def test_readable_key_file_is_refused_unless_the_node_has_state(self) -> None:
        self.leave_loopback()
        committed = dict(self.description)
        file = self.enterContext(NamedTemporaryFile("w", dir="/tmp"))
        print(self.description.pop("key"), file=file, flush=True)
        Path(file.name).chmod(0o644)
        self.description["key_file"] = file.name
        assert_that(self.check(), equal_to(2))
        self.store(committed)
        assert_that(self.check(), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("warning: key_file: unsafe:"))

    def test_witness_is_refused_only_with_a_new_fourth_server(self) -> None:
        self.description |= {"witness": {"ping": ["10.0.0.254"]}, "quorum": 3}
        self.store(self.description)
        self.description["servers"]["flip3"] = {"ip": "127.0.0.1", "port": 2203}
        assert_that(self.check(), equal_to(2))
        self.store(self.description)
        assert_that(self.check(), equal_to(0))

    def test_unreadable_state_is_ignored(self) -> None:
        stored = self.store_exclusive_revision()
        stored.unlink()
        stored.mkdir()
        assert_that(self.check(), equal_to(0))

    def test_fenced_system_without_a_watchdog_device_is_a_warning(self) -> None:
        self.description["cluster"]["system"]["ip"] |= {"exclusive": True, "fence": "watchdog"}
        self.description["watchdog_device"] = "/nonexistent/dog"
        found = {one["place"]: one["message"] for one in self.json(0)["warnings"]}
        self.assertIn("/nonexistent/dog does not exist", found["cluster.system.ip.fence"])

    def test_lease_that_is_too_short_for_the_watchdog_device_is_a_warning(self) -> None:
        self.description["cluster"]["system"]["ip"] |= {"exclusive": True, "fence": "watchdog"}
        self.description["watchdog_device"] = "/dev/null"
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=ITCO))
        found = {warning["place"]: warning["message"] for warning in self.json(0)["warnings"]}
        self.assertIn("at least 19000", found["cluster.system.ip.lease"])

    def test_valid_file_prints_a_one_line_summary(self) -> None:
        assert_that(self.check(), equal_to(0))
        _note_on_hooks, line = self.out.getvalue().splitlines()
        assert_that(line, starts_with(f"{self.path} is valid for node flip: 1 system, quorum 2"))
        assert_that(line, contains_string(" of 3, digest "))
        assert_that(self.err.getvalue(), equal_to(""))

    def test_id_option_selects_the_node(self) -> None:
        assert_that(self.check("--id", "flip2"), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("for node flip2: 0 of 1 system,"))

    def test_warnings_come_first_and_do_not_fail_the_check(self) -> None:
        self.description |= {"ping_timeout": 30, "quorum": 3}
        assert_that(self.check(), equal_to(0))
        lines = self.out.getvalue().splitlines()
        assert_that(
            [line.split(": ")[:2] for line in lines[:2]],
            equal_to([["warning", "quorum"], ["warning", "ping_timeout"]]),
        )
        assert_that(lines[-1], contains_string("is valid"))

    def test_missing_ping_and_realtime_privileges_warn(self) -> None:
        self.patch(ping_socket, "complaint", lambda families: f"no sockets of {[*families]}")
        self.patch(realtime, "problem", lambda priority: f"no priority {priority}" * (priority > 0))
        self.description |= {"witness": {"ping": ["10.0.0.1", "fd00::1"]}, "realtime": 5}
        assert_that(self.check(), equal_to(0))
        lines = self.out.getvalue().splitlines()
        families = [socket.AF_INET, socket.AF_INET6]
        assert_that(lines, has_items(
            f"warning: witness: cannot be pinged here: no sockets of {families}",
            "warning: realtime: not permitted here: no priority 5",
        ))  # fmt: skip

    def test_unusable_control_socket_path_warns(self) -> None:
        self.description["control"] = "/dev/null/control"
        assert_that(self.check(), equal_to(0))
        expected = "warning: control: cannot be used: /dev/null is not a directory"
        assert_that(self.out.getvalue(), contains_string(expected))

    def test_errors_go_to_stderr_with_exit_status_2(self) -> None:
        self.description["quorum"] = 4
        assert_that(self.check(), equal_to(2))
        expected = (
            f"{self.path}: 1 problem\n  quorum: expected at most 3, the number of servers, not 4\n"
        )
        assert_that((self.out.getvalue(), self.err.getvalue()), equal_to(("", expected)))

    def test_missing_file_exits_with_status_2(self) -> None:
        assert_that(self.flip("check", "-c", "nosuch.json"), equal_to(2))
        assert_that(self.err.getvalue(), starts_with("nosuch.json: no such file"))

    def test_join_file_is_valid_and_its_peers_are_named(self) -> None:
        del self.description["cluster"]
        for server in self.description["servers"].values():
            server.pop("systems", None)
        assert_that(self.flip("check", "-c", self.write()), equal_to(0))
        expected = "is valid for joining: node flip fetches the cluster configuration"
        expected += " from flip1, flip2\n"
        assert_that(" ".join(self.out.getvalue().split()) + "\n", contains_string(expected))

    def test_missing_hooks_are_reported_with_the_searched_paths(self) -> None:
        self.description["cluster"]["system"]["ip"] |= {"alive": "nosuch", "down": "x/nosuch"}
        assert_that(self.check(), equal_to(2))
        text = self.err.getvalue()
        assert_that(text, contains_string(": 2 problems\n  cluster.system.ip.alive: "))
        assert_that(text, contains_string("\n  cluster.system.ip.down: "))
        assert_that(text, contains_string(str(self.path.absolute().parent / "x/nosuch")))
        assert_that(self.out.getvalue(), equal_to(""))

    def test_missing_check_and_verify_programs_are_reported(self) -> None:
        self.description["cluster"]["system"]["ip"] |= {
            "check": {"run": "no-such-check"},
            "verify": "no-such-look",
        }
        assert_that(self.flip("check", "-c", self.write()), equal_to(2))
        for place in ("check.run", "verify"):
            assert_that(self.err.getvalue(), contains_string(f"cluster.system.ip.{place}: "))

    def test_https_check_requires_pyopenssl(self) -> None:
        self.description["cluster"]["system"]["ip"]["check"] = {"http": "https://localhost/"}
        found = {True: 0, False: 2}
        for there, status in found.items():
            self.patch(importlib.util, "find_spec", lambda name, there=there: there or None)
            assert_that(self.flip("check", "-c", self.write()), equal_to(status))
        assert_that(self.err.getvalue(), contains_string("pip install pyOpenSSL"))

    def test_hooks_of_unlisted_systems_are_not_searched(self) -> None:
        self.description["cluster"]["system"]["ip"] |= {"alive": "nosuch", "down": "nosuch"}
        assert_that(self.check("--id", "flip2"), equal_to(0))

    def test_built_in_hook_warns_unless_every_data_point_has_an_interface(self) -> None:
        self.description["cluster"]["config"] = {}
        assert_that(self.check(), equal_to(0))
        expected = (
            'warning: cluster.system.ip.config: ip_up will fail: the config lacks "interface"'
        )
        assert_that(self.out.getvalue(), starts_with(expected))
        system = self.description["cluster"]["system"]["ip"]
        system["data"] = [
            {"id": one, "config": {"interface": "lo"}} for one in ("192.0.2.1", "192.0.2.2")
        ]
        self.out.truncate(0)
        assert_that(self.check(), equal_to(0))
        assert_that(self.out.getvalue(), is_not(contains_string("ip_up will fail")))

    def test_check_says_why_the_hooks_run(self) -> None:
        assert_that(self.check(), equal_to(0))
        note = "note: ip: the hooks run, not the address provider, because its interface is lo"
        assert_that(self.out.getvalue(), contains_string(note))
        self.out.truncate(0)
        self.out.seek(0)
        expected = {"ip": {"provider": False, "reason": "its interface is lo"}}
        assert_that(self.json(0), has_entries(address_hooks=expected))

    def test_sysctl_that_disables_vips_is_named(self) -> None:
        self.description["cluster"]["system"]["ip"]["data"] = ["2001:db8::1"]
        self.patch(obstacles, "sysctl", lambda version, interface, name: 1)
        assert_that(self.check(), equal_to(0))
        expected = "cannot serve 2001:db8::1: IPv6 is disabled by the sysctl net.ipv6.conf.lo."
        assert_that(self.out.getvalue(), contains_string(expected))

    def test_non_local_server_address_warns_unless_bind_is_set(self) -> None:
        for server in self.description["servers"].values():
            server["ip"] = "192.0.2.1"  # a documentation address
        assert_that(self.check(), equal_to(0))
        expected = "warning: servers.flip.ip: cannot bind 192.0.2.1 here ("
        assert_that(self.out.getvalue(), starts_with(expected))
        self.description["bind"] = "127.0.0.1"
        self.out.truncate(0)
        assert_that(self.check(), equal_to(0))
        assert_that(self.out.getvalue(), is_not(contains_string("warning")))

    def test_json_includes_resolved_paths_hooks_and_warnings(self) -> None:
        hook = Path(self.mktemp())
        hook.write_text("#!/bin/sh\n")
        hook.chmod(0o755)
        self.description["cluster"]["system"]["ip"] |= {"alive": str(hook.absolute())}
        self.description["cluster"]["system"]["ip"] |= {"down": str(hook.absolute())}
        self.description |= {"ping_timeout": 30, "state_dir": "/s/{id}", "control": "/c/{id}"}
        self.patch(preflight, "problems", lambda *paths: {})  # only root could create them
        argv = [str(hook.absolute())]
        assert_that(
            self.json(0),
            has_entries(
                ok=True,
                file=str(self.path),
                id="flip",
                systems=["ip"],
                quorum=2,
                state_dir="/s/flip",
                control="/c/flip",
                hooks={"ip": {"alive": argv, "down": argv}},
                problems=[],
                warnings=contains_exactly(has_entries(place="ping_timeout")),
            ),
        )

    def test_json_lists_errors_with_exit_status_2(self) -> None:
        self.description["quorum"] = 4
        expected = {
            "ok": False,
            "file": str(self.path),
            "problems": [
                {"place": "quorum", "message": "expected at most 3, the number of servers, not 4"}
            ],
        }
        assert_that(self.json(2), equal_to(expected))

    def test_json_lists_missing_hooks_as_errors(self) -> None:
        self.description["cluster"]["system"]["ip"]["down"] = "nosuch"
        answer = self.json(2)
        assert_that((answer["ok"], answer["hooks"], answer["id"]), equal_to((False, {}, "flip")))
        places = [problem["place"] for problem in answer["problems"]]
        assert_that(places, equal_to(["cluster.system.ip.down"]))
