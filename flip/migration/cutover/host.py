"""Defines the operations that a cutover performs on its host, and implements them for Linux.

`procedure` uses only the interface `CutoverHost`, so that tests can replace the host. While the
VIPs are held, this process answers ARP and neighbour discovery for them. It must therefore keep
calling `wait`, and run anything that blocks through `meanwhile`.
"""

from __future__ import annotations

import select
import shlex
import socket
import subprocess
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from ipaddress import ip_address
from tempfile import TemporaryFile
from typing import Protocol

from flip.base.sessions import kill_session
from flip.kernel.blocking import listed
from flip.kernel.interface import Address
from flip.migration.cutover.firewall import may_masquerade, mute
from flip.migration.cutover.hold import Hold, announce_present, hold, remove
from flip.migration.cutover.masquerade import keep_masqueraded
from flip.migration.cutover.routes import keepalived_routes, lasting_routes
from flip.migration.cutover.vrrp import Advertisers, VrrpListener

SHOWN = 1000  # bytes of a failed command's output
GLANCE = 0.01  # seconds between two looks at whether blocking work has ended


class CutoverHost(Protocol):
    """The operations of a cutover. Those with a `cleanup` last until it is closed."""

    def wait(self, seconds: float) -> None:
        """Wait at most this long for a packet, and serve the neighbours."""

    def meanwhile[T](self, work: Callable[[], T], serve: Callable[[float], None]) -> T:
        """Return the result of `work`; until then, keep calling `serve` with a time to wait."""

    def run(self, command: Sequence[str], timeout: float) -> str | None:
        """Run a command to its end; return a message if it fails."""

    def hold(self, addresses: Collection[Address], cleanup: ExitStack) -> None:
        """Keep addresses working, whatever the daemons do."""

    def overhear(self, advertisers: Advertisers, cleanup: ExitStack) -> None:
        """Report VRRP advertisements."""

    def stop_serving(self) -> None:
        """Make `wait` leave alone what `hold` and `overhear` have opened, so that it can close."""

    def announce(self) -> None:
        """Announce the held addresses."""

    def mute(self, ips: Collection[str], cleanup: ExitStack, macs: Collection[str] = ()) -> None:
        """Drop what this host announces or answers for these VIPs, and their virtual MACs.

        Afterwards, announce those that its daemon has kept, for example from an owner that failed.
        """

    def may_masquerade(self) -> bool:
        """Return False if the host is known to have no masquerading rule."""

    def keep_masqueraded(
        self, ips: Collection[str], attend: Callable[[], None], seconds: float
    ) -> None:
        """Make the connections that are masqueraded to these addresses outlast their deletion."""

    def remove(self, addresses: Collection[Address]) -> None:
        """Remove the addresses that a daemon has left behind."""

    def permanent_ips(self) -> set[str]:
        """Return the host's IP addresses, except dynamic and link-local ones."""

    def keepalived_routes(self) -> set[str]:
        """Describe the routes and rules that keepalived has added."""

    def lasting_routes(self) -> set[str]:
        """Describe all routes and rules in the same way, except the copies that `hold` makes."""


class LinuxHost:
    """Implements `CutoverHost`.

    :param sock: a socket whose packets also end a `wait`.
    """

    may_masquerade = staticmethod(may_masquerade)
    keep_masqueraded = staticmethod(keep_masqueraded)
    remove = staticmethod(remove)
    keepalived_routes = staticmethod(keepalived_routes)
    lasting_routes = staticmethod(lasting_routes)

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._held: Hold | None = None
        self._listener: VrrpListener | None = None

    def wait(self, seconds: float) -> None:
        held = self._held
        listener = self._listener
        socks = [self._sock]
        if held is not None:
            socks += held.responder.socks
        if listener is not None:
            socks.append(listener.sock)
        select.select(socks, [], [], seconds)
        if listener is not None:
            listener.read()
        if held is not None:
            held.responder.answer()
            held.loopback.renew()

    def meanwhile[T](self, work: Callable[[], T], serve: Callable[[float], None]) -> T:
        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(work)
            while not result.done():
                serve(GLANCE)
        return result.result()

    def run(self, command: Sequence[str], timeout: float) -> str | None:
        shown = shlex.join(command)
        # A daemon would inherit a pipe and keep it open, and Ctrl-C must not reach the command.
        with TemporaryFile() as output:
            try:
                process = subprocess.Popen(  # noqa: TID251
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                )
            except OSError as error:
                return f"Cannot run '{shown}': {error.strerror}."
            try:
                if process.wait(timeout) == 0:
                    return None
            except subprocess.TimeoutExpired:
                kill_session(process.pid)
                process.wait()
                return f"'{shown}' did not exit within {timeout:g} s."
            output.seek(max(0, output.tell() - SHOWN))
            printed = " ".join(output.read().decode(errors="replace").split()).removesuffix(".")
        return f"'{shown}' exited with status {process.returncode}: {printed or 'no output'}."

    def hold(self, addresses: Collection[Address], cleanup: ExitStack) -> None:
        self._held = hold(addresses, cleanup)

    def overhear(self, advertisers: Advertisers, cleanup: ExitStack) -> None:
        self._listener = VrrpListener(advertisers, cleanup)

    def stop_serving(self) -> None:
        self._held = self._listener = None

    def announce(self) -> None:
        if self._held is not None:
            self._held.responder.announce()

    def mute(self, ips: Collection[str], cleanup: ExitStack, macs: Collection[str] = ()) -> None:
        links = [link for link in listed().links.values() if link.announces and link.port is None]
        cleanup.callback(announce_present, ips)  # runs after the rules have been deleted
        mute(ips, links, cleanup, macs)

    def permanent_ips(self) -> set[str]:
        addresses = listed().addresses
        ips = (address.ip for address, assigned in addresses.items() if assigned.until is None)
        return {ip for ip in ips if not ip_address(ip).is_link_local}
