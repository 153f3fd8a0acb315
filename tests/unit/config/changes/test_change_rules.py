"""Tests for `flip.config.changes.rules`: allowed live changes, and their descriptions."""

from __future__ import annotations

import copy
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_length,
    only_contains,
    starts_with,
)
from hypothesis import given
from hypothesis import strategies as st

from flip.config import Config
from flip.config.changes.rules import changes, counts_otherwise, obstacles
from tests.support.samples import examples
from tests.unit.config.case import ConfigurationCase

Change = Callable[[dict[str, Any]], Any]


class ChangeCase(ConfigurationCase):
    """Compares a configuration with its successor."""

    def pair(self, change: Change) -> tuple[Config, Config]:
        """Return the configuration before and after a change."""
        before, good = self.load(), self.description
        self.description = copy.deepcopy(good)
        change(self.description)
        after, self.description = self.load(), good
        return before, after

    def refused(self, change: Change) -> list[str]:
        """Return the reasons why a change cannot be applied to a running cluster."""
        return [str(one.problem) for one in obstacles(*self.pair(change))]


class ObstacleTests(ChangeCase):
    """Changes that a running cluster refuses."""

    def server(self, *ids: str) -> Change:
        """Return a change that adds servers and uses the default quorum."""

        def add(description: dict[str, Any]) -> None:
            for number, id in enumerate(ids):
                description["servers"][id] = {"ip": "127.0.0.1", "port": 2300 + number}
            del description["quorum"]

        return add

    def test_adding_one_server_is_allowed(self) -> None:
        """Old and new quorums still intersect."""
        assert_that(self.refused(self.server("a")), empty())

    def test_adding_two_servers_is_refused(self) -> None:
        """Two of the old three and three of the new five would be disjoint quorums."""
        [refusal] = self.refused(self.server("a", "b"))
        assert_that(refusal, contains_string("add or remove one server at a time"))

    def test_replacing_a_server_in_one_step_is_refused(self) -> None:

        def exchange(description: dict[str, Any]) -> None:
            description["servers"]["a"] = description["servers"].pop("flip2")

        assert_that(self.refused(exchange), has_length(1))

    def test_adding_a_server_without_raising_the_quorum_is_refused(self) -> None:
        """A quorum of 2 of 4 would let both halves serve."""
        description = self.server("a")

        def add(new: dict[str, Any]) -> None:
            description(new)
            new["quorum"] = 2

        [refusal] = self.refused(add)
        assert_that(refusal, contains_string("set quorum to at least 3"))

    def test_lease_voters_change_one_at_a_time(self) -> None:
        servers = {f"s{n}": {"ip": "127.0.0.1", "port": 2300 + n} for n in range(5)}
        self.servers |= servers
        del self.description["quorum"]
        system = self.systems["ip"]
        system |= {"exclusive": True, "voters": ["s0", "s1", "s2"]}

        def vote(*ids: str) -> Change:
            return lambda new: new["cluster"]["system"]["ip"].update(voters=[*ids])

        assert_that(self.refused(vote("s0", "s1", "s2", "s3")), empty())
        for voters in (("s0", "s1", "s3"), ("s0", "s1", "s2", "s3", "s4"), ("s0",)):
            [refusal] = self.refused(vote(*voters))
            assert_that(refusal, contains_string("one voter at a time"))

    def test_key_rotation_cannot_skip_a_step(self) -> None:
        """Every node must have a key before any node encrypts with it."""
        old = self.description["key"]
        new = "another horse battery staple"
        steps = [old, [old, new], [new, old], new]
        for before, after in pairwise(steps):
            self.description["key"] = before
            assert_that(self.refused(lambda one, key=after: one.update(key=key)), empty())
        self.description["key"] = old
        for key in (new, [new, old]):
            [refusal] = self.refused(lambda one, key=key: one.update(key=key))
            assert_that(refusal, contains_string('["OLD", "NEW"]'))

    def test_changing_state_dir_needs_a_restart(self) -> None:
        [refusal] = self.refused(lambda new: new.update(state_dir="/elsewhere"))
        assert_that(refusal, all_of(starts_with("state_dir: "), contains_string("restart")))

    @examples(100)
    @given(before=st.integers(1, 9), first=st.integers(0, 9), after=st.integers(1, 9))
    def test_server_change_is_refused_exactly_if_quorums_can_be_disjoint(
        self, before: int, first: int, after: int
    ) -> None:
        former = [f"s{n}" for n in range(before)]
        new = [f"s{n}" for n in range(first, first + after)]

        def made(ids: list[str]) -> Config:
            servers = {id: {"ip": "127.0.0.1", "port": 2300 + int(id[1:])} for id in ids}
            self.description["servers"] = servers
            self.description["cluster"] = {"system": {}}
            self.description["state_dir"] = "/state"
            self.description.pop("quorum", None)
            return self.load(ids[0])

        one, other = made(former), made(new)
        disjoint = one.quorum + other.quorum <= len({*former, *new})
        assert_that(bool([*obstacles(one, other)]), equal_to(disjoint))


