"""The Linux watchdog device, and the file that records that this node has armed it.

Opening the device arms it. It then resets the host unless it is fed, with a keepalive, within its
timeout. This module only performs the system calls; `flip.guard.device_keeper` decides when they
are safe.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import stat
import struct
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import chain

from flip.base.atomic_files import write_atomically
from flip.base.container import Remedy
from flip.base.service_files import open_file
from flip.base.volatile import VolatileFile
from flip.guard.fence import IN_USE, RECORD, Arming, Inspection, UnusableDevice, evident_problems

DEFAULT = "/dev/watchdog"  # the device's path, unless `watchdog_device` or `VARIABLE` gives one
VARIABLE = "FLIP_WATCHDOG_DEVICE"
ALIAS = 10, 130  # the device number of /dev/watchdog, which stands for watchdog0
BOOT_ID = "/proc/sys/kernel/random/boot_id"
OTHER_DRIVER = "if its driver is ipmi_watchdog, set watchdog_device to a different device"

INFO = struct.Struct("II32s")  # struct watchdog_info: options, firmware version, identity
NUMBER = struct.Struct("i")
MAGIC_CLOSE = 0x0100  # WDIOF_MAGICCLOSE
DISABLE = 0x0001  # WDIOS_DISABLECARD


def _ioctl_number(number: int, size: int, *, writes: bool = False) -> int:
    """Return the number of a watchdog ioctl that reads a structure, and may also write it.

    These are the macros _IOR and _IOWR of <asm/ioctl.h>, as <linux/watchdog.h> uses them.
    """
    bits_swapped = os.uname().machine.startswith(("ppc", "mips", "sparc", "alpha"))
    read, write = (1 << 30, 1 << 31) if bits_swapped else (1 << 31, 1 << 30)
    return read | (write if writes else 0) | size << 16 | ord("W") << 8 | number


GET_SUPPORT = _ioctl_number(0, INFO.size)
SET_OPTIONS = _ioctl_number(4, NUMBER.size)
SET_TIMEOUT = _ioctl_number(6, NUMBER.size, writes=True)
GET_TIMEOUT = _ioctl_number(7, NUMBER.size)


def device_path(configured: str | None, environ: Mapping[str, str]) -> str:
    """Return the path of the watchdog device, given the setting `watchdog_device`."""
    return configured or environ.get(VARIABLE) or DEFAULT


def inspect(path: str) -> Inspection:
    """Examine a device through sysfs, because opening it would arm or feed it.

    :raises UnusableDevice: it is missing, or is not known to be one that can be disarmed.
    """
    with _as_unusable_device(path):
        status = os.stat(path)
    if not stat.S_ISCHR(status.st_mode):
        raise UnusableDevice(f"{path} is not a character device")
    number = os.major(status.st_rdev), os.minor(status.st_rdev)
    directory = "/sys/dev/char/{}:{}".format(*number)
    if number == ALIAS:
        directory = "/sys/class/watchdog/watchdog0"
    try:
        nowayout = _attribute(directory, "nowayout")
        state = _attribute(directory, "state")
        timeout = int(_attribute(directory, "timeout"))
    except OSError, ValueError:
        raise UnusableDevice(
            f"{path} is not a watchdog device that {directory} describes, so it may be nowayout"
            f" (the kernel needs CONFIG_WATCHDOG_SYSFS); {OTHER_DRIVER}"
        ) from None
    if nowayout != "0":
        raise UnusableDevice(
            f"{path} is nowayout, so it could never be disarmed; load its driver with nowayout=0"
        )
    identity = ""
    with suppress(OSError, ValueError):
        identity = _attribute(directory, "identity")
    shortest = _optional_number(directory, "min_timeout")
    version = _optional_number(directory, "fw_version")
    return Inspection(state != "inactive", timeout, shortest, identity, version)


def host_problems(path: str, directory: str, leases: Mapping[str, float]) -> dict[str, str]:
    """Return `evident_problems` for a node with this state directory, in any user's process."""
    if os.path.exists(directory) and not os.access(directory, os.R_OK):
        # A different user can check neither the record nor the node's permission for the device.
        return evident_problems(path, leases, inspect, ours=lambda: True)
    device = LinuxWatchdog(directory)
    return evident_problems(path, leases, device.inspect, lambda: device.has_armed(path))


