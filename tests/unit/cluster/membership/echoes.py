"""Fakes of ICMP echo requests and replies."""

import struct

from flip.base.checksum import checksum
from flip.cluster.membership.icmp import Kind
from flip.cluster.membership.witness import Answered


def answer(kind: Kind, packet: bytes) -> bytes:
    """Return the reply to an echo request: the same packet with a different type."""
    blank = bytes([kind.reply, 0, 0, 0]) + packet[4:]
    return blank[:2] + struct.pack(">H", checksum(blank)) + blank[4:]


class FakeEcho:
    """Records the pings."""

    def __init__(self) -> None:
        self.answered: Answered | None = None
        self.asked: list[tuple[str, int]] = []
        self.stopped = False
        self.trouble: str | None = None

    def start(self, answered: Answered) -> None:
        self.answered = answered

    def ask(self, address: str, nonce: int) -> None:
        self.asked.append((address, nonce))

    def stop(self) -> None:
        self.stopped = True

    def answer(self, address: str, nonce: int) -> None:
        assert self.answered is not None
        self.answered(address, nonce)
