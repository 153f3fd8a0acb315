"""The guard's end of its connection, with a daemon that does not read."""

from __future__ import annotations

import selectors
import socket

from hamcrest import assert_that, equal_to, greater_than, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.loop import KEPT, Channel
from flip.guard.messages import Ended, OutputLine, decode_report, encode

MANY = 20_000  # short lines that the buffer of a socket holds
LINE = OutputLine("ip", "down", "a", False, "x" * 1000)


class ChannelTests(SynchronousTestCase):
    """The channel never blocks."""

    def setUp(self) -> None:
        self.selector = selectors.DefaultSelector()
        self.addCleanup(self.selector.close)
        ours, self.daemon = socket.socketpair()
        self.daemon.settimeout(10)
        self.addCleanup(ours.close)
        self.addCleanup(self.daemon.close)
        self.lines: list[bytes] = []
        self.losses = 0
        self.channel = Channel(ours, self.selector, self.lines.append, self.lost)

    def lost(self) -> None:
        self.losses += 1

    def poll(self) -> None:
        """Run one iteration of the loop without waiting."""
        for key, _ in self.selector.select(0):
            key.data()

    def test_fragmented_input_is_split_into_lines(self) -> None:
        for piece in (b"one\ntw", b"", b"o", b"\nthr", b"ee\n"):
            self.daemon.sendall(piece)
            self.poll()
        assert_that(self.lines, equal_to([b"one", b"two", b"three"]))

    def test_disconnect_is_reported_once_after_the_last_line(self) -> None:
        self.daemon.sendall(b"one\n")
        self.daemon.close()
        for _ in range(3):
            self.poll()
        assert_that((self.lines, self.losses), equal_to(([b"one"], 1)))
        self.channel.send(LINE)
        self.channel.close()
        assert_that(self.losses, equal_to(1))

    def test_backlog_and_disconnect_are_read_in_one_iteration(self) -> None:
        """Orders of a dead daemon must not be executed before its death is known."""
        self.daemon.sendall(b"one\n" * MANY)
        self.daemon.close()
        self.poll()
        assert_that((len(self.lines), self.losses), equal_to((MANY, 1)))

    def test_orders_arrive_although_the_daemon_died_with_unread_reports(self) -> None:
        self.channel.send(LINE)
        self.daemon.sendall(b"one\n")
        self.daemon.close()
        for _ in range(3):
            self.channel.send(LINE)
            self.poll()
        assert_that((self.lines, self.losses), equal_to(([b"one"], 1)))

    def test_full_buffer_drops_hook_output_but_never_results(self) -> None:
        for _ in range(3 * KEPT // 1000):
            self.channel.send(LINE)
        self.channel.send(Ended(7, None, 0.5))
        received = b""
        last = encode(Ended(7, None, 0.5)) + b"\n"
        while not received.endswith(last):
            received += self.daemon.recv(1 << 20)
            self.poll()
        assert_that(len(received), greater_than(KEPT))
        assert_that(len(received), less_than(2 * KEPT))
        reports = [decode_report(line) for line in received.splitlines()]
        assert_that(set(reports[:-1]), equal_to({LINE}))