class LinuxWatchdog:
    """A `flip.guard.fence.WatchdogDevice` for Linux.

    :param directory: the node's state directory, which determines where the record is kept.
    """

    def __init__(self, directory: str) -> None:
        self._file = VolatileFile(os.path.join(directory, RECORD))
        self._path = ""
        self._fd = -1

    def inspect(self, path: str) -> Inspection:
        """Examine a device, and this process's permission to open it."""
        inspection = inspect(path)
        if not os.access(path, os.W_OK):
            raise UnusableDevice(_explanation(path, errno.EACCES))
        return inspection

    def open(self, path: str) -> None:
        """Open a device that stays armed if this process dies. Hooks do not inherit it."""
        with _as_unusable_device(path):
            self._fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
        self._path = path
        options = 0
        with suppress(OSError):
            options, _, _ = INFO.unpack(fcntl.ioctl(self._fd, GET_SUPPORT, bytes(INFO.size)))
        if not options & MAGIC_CLOSE:
            self.close(disarm=True)
            raise UnusableDevice(
                f"{path} lacks the magic close feature, so it may stop when flip is killed;"
                f" {OTHER_DRIVER}"
            )

    def set_timeout(self, seconds: int) -> int:
        """Request a timeout of `seconds` or a little more, and return the one that is in force.

        If the driver accepts no request, that is the old timeout, which may be shorter.
        """
        with _as_unusable_device(self._path):
            current = self._ioctl(GET_TIMEOUT)
            # A longer timeout than `seconds` is worth trying only if it is below the current one.
            fallbacks = range(seconds + 1, current)
            for request in chain([seconds], fallbacks):
                with suppress(OSError):  # out of range, or the timeout is fixed
                    self._ioctl(SET_TIMEOUT, request)
                    break
            return self._ioctl(GET_TIMEOUT)

    def feed(self) -> None:
        """Send a keepalive."""
        with _as_unusable_device(self._path):
            os.write(self._fd, b"\0")

    def close(self, *, disarm: bool) -> None:
        """Close the device. Unless it is disarmed, Linux takes this as a keepalive."""
        if disarm:
            # The magic character "V" disarms at the last close. That is late if a hook is between
            # fork and exec, and still has the descriptor, so the ioctl stops the device first.
            with suppress(OSError):
                self._ioctl(SET_OPTIONS, DISABLE)
            with suppress(OSError):
                os.write(self._fd, b"V")
        fd = self._fd
        self._fd = -1
        with suppress(OSError):
            os.close(fd)

    def recorded(self) -> Arming | None:
        """Return the record, unless it is from before the host started."""
        for path in self._file.for_reading():
            if (arming := _read_record(path)) is not None:
                return arming
        return None

    def has_armed(self, path: str) -> bool:
        """Return whether the record says that this node has armed the device at `path`."""
        arming = self.recorded()
        return arming is not None and arming.path == path

    def record(self, arming: Arming | None) -> None:
        """Replace the record, or remove it if `arming` is None.

        In both cases, a record at the path that earlier versions use is removed.
        """
        path = self._file.for_writing()
        obsolete = self._file.for_reading()
        try:
            if arming is not None:
                _write_record(path, arming)
                obsolete = [old_path for old_path in obsolete if old_path != path]
            for old_path in obsolete:
                # Read first: on a frozen file system, unlink blocks even if the file is missing.
                if _read_record(old_path) is not None:
                    os.unlink(old_path)
        except OSError as error:
            raise UnusableDevice(f"{path} cannot be written: {error.strerror}") from None

    def _ioctl(self, request: int, value: int = 0) -> int:
        return int(NUMBER.unpack(fcntl.ioctl(self._fd, request, NUMBER.pack(value)))[0])


def _write_record(path: str, arming: Arming) -> None:
    """Write a record atomically. It need not survive a power loss, so it is not synced."""
    record = json.dumps([boot_id(), arming.path, sorted(arming.points)])
    write_atomically(path, record.encode(), opener=open_file)


def _read_record(path: str) -> Arming | None:
    """Return the record in a file; None if it is missing, damaged or from an earlier boot."""
    with suppress(OSError, ValueError, TypeError), open(path, "rb") as file:
        boot, device, points = json.load(file)
        if boot == boot_id():
            return Arming(device, frozenset((system, datum) for system, datum in points))
    return None


def boot_id() -> str:
    """Return the kernel's ID of this boot."""
    return _attribute(*os.path.split(BOOT_ID))


def _attribute(directory: str, name: str) -> str:
    with open(os.path.join(directory, name), encoding="ascii") as file:
        return file.read().strip()


def _optional_number(directory: str, name: str) -> int:
    """Return an attribute that older kernels lack, or 0."""
    try:
        return int(_attribute(directory, name))
    except OSError, ValueError:
        return 0


@contextmanager
def _as_unusable_device(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise UnusableDevice(_explanation(path, error.errno or errno.EIO)) from None


def _explanation(path: str, error_number: int) -> str:
    match error_number:
        case errno.ENOENT:
            return f"{path} does not exist{Remedy.WATCHDOG}"
        case errno.EACCES | errno.EPERM:
            return f"{path} cannot be opened by flip's user, or in the service's sandbox"
        case errno.EBUSY:
            return f"{path} {IN_USE}"
        case _:
            return f"{path}: {os.strerror(error_number)}"
