"""Tests for `flip.config.changes.rules`: what may follow on a running cluster, and what changes."""

from __future__ import annotations

import copy
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_length
from hypothesis import given, settings
from hypothesis import strategies as st

from flip.config import Config
from flip.config.changes.rules import changes, counts_otherwise, obstacles
from tests.config.case import ConfigurationCase
from tests.samples import examples

Change = Callable[[dict[str, Any]], Any]


class SuccessionCase(ConfigurationCase):
    """Two configurations, one after the other."""

    def pair(self, change: Change) -> tuple[Config, Config]:
        """The good one, and what a change makes of it."""
        before, good = self.load(), self.description
        self.description = copy.deepcopy(good)
        change(self.description)
        after, self.description = self.load(), good
        return before, after

    def refused(self, change: Change) -> list[str]:
        """Why a change needs a restart, or another change before it."""
        return [str(one.problem) for one in obstacles(*self.pair(change))]


class ObstacleTests(SuccessionCase):
    """What must not follow."""

    def server(self, *ids: str) -> Change:
        """Some servers more."""

        def add(description: dict[str, Any]) -> None:
            for number, id in enumerate(ids):
                description["servers"][id] = {"ip": "127.0.0.1", "port": 2300 + number}
            del description["quorum"]

        return add

    def test_one_more(self) -> None:
        """One server more leaves no two groups that could both decide."""
        assert_that(self.refused(self.server("a")), empty())

    def test_two_more(self) -> None:
        """Two of three with the old file, three of five with the new one: two quorums."""
        [refusal] = self.refused(self.server("a", "b"))
        assert_that(refusal, contains_string("add or remove one server at a time"))

    def test_exchanged(self) -> None:
        """One server for another is two changes."""

        def exchange(description: dict[str, Any]) -> None:
            description["servers"]["a"] = description["servers"].pop("flip2")

        assert_that(self.refused(exchange), has_length(1))

    def test_quorum_not_raised(self) -> None:
        """A quorum that stays at 2 of 4 would let both halves serve."""
        description = self.server("a")

        def add(new: dict[str, Any]) -> None:
            description(new)
            new["quorum"] = 2

        [refusal] = self.refused(add)
        assert_that(refusal, contains_string("set quorum to at least 3"))

    def test_voters(self) -> None:
        """The voters of an exclusive system change one at a time, too."""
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

    def test_key(self) -> None:
        """A key is known to everybody before anybody seals with it."""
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

    def test_state(self) -> None:
        """What a node has written down is where it is."""
        [refusal] = self.refused(lambda new: new.update(state_dir="/elsewhere"))
        assert_that(refusal, contains_string("cannot be changed without a restart"))

    @settings(max_examples=examples(100))
    @given(before=st.integers(1, 9), first=st.integers(0, 9), after=st.integers(1, 9))
    def test_law(self, before: int, first: int, after: int) -> None:
        """Of what may follow no two quorums are without a common server."""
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


class ChangeTests(SuccessionCase):
    """What a change is, in words."""

    def test_nothing(self) -> None:
        """The same is no change."""
        before, after = self.pair(lambda new: None)
        assert_that(changes(before, after), empty())
        assert_that(counts_otherwise(before, after), equal_to(False))

    def test_words_of_the_file(self) -> None:
        """What flip makes of a setting is not named beside it, or in its place."""
        self.description["cluster"]["system"]["ip"] = {
            "type": "shard",
            "provider": "address",
            "config": {"interface": "eth0"},
            "data": ["192.168.0.1"],
        }
        for name, value in (
            ("config", {"interface": "eth0", "kernel_lease": 3000}),
            ("data", [{"id": "192.168.0.1", "config": {"label": "one"}}]),
        ):
            pair = self.pair(
                lambda new, to={name: value}: new["cluster"]["system"]["ip"].update(to)
            )
            assert_that(changes(*pair), equal_to([f"cluster.system.ip.{name}: changed"]))

    def test_all(self) -> None:
        """Each part is named by its place; no value is, for the key is one."""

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
                "ping_timeout: changed",
                "key: changed",
                "servers: flip3 added",
                "servers.flip2.port: changed",
                "servers.flip2.systems: changed",
                "cluster.system: job added",
                "cluster.system.ip.data: 192.168.0.3 added",
                "cluster.system.ip.data: 192.168.0.1 removed",
                "cluster.system.ip.hook_timeout: changed",
            ),
        )

    def test_order(self) -> None:
        """The order of data points is told, for it moves them."""
        found = changes(*self.pair(lambda new: new["cluster"]["system"]["ip"]["data"].reverse()))
        assert_that(found, equal_to(["cluster.system.ip.data: reordered"]))
