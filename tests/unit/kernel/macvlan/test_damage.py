"""The whole kernel layer, with random corruption of every message."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.interface import PROTOCOL, AddAddress, Address, RemoveAddress
from flip.kernel.netlink.exchange import ANSWER_LIMIT, ATTEMPTS
from tests.support.samples import examples
from tests.unit.kernel.scripted import Entry, Harness

ADDRESSES = [Address("eth0", "10.0.0.1", 32), Address("eth0", "fd00::1", 128)]
# The offset of each corruption and the new byte; None truncates the message there.
damages = st.lists(
    st.tuples(st.integers(0, 160), st.none() | st.sampled_from((0, 1, 4, 127, 128, 255))),
    max_size=3,
)


def damaged(datagram: bytes, damage: list[tuple[int, int | None]]) -> bytes:
    """Return the datagram with bytes changed, or truncated."""
    changed = bytearray(datagram)
    for at, byte in damage:
        at = at % len(changed) if changed else 0
        if byte is None:
            del changed[at:]
        elif changed:
            changed[at] = byte
    return bytes(changed)


class DamageTests(SynchronousTestCase):
    """Corrupted replies, dumps and notifications."""

    @examples(150)
    @given(st.lists(damages, min_size=1, max_size=12), damages)
    def test_corruption_ends_each_change_with_success_or_an_address_error(
        self, answers: list[list[tuple[int, int | None]]], news: list[tuple[int, int | None]]
    ) -> None:
        harness = Harness()
        self.successResultOf(harness.kernel.start())
        harness.host.add((2, b"\x0a\0\0\x09", 32), Entry(60, 60, 0, b"eth0:flip", PROTOCOL))
        queue = harness.host.sock("notifications").queue
        queue.append((damaged(queue.pop()[0], news), (0, 0)))  # type: ignore[index]
        left = [*answers]
        harness.host.answers = lambda datagram: [damaged(datagram, left.pop() if left else [])]
        changes = [*map(AddAddress, ADDRESSES), *map(RemoveAddress, ADDRESSES)]
        done: Deferred[list[AddressError | None]] = harness.kernel.apply(changes)
        # Each corrupted reply may be one that the exchange waits for in vain.
        for _ in range(3 * ATTEMPTS + len(answers) * int(ANSWER_LIMIT)):
            harness.advance(1.1)
        for error in self.successResultOf(done):
            assert_that(error is None or str(error).startswith("An address operation failed"))
        harness.kernel.stop()
        harness.advance()
        assert_that(harness.reactor.readers, empty())
        assert_that(self.flushLoggedErrors(), equal_to([]))