class ChangeTests(ChangeCase):
    """Descriptions of changes."""

    def test_identical_configurations_have_no_changes(self) -> None:
        before, after = self.pair(lambda new: None)
        assert_that(changes(before, after), empty())
        assert_that(counts_otherwise(before, after), equal_to(False))

    def test_changes_name_written_settings_not_derived_ones(self) -> None:
        self.description["cluster"]["system"]["ip"] = {
            "type": "shard",
            "provider": "address",
            "config": {"interface": "eth0"},
            "data": ["192.168.0.1"],
        }
        for name, value in (
            ("config", {"interface": "eth0", "kernel_lease": 3000}),
            ("data", [{"id": "192.168.0.1", "config": {"label": "one"}}]),
            ("verify", {"tcp": "127.0.0.1:80", "interval": 30_000}),
        ):
            pair = self.pair(
                lambda new, to={name: value}: new["cluster"]["system"]["ip"].update(to)
            )
            assert_that(changes(*pair), only_contains(starts_with(f"cluster.system.ip.{name}.")))

    def test_changes_are_listed_by_location(self) -> None:
        def change(new: dict[str, Any]) -> None:
            new |= {"key": [new["key"], "another horse battery staple"], "ping_timeout": 700}
            new["servers"]["flip2"] |= {"port": 2204, "systems": ["job"]}
            new["servers"]["flip3"] = {"ip": "127.0.0.1", "port": 2205}
            system = new["cluster"]["system"]
            system["ip"]["data"] = ["192.168.0.2", "192.168.0.3"]
            system["ip"]["hook_timeout"] = 700
            system["job"] = {"alive": "a", "down": "b", "type": "failover", "data": []}

        found = changes(*self.pair(change))
        assert_that(
            found,
            contains_exactly(
                "key: changed (value hidden)",
                "ping_timeout: 1500 -> 700",
                "servers: flip3 added",
                "servers.flip2.port: 2202 -> 2204",
                'servers.flip2.systems: [] -> ["job"]',
                *[starts_with("servers.flip3.")] * 3,
                "cluster.system: job added",
                "cluster.system.ip.data: 192.168.0.3 added",
                "cluster.system.ip.data: 192.168.0.1 removed",
                "cluster.system.ip.hook_timeout: 10000 -> 700",
                'cluster.system.job.alive: (not set) -> "a"',
                *[starts_with("cluster.system.job.")] * 6,
            ),
        )

    def test_order_of_the_systems_of_a_server_is_no_change(self) -> None:
        """A merge sorts them."""
        self.systems["job"] = self.systems["ip"] | {"data": ["job"]}
        self.servers["flip2"]["systems"] = ["job", "ip"]
        found = changes(*self.pair(lambda new: new["servers"]["flip2"]["systems"].sort()))
        assert_that(found, empty())

    def test_reordered_data_is_a_change(self) -> None:
        """The order affects placement."""
        found = changes(*self.pair(lambda new: new["cluster"]["system"]["ip"]["data"].reverse()))
        assert_that(found, equal_to(["cluster.system.ip.data: reordered"]))
