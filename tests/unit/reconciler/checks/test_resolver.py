"""Tests for the lookup of names, with threads that really hang."""

from __future__ import annotations

import socket
from collections.abc import Callable
from queue import SimpleQueue
from threading import Event
from threading import enumerate as all_threads
from typing import Any

from hamcrest import assert_that, empty, equal_to
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.trial.unittest import SynchronousTestCase

from flip.process import reexec
from flip.reconciler.checks.resolver import ThreadedResolver
from tests.unit.reconciler.checks.fakes import Receiver

V4 = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("192.0.2.1", 0))
V6 = (socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("fe80::1", 0, 0, 2))


class ResolverTests(SynchronousTestCase):
    """A resolver whose lookups block until the test releases them."""

    def setUp(self) -> None:
        self.calls: SimpleQueue[tuple[Callable[..., None], Any]] = SimpleQueue()
        self.asked: list[str] = []
        self.answered = Event()
        self.addCleanup(self.answered.set)
        self.names = ThreadedResolver(self, self.getaddrinfo)

    def callFromThread(self, call: Callable[..., None], *args: Any) -> None:
        self.calls.put((call, args))

    def getaddrinfo(self, name: str, port: int, **_: Any) -> list[Any]:
        self.asked.append(name)
        self.answered.wait()
        if name != "db.example":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [V4, V6]

    def ask(self, name: str = "db.example", **options: Any) -> Receiver:
        receiver = Receiver()
        self.names.resolveHostName(receiver, name, 5432, **options)
        return receiver

    def answer(self) -> None:
        """Release the lookup, and deliver its result as the reactor would."""
        self.answered.set()
        call, args = self.calls.get(timeout=60)
        call(*args)

    def test_all_addresses_are_returned_with_the_requested_port(self) -> None:
        receiver = self.ask()
        assert_that([receiver.name, receiver.complete], equal_to(["db.example", False]))
        self.answer()
        expected = [
            IPv4Address("TCP", "192.0.2.1", 5432),
            IPv6Address("TCP", "fe80::1", 5432, 0, 2),
        ]
        assert_that([receiver.addresses, receiver.complete], equal_to([expected, True]))

    def test_addresses_are_filtered_by_the_requested_type(self) -> None:
        receiver = self.ask(addressTypes=[IPv4Address])
        self.answer()
        assert_that(receiver.addresses, equal_to([IPv4Address("TCP", "192.0.2.1", 5432)]))

    def test_unknown_name_has_no_addresses(self) -> None:
        receiver = self.ask("unknown.example")
        self.answer()
        assert_that([receiver.addresses, receiver.complete], equal_to([[], True]))

    def test_repeated_lookups_of_a_hanging_name_share_one_daemon_thread(self) -> None:
        before = set(all_threads())
        receivers = [self.ask() for _ in range(20)]
        assert_that([one.daemon for one in set(all_threads()) - before], equal_to([True]))
        self.answer()
        assert_that([one.complete for one in receivers], equal_to(20 * [True]))
        assert_that(self.asked, equal_to(["db.example"]))

    def test_failure_to_start_a_thread_completes_without_addresses(self) -> None:

        class Thread:
            def __init__(self, **_: Any) -> None: ...

            def start(self) -> None:
                raise RuntimeError("can't start new thread")

        self.patch(reexec, "Thread", Thread)
        for _ in range(2):
            receiver = self.ask()
            assert_that(receiver.complete, equal_to(True))
            assert_that(receiver.addresses, empty())
