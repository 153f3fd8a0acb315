"""The preflight checks of `flip cutover`."""

import os
import socket
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, equal_to

from flip.cutover import daemons, preflight
from tests.cli.case import CommandCase
from tests.cutover.test_peers import MemorySocket
from tests.kernel.fake import on

VIP = "10.0.0.100"
COMMANDS = [f"--{verb}-{role}=true" for verb in ("start", "stop") for role in ("flip", "other")]


class RefusalTests(CommandCase):
    """This host is a, the keepalived master of a pair."""

    def setUp(self):
        super().setUp()
        self.system = {"provider": "address", "type": "failover", "data": [VIP]}
        servers = {id: {"ip": f"10.0.0.{n}", "systems": ["ip"]} for n, id in enumerate("ab", 1)}
        self.description = {
            "id": "a",
            "key": self.description["key"],
            "witness": {"ping": ["10.0.0.254"]},
            "servers": servers,
            "cluster": {"system": {"ip": self.system}},
        }
        self.running, self.nodes, self.addresses = {"keepalived"}, set(), [on(VIP)]
        self.patch(os, "geteuid", lambda: 0)
        self.patch(socket, "socket", MemorySocket)
        self.patch(daemons, "runs_here", self.running.__contains__)
        self.patch(daemons.FlipDaemon, "is_running", lambda _: "flip" in self.running)
        self.patch(preflight, "listed", lambda: SimpleNamespace(addresses=self.addresses, links={}))
        self.patch(preflight.CutoverScope, "_runs_flip", lambda _, id: id in self.nodes)

    def check(self, *words):
        options = "--from=keepalived", "--check", *COMMANDS, "-c", self.write()
        return self.flip("cutover", *options, *words)

    def refused(self, text, *words):
        assert_that(self.check(*words), equal_to(1))
        assert_that(self.err.getvalue(), contains_string(text))

    def accepted(self, *words):
        assert_that(self.check(*words), equal_to(0), self.err.getvalue())

    def test_ready_host_is_accepted_and_its_vips_are_counted(self):
        self.accepted()
        assert_that(self.out.getvalue(), contains_string("a has 1 of 1 VIPs"))

    def test_keepalived_must_be_running_and_flip_must_not(self):
        self.running.clear()
        self.refused("keepalived does not run on this host")
        self.running.add("flip")
        self.refused("flip already runs on this host")

    def test_missing_or_malformed_service_command_is_refused(self):
        self.refused("/nowhere is not an executable program", "--stop-other=/nowhere now")
        assert_that(self.check("--stop-other='"), equal_to(2))

    def test_cutover_that_would_move_a_vip_is_refused(self):
        """Only manual failback keeps a VIP on a host that is not its default owner."""
        self.system["order"] = ["b"]
        self.refused(f"{VIP} is on a, but flip would move it to b")
        self.system["failback"] = "manual"
        self.accepted()

    def test_cutover_without_the_peer_needs_a_running_arbiter(self):
        del self.description["witness"]
        self.description["servers"]["arbiter"] = {"ip": "10.0.0.3"}
        self.refused("1 of the 2 votes", "--without=b")
        self.nodes.add("arbiter")
        self.accepted("--without=b")
        self.refused("arbiter serves no VIPs", "--id=arbiter")

    def test_without_must_name_a_peer_that_does_not_run_flip(self):
        self.refused("--without c does not name another server", "--without=c")
        self.nodes.add("b")
        self.refused("flip runs on b", "--without=b")

    def test_script_that_could_stop_the_service_needs_the_guard_line(self):
        """This also applies on a standby."""
        script = Path(self.mktemp()).absolute()
        script.write_text("#!/bin/sh\nsystemctl stop haproxy\n")
        script.chmod(0o755)
        self.system["keepalived_notify"] = [{"name": "VI_1", "notify_stop": str(script)}]
        self.refused(f"stop and start: {script}.")
        self.accepted("--run-scripts")
        self.addresses.clear()
        assert_that(self.check(), equal_to(1))
        script.write_text(f"#!/bin/sh\n{preflight.GUARD}\nsystemctl stop haproxy\n")
        self.accepted()
