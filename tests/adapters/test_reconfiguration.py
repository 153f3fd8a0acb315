"""Tests for the released signatures of `flip.reconfiguration` and `flip.config`."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Addressing, RouteOrRule
from flip.reconfiguration.file_watch import FileWatch


class FileWatchTests(SynchronousTestCase):
    """The released constructor, which takes no clock."""

    def test_uses_the_clock_of_a_node_that_starts_later(self) -> None:
        parts, observers = SimpleNamespace(), list[Any]()
        released: Any = FileWatch
        node = SimpleNamespace(on_followed=observers.append)
        watch = released(lambda: parts, node=node, config_commands=None)
        parts.clock = Clock()
        observers[0]()
        assert_that(parts.clock.getDelayedCalls(), has_length(1))
        watch.stop()
        assert_that(parts.clock.getDelayedCalls(), empty())


class ReleasedKeywordTests(SynchronousTestCase):
    """The released field names of configuration values."""

    def test_route_accepts_its_released_keyword(self) -> None:
        released: Any = RouteOrRule
        route = released("routes", {}, spots=frozenset({("eth0", "192.0.2.10")}))
        assert_that(route.addresses, has_length(1))
        assert_that(route.spots, equal_to(route.addresses))

    def test_replace_accepts_a_released_field(self) -> None:
        before: Any = Addressing(0, False, "take", (), 0.0)
        after = replace(before, companions=(RouteOrRule("routes", {}, frozenset()),))
        assert_that(after.routes_and_rules, has_length(1))
