"""Descriptors that are closed and opened in one iteration of the real reactor."""

from __future__ import annotations

import os
from collections.abc import Callable

from hamcrest import assert_that, equal_to, less_than
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReadDescriptor
from twisted.trial.unittest import TestCase
from zope.interface import implementer

from flip.base.descriptors import free

COUNT = 20  # pipes that hang up at once


@implementer(IReadDescriptor)
class PipeReader:
    """The reading end of a pipe."""

    def __init__(self, lost: Callable[[PipeReader], None]) -> None:
        self.fd, self.end = os.pipe()
        self._lost = lost
        reactor.addReader(self)

    def fileno(self) -> int:
        return self.fd

    def logPrefix(self) -> str:
        return "pipe"

    def doRead(self) -> None:
        os.read(self.fd, 1)

    def connectionLost(self, reason: object) -> None:
        self._lost(self)

    def close(self) -> None:
        free(reactor, self, lambda: os.close(self.fd))


class DescriptorReuseTests(TestCase):
    """A reactor iteration in which descriptor numbers are freed and reused."""

    def test_new_descriptor_gets_no_event_of_a_closed_one(self) -> None:
        wrongly_lost: list[PipeReader] = []
        fresh: list[PipeReader] = []
        done: Deferred[None] = Deferred()

        def lost(reader: PipeReader) -> None:
            if fresh:
                return
            for old in readers:  # as when a process with several pipes exits
                old.close()
            fresh.extend(PipeReader(wrongly_lost.append) for _ in range(COUNT))
            reactor.callLater(0, reactor.callLater, 0, done.callback, None)

        readers = [PipeReader(lost) for _ in range(COUNT)]
        for reader in readers:
            os.close(reader.end)

        def check(_: None) -> None:
            assert_that(wrongly_lost, equal_to([]))
            for reader in fresh:
                reader.close()
                os.close(reader.end)

        return done.addCallback(check)

    def test_closed_descriptors_are_reusable_in_the_next_iteration(self) -> None:
        numbers = []
        done: Deferred[None] = Deferred()

        def again() -> None:
            if len(numbers) == 100:
                done.callback(None)
                return
            reader = PipeReader(lambda reader: None)
            numbers.append(reader.fd)
            os.close(reader.end)
            reader.close()
            reactor.callLater(0, again)

        again()
        return done.addCallback(lambda _: assert_that(len(set(numbers)), less_than(10)))
