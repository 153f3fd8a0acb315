"""Classic BPF programs, with which Linux discards a socket's packets before they wake flip."""

from __future__ import annotations

import socket
import struct
from array import array
from collections.abc import Sequence
from typing import Any, Protocol

SO_ATTACH_FILTER = 26

LOAD = 0x20  # BPF_LD|W|ABS: load 4 bytes from the offset in the operand
LOAD_HALF = 0x28  # BPF_LD|H|ABS
LOAD_BYTE = 0x30  # BPF_LD|B|ABS
SET_INDEX = 0x01  # BPF_LDX|W|IMM: set the index to the operand
INDEX_AFTER_IPV4_HEADER = 0xB1  # BPF_LDX|B|MSH: set it to the length of the header at the operand
LOAD_INDEXED = 0x40  # BPF_LD|W|IND: like `LOAD`, but the offset counts from the index
LOAD_BYTE_INDEXED = 0x50  # BPF_LD|B|IND
EQUAL = 0x15  # BPF_JMP|JEQ|K: compare the loaded value with the operand
ABOVE = 0x25  # BPF_JMP|JGT|K
AT_LEAST = 0x35  # BPF_JMP|JGE|K
GIVE = 0x06  # BPF_RET|K: end with the operand as the result
WHOLE = 0xFFFFFFFF  # filter result: accept the whole packet

# Each instruction is a struct sock_filter: the opcode, the instructions to skip if a comparison
# is true, those to skip if it is false, and the operand.
Program = Sequence[tuple[int, int, int, int]]


class Filterable(Protocol):
    """The part of `socket.socket` that `attach_filter` uses."""

    def setsockopt(self, level: int, option: int, value: Any, /) -> None: ...


def assembled(program: Program) -> bytes:
    """Return a program in the kernel's format."""
    return b"".join(struct.pack("=HBBI", *instruction) for instruction in program)


def attach_filter(sock: Filterable, program: Program) -> None:
    """Replace a socket's filter.

    :raises OSError: the kernel rejects the program, or is not Linux.
    """
    code = array("B", assembled(program))
    code_address, _ = code.buffer_info()
    sock_fprog = struct.pack("@HP", len(program), code_address)
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, sock_fprog)
