"""A stand-in for the Linux watchdog device, which real nodes use through a preloaded library.

It behaves like the kernel's watchdog core, and like older drivers it also takes every open as a
keepalive. The directory holds the device, its sysfs attributes and the library; a container needs
it mounted anywhere, even read-only.
"""

from __future__ import annotations

import errno
import selectors
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

SOURCE = Path(__file__).with_name("shim.c")
SET_TIMEOUT, MAGIC_CLOSE, KEEPALIVE, DISABLE = 0x80, 0x100, 0x8000, 1
POLL = 0.02  # seconds
ITCO = {"identity": "iTCO_wdt", "countdowns": 2, "shortest": 3}  # options for Intel's TCO timer


def environment(directory: Path | str) -> dict[str, str]:
    """Return the variables with which a process uses a stand-in, at the path that it sees."""
    return {
        "LD_PRELOAD": f"{directory}/shim.so",
        "STAND_IN_WATCHDOG": str(directory),
        "FLIP_WATCHDOG_DEVICE": f"{directory}/device",
    }


class StandIn:
    """One host's watchdog device, served by a thread of this process until `close`.

    :param directory: is created; its path must be short enough for a socket.
    :param reset: is called in that thread when the device expires, and must kill the host.
    :param shortest: the least timeout that the driver accepts, in seconds.
    :param identity: the driver's name for the device.
    :param countdowns: how often the timeout passes before the reset.
    :ivar resets: the times of the expiries, by `time.monotonic`.
    :ivar opens: how often the device was opened.
    """

    def __init__(
        self,
        directory: Path,
        reset: Callable[[], object] = lambda: None,
        *,
        nowayout: bool = False,
        shortest: int = 1,
        magic_close: bool = True,
        identity: str = "Software Watchdog",
        countdowns: int = 1,
    ) -> None:
        self._identity = identity
        self._countdowns = countdowns
        self.directory, self.path = directory, str(directory / "device")
        self.environment = environment(directory)
        self.resets: list[float] = []
        self.opens, self.timeout = 0, 60
        self._reset, self._nowayout, self._shortest = reset, nowayout, shortest
        self._options = SET_TIMEOUT | KEEPALIVE | (MAGIC_CLOSE if magic_close else 0)
        self._expiry: float | None = None
        self._holder: socket.socket | None = None
        self._may_stop = self._closed = False
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(0o755)
        command = ["cc", "-shared", "-fPIC", "-o", directory / "shim.so", SOURCE, "-ldl"]
        subprocess.run(command, check=True, timeout=120)
        self._publish()
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        Path(self.path).unlink(missing_ok=True)
        self._listener.bind(self.path)
        Path(self.path).chmod(0o666)
        self._listener.listen()
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._listener, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    @property
    def armed(self) -> bool:
        return self._expiry is not None

    def power_off(self) -> None:
        """Stop the countdown, after the test has killed the host itself."""
        self._drop_holder()
        self._expiry, self.timeout = None, 60
        self._publish()

    def close(self) -> None:
        self._closed = True
        self._thread.join()
        self._drop_holder()
        self._listener.close()
        self._selector.close()

    def _serve(self) -> None:
        while not self._closed:
            ready = [key.fileobj for key, _ in self._selector.select(POLL)]
            now = time.monotonic()  # before reading, so that a stall of this thread resets nothing
            with suppress(BlockingIOError):
                while (holder := self._holder) is not None:
                    self._receive(holder)
            if self._listener in ready:
                self._open(self._listener.accept()[0])
            if self._expiry is not None and now >= self._expiry:
                self.resets.append(now)
                self._reset()
                self.power_off()

    def _open(self, connection: socket.socket) -> None:
        if self._holder is not None:
            with connection:
                self._answer(connection, -errno.EBUSY)
            return
        connection.setblocking(False)
        self._selector.register(connection, selectors.EVENT_READ)
        self._holder, self._may_stop = connection, False
        self.opens += 1
        self._expiry = time.monotonic() + self._countdowns * self.timeout
        self._publish()
        self._answer(connection, 0)

    def _receive(self, holder: socket.socket) -> None:
        try:
            data = holder.recv(100)
        except BlockingIOError:
            raise
        except OSError:
            data = b""
        if data.startswith(b"ioctl "):
            _, name, value = data.decode().split()
            self._answer(holder, self._ioctl(name, int(value)))
            return
        if data:
            self._may_stop = b"V" in data
        else:
            self._drop_holder()
            if self._may_stop or not self._options & MAGIC_CLOSE:
                self._stop()
        self._feed()

    def _ioctl(self, name: str, value: int) -> int:
        if name == "support":
            return self._options
        if name == "options":
            return 0 if value != DISABLE or self._stop() else -errno.EBUSY
        if name == "set":
            if value < self._shortest:
                return -errno.EINVAL
            self.timeout = value
            self._feed()
            self._publish()
        return self.timeout

    def _feed(self) -> None:
        if self._expiry is not None:
            self._expiry = time.monotonic() + self._countdowns * self.timeout

    def _stop(self) -> bool:
        if not self._nowayout:
            self._expiry = None
            self._publish()
        return not self._nowayout

    def _drop_holder(self) -> None:
        holder, self._holder = self._holder, None
        if holder is not None:
            self._selector.unregister(holder)
            holder.close()

    def _answer(self, connection: socket.socket, value: int) -> None:
        with suppress(OSError):  # the process was killed
            connection.send(struct.pack("i", value))

    def _publish(self) -> None:
        attributes = {
            "state": "active" if self.armed else "inactive",
            "identity": self._identity,
            "timeout": self.timeout,
            "min_timeout": self._shortest,
            "nowayout": int(self._nowayout),
        }
        new = self.directory / f"new{threading.get_ident()}"
        for name, value in attributes.items():
            new.write_text(f"{value}\n")
            new.chmod(0o644)
            new.replace(self.directory / name)
