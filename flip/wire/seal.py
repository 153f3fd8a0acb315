"""The seal on every packet: who sent it, unaltered, and never twice.

AES-256-SIV (RFC 5297) under a subkey of one sender's one life (HKDF-SHA256, RFC 5869).
The header is in clear and authenticated, and has a counter:

    version 1 | channel 1 | length of sender 1 | sender | boot 8 | counter 8

The version byte says how to read everything after it. A node opens versions
`OLDEST_VERSION` to `PROTOCOL_VERSION`; its record announces the newest. Version 1 has
AES-256-GCM with the counter as nonce: a virtual machine that is reverted to a snapshot of its
memory counts from there again, and two packets under one nonce give GCM's authentication key
away. SIV gives away no more than that two packets are equal. So version 1 is for members that
speak nothing else, and for the first words to a life of which nothing is known yet.
"""

from __future__ import annotations

import base64
import binascii
import enum
import hashlib
import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, AESSIV
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from flip.errors import (
    MalformedPacket,
    ReplayedPacket,
    RevokedKeyPacket,
    UnauthenticPacket,
    UnknownProtocolVersion,
    UnknownSender,
    WireError,
)

PROTOCOL_VERSION = 2
OLDEST_VERSION = 1
VERSIONS = range(OLDEST_VERSION, PROTOCOL_VERSION + 1)
KEY_SIZE = 32
TAG_SIZE = 16
LIVES = 4  # of one sender, whose replay windows are remembered

Ciphers = Callable[[bytes, str, int], "Cipher"]

_BOOT_AND_COUNTER = struct.Struct(">QQ")
_NONCE_PREFIX = bytes(4)  # a nonce has 12 bytes, a counter 8

WIDTH = 4096  # counters below the highest that may still arrive late


class Transport(enum.IntEnum):
    """Where a packet travels: one sealed for UDP is refused on TCP."""

    UDP = 0
    TCP = 1


class Opened(NamedTuple):
    """An authentic packet.

    :ivar key: the one that opened it.
    """

    sender: str
    boot: int
    payload: bytes
    key: bytes


@lru_cache(maxsize=8)
def stretch(key: str) -> bytes:
    """The 32 bytes of a configured key.

    Base64 of 32 bytes (``flip keygen``) is used as it is; anything else is a
    passphrase and stretched with scrypt (RFC 7914), once: that takes 50 ms.
    """
    try:
        decoded = base64.b64decode(key, validate=True)
    except (binascii.Error, ValueError):
        decoded = b""
    if len(decoded) == KEY_SIZE:
        return decoded
    return hashlib.scrypt(key.encode(), salt=b"flip", n=2**14, r=8, p=1, dklen=KEY_SIZE)


@dataclass(slots=True)
class _Life:
    """What is remembered of one life of a sender."""

    ciphers: list[Cipher]
    windows: list[ReplayWindow | None] = field(default_factory=lambda: [None] * len(Transport))

    def window(self, channel: Transport) -> ReplayWindow:
        """The window of one channel, made when its first packet comes."""
        window = self.windows[channel]
        if window is None:
            window = self.windows[channel] = ReplayWindow()
        return window


_NONE: dict[int, _Life] = {}


class Cipher:
    """What seals and opens the packets of one life of a sender, in every version."""

    __slots__ = ("_gcm", "_siv")

    def __init__(self, key: bytes, sender: str, boot: int) -> None:
        life = b"\0" + boot.to_bytes(8, "big") + sender.encode()
        self._gcm = AESGCM(_subkey(key, b"flip packet" + life, KEY_SIZE))
        self._siv = AESSIV(_subkey(key, b"flip packet 2" + life, 2 * KEY_SIZE))

    def encrypt(self, header: bytes, payload: bytes) -> bytes:
        """Seal a payload, as the version in its header has it."""
        if header[0] == 1:
            return self._gcm.encrypt(_NONCE_PREFIX + header[-8:], payload, header)
        return self._siv.encrypt(payload, [header])

    def decrypt(self, header: bytes, sealed: bytes) -> bytes:
        """The payload behind a header.

        :raises InvalidTag: it was not sealed by this life, or is not as it was.
        """
        if header[0] == 1:
            return self._gcm.decrypt(_NONCE_PREFIX + header[-8:], sealed, header)
        return self._siv.decrypt(sealed, [header])


