"""The client side of systemd's notification protocol; see sd_notify(3)."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping, MutableMapping

from flip.base.escaping import escape_line

VARIABLES = ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID")
LONGEST_VALUE = 500  # characters; systemd discards messages of more than 4096 bytes


class SystemdLink:
    """Sends notifications to systemd, if it started this process and expects them.

    :param environ: the process environment. The protocol's variables are removed from it, so that
        hooks and the lease watchdog do not inherit them.
    :ivar original_environment: the environment including those variables, for a program that
        replaces this one in the same process.
    :ivar watchdog: the seconds without a keep-alive after which systemd kills this process; None if
        it does not.
    """

    def __init__(self, environ: MutableMapping[str, str]) -> None:
        self.original_environment: Mapping[str, str] = dict(environ)
        address, microseconds, pid = (environ.pop(name, "") for name in VARIABLES)
        # A leading "@" stands for the NUL byte of an abstract socket address.
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        watched = microseconds.isdecimal() and pid in ("", str(os.getpid()))
        seconds = int(microseconds) / 1e6 if watched else 0.0
        self.watchdog = seconds if seconds else None

    @property
    def enabled(self) -> bool:
        """True if systemd expects notifications."""
        return bool(self._address)

    def notify(self, **fields: str) -> OSError | None:
        """Send one message without blocking; return the error if it could not be sent."""
        if not self.enabled:
            return None
        # A line break in a value would start another field.
        message = "".join(
            f"{name}={escape_line(' '.join(value.split()))[:LONGEST_VALUE]}\n"
            for name, value in fields.items()
        )
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)
                sender.sendto(message.encode(), self._address)
        except OSError as error:
            return error
        return None


def is_journal(fd: int, environ: Mapping[str, str]) -> bool:
    """Return whether a descriptor is connected to journald."""
    if "JOURNAL_STREAM" not in environ:
        return False
    status = os.fstat(fd)
    return environ["JOURNAL_STREAM"] == f"{status.st_dev}:{status.st_ino}"
