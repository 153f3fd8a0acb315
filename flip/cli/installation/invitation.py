"""The invitation: the line that carries a configuration and its key to a different host.

It must survive email, chat and terminals. It is therefore case-insensitive base32, any other
characters in it are ignored, and it carries its own length and checksum.
After `MARK` come the header (four bytes each of payload length and CRC-32) and the payload
(compressed JSON), which are encoded separately. In an invitation of 0.4.0, the payload may continue
with further compressed objects, whose members are added to the first.
"""

from __future__ import annotations

import base64
import json
import sys
import zlib
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import Any, BinaryIO

from flip.base.container import Remedy
from flip.config.parsing.document import MAX_SIZE, TOO_LARGE

MARK = b"flipjoin"  # prefix of every invitation
HEAD = 8  # header bytes (13 characters): payload length and checksum
LONGEST = 100_000  # characters of input searched for an invitation
MOST_INPUT = 4 * 1024 * 1024  # bytes read from a pipe or file, including those that are ignored
GUARD_MOUNTS = "guard_mounts"  # the inviting host's choice, which is not a setting
LETTERS = b"abcdefghijklmnopqrstuvwxyz234567"  # the base32 alphabet

_IGNORED_BYTES = bytes(set(range(256)) - {*LETTERS})


def write(content: Any) -> str:
    """Encode a JSON value as an invitation."""
    packed = zlib.compress(json.dumps(content, separators=(",", ":")).encode(), 9)
    head = len(packed).to_bytes(4) + zlib.crc32(packed).to_bytes(4)
    return (MARK + _to_base32(head) + _to_base32(packed)).decode()


def read(lines: Iterable[bytes]) -> Any:
    """Decode the first complete invitation in `lines`, ignoring surrounding text.

    :param lines: consumed only up to the end of the invitation.
    :raises ValueError: there is no valid invitation; the message gives the reason.
    """
    text = b""
    problem = ValueError(f"the input contains no invitation{Remedy.PASS_INPUT}")
    for line in lines:
        letters = line.lower().translate(None, _IGNORED_BYTES)
        if not letters:
            continue
        text += letters
        for start in _starts(text):
            try:
                return _decode_invitation(text[start:])
            except ValueError as error:
                problem = error
        if len(text) > LONGEST:
            break
    raise problem


def from_stdin() -> Iterable[bytes]:
    """Return the lines of standard input; on a terminal, up to the first empty line."""
    if sys.stdin is None:
        return ()
    if not sys.stdin.isatty():
        return _first_lines(sys.stdin.buffer)
    print("Paste the invitation, then press Enter:", file=sys.stderr)
    return takewhile(bytes.strip, sys.stdin.buffer)  # a blank line strips to a false value


def _first_lines(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the lines in the first `MOST_INPUT` bytes of a stream, which may be endless."""
    left = MOST_INPUT
    while line := stream.readline(left):
        left -= len(line)
        yield line


def _starts(text: bytes) -> Iterable[int]:
    """Yield the offset after each occurrence of `MARK`."""
    start = text.find(MARK)
    while start >= 0:
        yield start + len(MARK)
        start = text.find(MARK, start + 1)


def _decode_invitation(text: bytes) -> Any:
    """Decode the invitation in the base32 text that follows a `MARK`."""
    head_length = _base32_length(HEAD)
    # An incomplete header counts as empty, and is reported below.
    head = _from_base32(text[:head_length]) if len(text) >= head_length else b""
    payload_length = _base32_length(int.from_bytes(head[:4]))
    packed = text[head_length : head_length + payload_length]
    if not head or len(packed) < payload_length:
        raise ValueError("the invitation is truncated; copy the whole line, or use a pipe")
    content = _from_base32(packed)
    if zlib.crc32(content) != int.from_bytes(head[4:]):
        raise ValueError("the invitation is corrupted; copy it again")
    parts = _decompressed(content)
    value = json.loads(next(parts, b""))
    for part in parts:
        value |= json.loads(part)
    return value


def _decompressed(content: bytes) -> Iterator[bytes]:
    """Yield the content of each zlib stream, up to the size of a configuration file in all."""
    room = MAX_SIZE
    while content:
        stream = zlib.decompressobj()
        part = stream.decompress(content, room + 1)
        room -= len(part)
        if room < 0:
            raise ValueError(f"the invitation is {TOO_LARGE}; use one that flip has printed")
        yield part
        content = stream.unused_data


def _base32_length(size: int) -> int:
    """Return the number of base32 characters that encode `size` bytes."""
    return (size * 8 + 4) // 5  # five bits per character, rounded up


def _to_base32(content: bytes) -> bytes:
    return base64.b32encode(content).rstrip(b"=").lower()


def _from_base32(letters: bytes) -> bytes:
    """Decode base32 whose padding to a multiple of eight characters has been removed."""
    return base64.b32decode(letters.upper() + b"=" * (-len(letters) % 8))
