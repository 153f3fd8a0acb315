"""Tests for `flip.adapters.reconfiguration`."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, empty, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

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
