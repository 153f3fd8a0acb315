"""A small Ethernet of network namespaces: hosts on one bridge, created and removed by a test."""

from __future__ import annotations

import contextlib
import fcntl
import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache
from types import TracebackType
from typing import Any

_counter = itertools.count(1)
# These do not need the private /sys that `ip netns exec` mounts, which costs more than they do.
_NETWORK_TOOLS = frozenset({"ip", "nft", "ping", "sysctl"})
_NSENTER = shutil.which("nsenter")


class _LanLock:
    """Lets only one process at a time have namespaces.

    The kernel creates and removes them under one lock. On a busy machine, another test's `ip addr`
    waits for that lock longer than any hook may take.
    """

    def __init__(self) -> None:
        self._count = 0
        self._lock = -1

    def acquire(self) -> None:
        """Wait until no other process has a LAN."""
        if self._count == 0:
            path = os.path.join(tempfile.gettempdir(), "flip-lan.lock")
            self._lock = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
        self._count += 1

    def release(self) -> None:
        """Release the lock when this process's last LAN is gone."""
        self._count -= 1
        if self._count == 0:
            os.close(self._lock)


_lan_lock = _LanLock()


@cache
def unavailable() -> str | None:
    """Return why namespaces cannot be created here, or None; suitable as a test's `skip`."""
    if not hasattr(os, "setns") and not os.path.isdir("/proc/self/ns"):
        return "needs Linux's network namespaces"
    if os.geteuid() != 0:
        return "needs root to make network namespaces"
    if shutil.which("ip") is None or shutil.which("bridge") is None:
        return "needs ip and bridge (iproute2)"
    try:
        with Lan(1, alone=False):
            return None
    except subprocess.CalledProcessError as error:
        return f"cannot make network namespaces here: {error.stderr.strip()}"


