"""Tests for `flip.node.reconfiguration.reload`, which applies a file completely or not at all."""

from __future__ import annotations

import copy
import json
from pathlib import Path
from typing import Any

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_items,
    not_,
    same_instance,
    string_contains_in_order,
)
from twisted.internet.defer import Deferred, maybeDeferred

from flip.cluster.consensus.active_config import ActiveConfig, read
from flip.cluster.consensus.revision import first, shared
from flip.errors import CannotListen, ConfigError
from flip.node.reconfiguration.reload import Reload
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase, system
from tests.simulated.steps import await_end


class ReloadTests(ClusterTestCase):
    """The node flip1 of the example cluster, with a file on a real disk."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        for name in ("ip_up", "ip_down"):
            (self.directory / name).write_text("#!/bin/sh\n")
            (self.directory / name).chmod(0o700)
        self.path = self.directory / "flip.json"
        self.description = system() | {"key": "a" * 43 + "="}
        self.description["state_dir"] = "/nowhere"
        self.switched: list[ActiveConfig] = []
        self.refusal: Exception | None = None

    def write(self, **changes: Any) -> None:
        self.path.write_text(json.dumps(self.description | changes))

    def begin(self) -> None:
        """Write the file, and start the cluster with it."""
        self.write()
        self.world = World(self.description, 1)
        self.addCleanup(self.world.close)
        self.world.start()
        self.world.run(10)
        self.reload = Reload(
            read(str(self.path), "flip1"),
            self.world["flip1"].running_node.parts,
            maybeDeferred,
            self.switch,
        )

    def test_first_revision_is_refused_if_a_different_file_is_active(self) -> None:
        self.begin()
        own = shared(self.description)
        for file, found in ((own, empty()), (own | {"ping_timeout": 900}, not_(empty()))):
            examined = self.reload.examine(first(file, dict.fromkeys(file["servers"], "")))
            assert_that(self.successResultOf(Deferred.fromCoroutine(examined)), found)

    def test_changing_the_state_directory_requires_a_restart(self):
        self.begin()
        self.write(state_dir="/elsewhere")
        assert_that(self.refused(), contains_string("without a restart"))

    async def switch(self, loaded: ActiveConfig) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.switched.append(loaded)

    def refused(self) -> str:
        """Return the message with which a reload fails."""
        error = self.failureResultOf(self.reload.reload(), ConfigError)
        assert_that(self.switched, empty())
        return str(error.value)

    def test_unchanged_file_switches_nothing(self) -> None:
        self.begin()
        self.write()
        assert_that(self.successResultOf(self.reload.reload()), empty())
        assert_that(self.switched, empty())

    def test_unchanged_system_keeps_its_object(self):
        self.begin()
        before = self.reload.loaded.config.systems["ip"]
        self.write(ping_timeout=700)
        self.successResultOf(self.reload.reload())
        assert_that(self.switched[0].config.systems["ip"], same_instance(before))

    def test_system_with_an_equal_value_of_another_type_is_replaced(self):
        self.description["cluster"]["config"] = {"interface": "eth0", "flag": 1}
        self.begin()
        self.description["cluster"]["config"] = {"interface": "eth0", "flag": True}
        self.write(ping_timeout=700)
        self.successResultOf(self.reload.reload())
        assert_that(self.switched[0].config.systems["ip"].config["flag"], same_instance(True))

    def test_change_is_applied_reported_and_recorded_as_an_event(self) -> None:
        self.begin()
        self.write(ping_timeout=700)
        assert_that(
            self.successResultOf(self.reload.reload()), equal_to(["ping_timeout: 1500 -> 700"])
        )
        assert_that([one.config.ping_timeout for one in self.switched], equal_to([0.7]))
        events = self.world["flip1"].running_node.journal.events(50)
        text = "configuration changed: ping_timeout: 1500 -> 700"
        assert_that([(one.kind, one.text) for one in events], has_items(("reloaded", text)))
        assert_that(self.successResultOf(self.reload.reload()), empty())

    def test_event_lists_only_the_first_changes(self) -> None:
        self.begin()
        self.description["cluster"]["config"] = {f"p{number}": 1 for number in range(30)}
        self.write()
        self.successResultOf(self.reload.reload())
        events = self.world["flip1"].running_node.journal.events(50)
        (text,) = (event.text for event in events if event.kind == "reloaded")
        assert_that(text.split("; ")[10:], equal_to(["and more"]))

    def test_all_errors_in_the_file_are_reported_together(self) -> None:
        self.begin()
        self.write(quorum=9, ping_timeout="soon")
        refusal = self.refused()
        for setting in ("quorum", "ping_timeout"):
            assert_that(refusal, contains_string(setting))
        (self.directory / "ip_up").chmod(0o600)
        self.write()
        assert_that(self.refused(), contains_string("ip_up"))

    def test_failed_switch_keeps_the_old_configuration_active(self) -> None:
        self.begin()
        self.write(ping_timeout=700)
        self.refusal = CannotListen("(taken)")
        self.failureResultOf(self.reload.reload(), CannotListen)
        self.refusal = None
        assert_that(
            self.successResultOf(self.reload.reload()), equal_to(["ping_timeout: 1500 -> 700"])
        )

    def test_removing_a_server_is_refused_while_it_runs(self) -> None:
        """The removed node would keep its resources."""
        self.begin()
        servers = {id: one for id, one in self.description["servers"].items() if id != "flip2"}
        self.write(servers=servers)
        assert_that(self.refused(), string_contains_in_order("flip2", "still running"))
        self.world["flip2"].leave()
        await_end(self.world, self.world["flip2"], 10)
        self.world.run(5)
        self.successResultOf(self.reload.reload())

    def test_adding_a_server_is_refused_during_an_unfinished_rollout(self) -> None:
        self.begin()
        description = copy.deepcopy(self.description)
        description["cluster"]["system"]["ip"]["data"].append("192.168.0.3")
        base = self.world.configure(description)
        self.world.reload("flip", base)
        self.world.run(2)
        del self.description["quorum"]
        server = {"flip3": {"ip": "10.0.0.4", "port": 2200}}
        self.write(servers=self.description["servers"] | server)
        assert_that(self.refused(), string_contains_in_order("flip ", "third configuration"))

    def test_following_a_revision_does_not_read_the_file(self):
        """Node-local settings change only when the node is reloaded."""
        self.begin()
        self.write(log_level="debug")
        revision = first(shared(self.description), dict.fromkeys(self.description["servers"], ""))
        self.successResultOf(Deferred.fromCoroutine(self.reload.follow(revision)))
        assert_that(self.switched[-1].config.log_level, equal_to("info"))

    def test_concurrent_reloads_run_one_after_the_other(self):
        self.begin()
        waiting = []

        def in_thread(work, *args):
            waiting.append(Deferred())
            return waiting[-1].addCallback(lambda _: work(*args))

        self.reload.in_thread = in_thread
        file = self.description | {"ping_timeout": 700}
        one, other = self.reload.take(file), self.reload.take(file)
        for _ in ("build", "look for unsafe set-ups", "list the changes"):
            assert_that(len(waiting), equal_to(1))
            waiting.pop().callback(None)
        assert_that(self.successResultOf(one), equal_to(["ping_timeout: 1500 -> 700"]))
        while waiting:
            waiting.pop().callback(None)
        assert_that(self.successResultOf(other), empty())
