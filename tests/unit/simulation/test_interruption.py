"""Tests for `flip.simulation.playback`."""

from __future__ import annotations

import os
import signal

from hamcrest import assert_that, calling, equal_to, same_instance
from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.playback import interruptible
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG
from tests.support.matchers import raises


class InterruptibleTests(SynchronousTestCase):
    """Ctrl-C during a simulation."""

    def setUp(self) -> None:
        before = signal.signal(signal.SIGINT, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGINT, before)
        self.world = World(EXAMPLE_CONFIG)
        self.addCleanup(self.world.close)

    def test_interrupt_ends_the_run_even_if_a_deferred_swallows_it(self) -> None:
        swallowed = []

        def interrupt() -> None:
            deferred = succeed(None).addCallback(lambda _: os.kill(os.getpid(), signal.SIGINT))
            deferred.addErrback(swallowed.append)

        self.world.start()
        self.world.schedule(5.0, interrupt)
        with interruptible(self.world):
            assert_that(calling(self.world.run).with_args(10.0), raises(KeyboardInterrupt))
        assert_that((len(swallowed), self.world.now), equal_to((1, 5.0)))

    def test_signal_handler_is_restored_afterwards(self) -> None:
        with interruptible(self.world):
            pass
        assert_that(signal.getsignal(signal.SIGINT), same_instance(signal.default_int_handler))

    def test_ignored_sigint_stays_ignored(self) -> None:
        """The worker processes of `--repeat` ignore it."""
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        with interruptible(self.world):
            assert_that(signal.getsignal(signal.SIGINT), equal_to(signal.SIG_IGN))