def _subkey(key: bytes, info: bytes, size: int) -> bytes:
    return HKDF(algorithm=SHA256(), length=size, salt=None, info=info).derive(key)


class Seal:
    """Seals this life's packets and opens those of the members.

    :param keys: 32 bytes each; the first seals, all open.
    :param boot: this life's random identity, 64 bits.
    :param members: whose packets are opened at all.
    :param ciphers: makes a `Cipher`; many nodes in one process may share them.
    :param wall: seconds of the wall clock, for `renumber`.
    :ivar revoked: former keys. Over TCP, a packet in one of them is recognized but not opened.
    """

    def __init__(
        self,
        keys: Sequence[bytes],
        sender: str,
        boot: int,
        members: Collection[str],
        *,
        ciphers: Ciphers = Cipher,
        wall: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self._keys = tuple(keys)
        self._sender = sender
        self._boot = boot
        self._counter = 0
        self._ciphers = ciphers
        self._wall = wall
        self._lives: dict[str, dict[int, _Life]] = {}  # of each sender, the oldest first
        self._kept: dict[str, int] = {}
        self._spoken: dict[str, int] = {}  # to whom in which version
        self._own = {key: ciphers(key, sender, boot) for key in self._keys}
        self._cipher = self._own[self._keys[0]]
        self._headers = {
            (version, channel): _header(version, channel, sender)
            for version in VERSIONS
            for channel in Transport
        }
        self._senders = _senders(tuple(members))
        self.revoked: Sequence[bytes] = ()
        self.overhead = (
            len(self._headers[OLDEST_VERSION, Transport.UDP]) + _BOOT_AND_COUNTER.size + TAG_SIZE
        )

    def switch(
        self, keys: Sequence[bytes], members: Collection[str], guests: Collection[str] = ()
    ) -> None:
        """Go by other keys and members; what was opened before is still not opened twice.

        :param guests: who is heard over TCP only, for they are to become members.
        """
        self.admit(members, guests)
        if tuple(keys) == self._keys:
            return
        self._keys = tuple(keys)
        self._own = {key: self._ciphers(key, self._sender, self._boot) for key in self._keys}
        self._cipher = self._own[self._keys[0]]
        for sender, lives in self._lives.items():
            for boot, life in lives.items():
                life.ciphers = [self._ciphers(key, sender, boot) for key in self._keys]

    def admit(self, members: Collection[str], guests: Collection[str]) -> None:
        """Open the packets of `members`, and over TCP those of `guests` as well."""
        by_udp, _ = _senders(tuple(members))
        _, by_tcp = _senders((*members, *guests))
        self._senders = by_udp, by_tcp

    def seal(self, payload: bytes, channel: Transport, peer: str, key: bytes = b"") -> bytes:
        """One packet, in the version that `speak` was told of `peer`, or the oldest.

        :param payload: at least a byte, as every message is.
        :param key: the one that opened what this answers, for a peer that may know no other.
        """
        self._counter += 1
        start = self._headers[self.spoken(peer), channel]
        header = start + _BOOT_AND_COUNTER.pack(self._boot, self._counter)
        cipher = self._own.get(key, self._cipher)
        if key and key in self.revoked:
            cipher = self._ciphers(key, self._sender, self._boot)
        return header + cipher.encrypt(header, payload)

    def renumber(self) -> None:
        """Go on with numbers that no packet of this life has had.

        A virtual machine that is reverted to a snapshot of its memory would use them again, and
        be a replay to everybody. At less than a packet per microsecond the clock is ahead of all.
        """
        self._counter = max(self._counter, int(self._wall() * 1_000_000))

    def unseal(self, packet: bytes, channel: Transport) -> Opened:
        """Authenticate and open one packet.

        :raises MalformedPacket: there is no whole header, or it is for the other channel.
        :raises UnknownProtocolVersion: this node does not speak that version.
        :raises UnknownSender: the sender is not a member.
        :raises UnauthenticPacket: none of the keys opens it.
        :raises RevokedKeyPacket: only a revoked key does.
        :raises ReplayedPacket: it was opened before, or is too old to tell.
        """
        named = 3 + packet[2] if len(packet) > 2 else 3
        end = named + _BOOT_AND_COUNTER.size
        sender = self._senders[channel].get(packet[:named])
        if sender is None or len(packet) < end + TAG_SIZE:
            raise _unreadable(packet, channel)
        boot, counter = _BOOT_AND_COUNTER.unpack_from(packet, named)
        if boot == self._boot and sender == self._sender:
            raise ReplayedPacket("(an echo of this node itself)")
        life = self._lives.get(sender, _NONE).get(boot)
        ciphers = life.ciphers if life else [self._ciphers(key, sender, boot) for key in self._keys]
        header = packet[:end]
        try:
            payload, key = _open(ciphers, header, packet[end:], sender)
        except UnauthenticPacket:
            if channel is Transport.UDP:
                raise
            former = [self._ciphers(key, sender, boot) for key in self.revoked]
            _, key = _open(former, header, packet[end:], sender)
            raise RevokedKeyPacket(sender, self.revoked[key]) from None
        if life is None:
            life = self._lives.setdefault(sender, {})[boot] = _Life(ciphers)
            self._forget_lives(sender)
        if not life.window(channel).admit(counter):
            raise ReplayedPacket(f"(number {counter} of {sender})")
        return Opened(sender, boot, payload, self._keys[key])

    def speak(self, peer: str, version: int) -> None:
        """From now on seal for `peer` in this version, or the newest before it that is known."""
        self._spoken[peer] = min(version, PROTOCOL_VERSION)

    def spoken(self, peer: str) -> int:
        """In which version this node speaks to `peer`."""
        return self._spoken.get(peer, OLDEST_VERSION)

    def keep(self, sender: str, boot: int) -> None:
        """This is the sender's present life: its replay window must not be forgotten.

        Who records the packets of many former lives and plays them again can
        make a node forget former lives only, whose news is old.
        """
        self._kept[sender] = boot

    def _forget_lives(self, sender: str) -> None:
        lives = self._lives[sender]
        if len(lives) > LIVES:
            kept = self._kept.get(sender)
            del lives[next(boot for boot in lives if boot != kept)]


def _header(version: int, channel: Transport, sender: str) -> bytes:
    name = sender.encode()
    return bytes((version, channel, len(name))) + name


@lru_cache(maxsize=8)
def _senders(members: tuple[str, ...]) -> tuple[Mapping[bytes, str], ...]:
    """By channel, the members by the start of their packets."""
    return tuple(
        {_header(version, channel, id): id for version in VERSIONS for id in members}
        for channel in Transport
    )


def _unreadable(packet: bytes, channel: Transport) -> WireError:
    """What is wrong with a packet that has no whole header of a member of the cluster."""
    if len(packet) < 3:
        return MalformedPacket(f"({len(packet)} bytes)")
    version, sealed_for, length = packet[:3]
    if not OLDEST_VERSION <= version <= PROTOCOL_VERSION:
        return UnknownProtocolVersion(
            f"(version {version}; this node speaks {OLDEST_VERSION} to {PROTOCOL_VERSION})"
        )
    if sealed_for != channel:
        return MalformedPacket(f"({len(packet)} bytes for channel {sealed_for})")
    if len(packet) < 3 + length + _BOOT_AND_COUNTER.size + TAG_SIZE:
        return MalformedPacket(f"(cut off after {len(packet)} bytes)")
    return UnknownSender(f"({packet[3 : 3 + length].decode(errors='replace')!r})")


def _open(
    ciphers: Sequence[Cipher], header: bytes, sealed: bytes, sender: str
) -> tuple[bytes, int]:
    for key, cipher in enumerate(ciphers):
        try:
            return cipher.decrypt(header, sealed), key
        except InvalidTag:
            continue
    raise UnauthenticPacket(f"(from {sender}, or somebody who says so)")


class ReplayWindow:
    """Which counters of one sender's life have been seen on one channel."""

    __slots__ = ("_highest", "_seen")

    def __init__(self) -> None:
        self._highest = -1
        self._seen = 0  # bit i stands for the counter highest - i

    def admit(self, counter: int) -> bool:
        """Whether a counter is new; it is not any more afterwards."""
        ahead = counter - self._highest
        if ahead > 0:
            self._seen = ((self._seen << ahead) | 1) & _MASK if ahead < WIDTH else 1
            self._highest = counter
            return True
        if -ahead >= WIDTH or self._seen >> -ahead & 1:
            return False
        self._seen |= 1 << -ahead
        return True


_MASK = (1 << WIDTH) - 1