@dataclass
class Host:
    """A namespace with one interface on the bridge.

    :ivar namespace: its name for ``ip netns``.
    :ivar port: the bridge's end of its cable, inside the bridge's namespace.
    :ivar address: its IPv4 address, with a /24 on `interface`.
    :ivar address6: its IPv6 address, with a /64.
    """

    namespace: str
    port: str
    address: str
    address6: str
    interface: str = "eth0"
    _started: list[subprocess.Popen[Any]] = field(default_factory=list)

    def command(self, *args: str) -> list[str]:
        """Return the command line that executes a program directly in this namespace."""
        if args and args[0] in _NETWORK_TOOLS and _NSENTER:
            return [_NSENTER, f"--net=/run/netns/{self.namespace}", *args]
        return ["ip", "netns", "exec", self.namespace, *args]

    def run(
        self, *args: str, check: bool = True, timeout: float = 200, **options: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run a command to completion, capturing `stdout` and `stderr` as text.

        :raises subprocess.CalledProcessError: its exit status is not 0, unless `check` is False.
        """
        return subprocess.run(
            self.command(*args),
            check=check,
            timeout=timeout,
            text=True,
            capture_output=True,
            stdin=subprocess.DEVNULL,
            **options,
        )

    def popen(self, *args: str, **options: Any) -> subprocess.Popen[Any]:
        """Start a command; it is killed when the LAN is closed."""
        process: subprocess.Popen[Any] = subprocess.Popen(
            self.command(*args), **{"stdin": subprocess.DEVNULL, **options}
        )
        self._started.append(process)
        return process

    def addresses(self, interface: str | None = None) -> list[str]:
        """Return the addresses on an interface (`interface` by default), with prefix lengths."""
        listing = self.run("ip", "-o", "addr", "show", "dev", interface or self.interface)
        return [line.split()[3] for line in listing.stdout.splitlines()]

    def neighbour(self, address: str) -> str | None:
        """Return the MAC address that this host has cached for an address."""
        words = self.run("ip", "neigh", "show", address).stdout.split()
        return words[words.index("lladdr") + 1] if "lladdr" in words else None

    def pin_neighbours(self) -> None:
        """Keep neighbour entries valid, so that only an announcement changes them."""
        times = f"/proc/sys/net/ipv4/neigh/{self.interface}/base_reachable_time_ms"
        self.run("sh", "-c", f"echo 86400000 >{times}")

    def mac(self) -> str:
        """Return the MAC address of `interface`."""
        words = self.run("ip", "-o", "link", "show", "dev", self.interface).stdout.split()
        return words[words.index("link/ether") + 1]


class Lan:
    """`count` hosts on one bridge; a context manager.

    The hosts have the addresses 10.77.0.1 ... and fd77::1 ..., in order. Everything is inside
    namespaces whose names include this process's ID, and nothing outside is changed.

    :param alone: whether to wait until no other process has a LAN.
    :ivar switch: the namespace of the bridge.
    """

    def __init__(self, count: int, *, alone: bool = True) -> None:
        self.alone = alone
        self._open = False
        name = f"flip{os.getpid()}x{next(_counter)}"
        self.switch = f"{name}-lan"
        self.hosts = [
            Host(f"{name}-{n}", f"port{n}", f"10.77.0.{n}", f"fd77::{n:x}")
            for n in range(1, count + 1)
        ]

    def __enter__(self) -> Lan:
        if self.alone:
            _lan_lock.acquire()
            self._open = True
        try:
            self._build()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        """Kill what still runs in the namespaces, and remove them."""
        for host in self.hosts:
            for process in host._started:
                process.kill()
                process.wait()
        for namespace in [host.namespace for host in self.hosts] + [self.switch]:
            if not os.path.exists(f"/run/netns/{namespace}"):
                continue
            for pid in _ip("netns", "pids", namespace).split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            _ip("netns", "delete", namespace)
        if self._open:
            self._open = False
            _lan_lock.release()

    def isolate(self, hosts: Iterable[Host], isolated: bool = True) -> None:
        """Restrict these hosts to reaching only hosts that are not isolated, or undo that."""
        for host in hosts:
            args = ["link", "set", "dev", host.port, "isolated", "on" if isolated else "off"]
            subprocess.run(
                ["bridge", "-n", self.switch, *args], check=True, text=True, capture_output=True
            )

    def unplug(self, host: Host, unplugged: bool = True) -> None:
        """Take a host's cable out of the bridge, or put it back; its own link stays up."""
        master = ["nomaster"] if unplugged else ["master", "lan"]
        _ip("-n", self.switch, "link", "set", "dev", host.port, *master)

    def split(self, hosts: Iterable[Host], split: bool = True) -> None:
        """Move hosts to a separate bridge, or back."""
        bridge = "lan2" if split else "lan"
        _batch([["link", "set", "dev", host.port, "master", bridge] for host in hosts], self.switch)

    def _build(self) -> None:
        names = [self.switch, *(host.namespace for host in self.hosts)]
        _batch([["netns", "add", name] for name in names])
        for name in names:
            # Without duplicate address detection, an IPv6 address is usable at once.
            _in(
                name,
                "for f in all default; do echo 0 > /proc/sys/net/ipv6/conf/$f/accept_dad; done",
            )
        lan = []
        for bridge in ("lan", "lan2"):
            lan.append(["link", "add", bridge, "type", "bridge", "mcast_snooping", "0"])
            lan.append(["link", "set", bridge, "up"])
        for host in self.hosts:
            end = [host.interface, "netns", host.namespace]
            lan.append(["link", "add", host.port, "type", "veth", "peer", "name", *end])
            lan.append(["link", "set", host.port, "master", "lan", "up"])
        _batch(lan, self.switch)
        for host in self.hosts:
            _batch(
                [
                    ["link", "set", "lo", "up"],
                    ["link", "set", host.interface, "up"],
                    ["addr", "add", f"{host.address}/24", "dev", host.interface],
                    ["addr", "add", f"{host.address6}/64", "dev", host.interface, "nodad"],
                ],
                host.namespace,
            )


def _ip(*args: str) -> str:
    done = subprocess.run(["ip", *args], check=True, text=True, capture_output=True)
    return done.stdout


def _batch(commands: Sequence[Sequence[str]], namespace: str | None = None) -> None:
    text = "".join(" ".join(args) + "\n" for args in commands)
    where = ["-n", namespace] if namespace else []
    subprocess.run(
        ["ip", *where, "-batch", "-"], input=text, check=True, text=True, capture_output=True
    )


def _in(namespace: str, script: str) -> None:
    subprocess.run(
        ["ip", "netns", "exec", namespace, "sh", "-c", script],
        check=True,
        text=True,
        capture_output=True,
    )
