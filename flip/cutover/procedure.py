"""The steps of a cutover on one host, in step with the other hosts, and their rollback.

An *owner* is a host that has VIPs; the others are *standbys*. The old daemon stops on the standbys
first, and the new one starts there last, so that no standby sees a reason to take over. A rollback
is the same procedure with the daemons exchanged.
"""

from __future__ import annotations

import os
import select
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from tempfile import TemporaryFile

from flip.cutover.daemons import FlipDaemon, ManagedDaemon
from flip.cutover.firewall import may_masquerade, mute
from flip.cutover.hold import Hold, hold, remove
from flip.cutover.masquerade import keep_masqueraded
from flip.cutover.peers import REPEAT, CutoverPeers
from flip.cutover.preflight import CutoverScope
from flip.cutover.uplinks import yielding
from flip.errors import AddressError, CutoverFailed, FlipError, RollbackFailed
from flip.kernel.blocking import listed
from flip.kernel.interface import Address
from flip.log import few

# The steps that the hosts complete together. Those of a rollback are higher by ROLLBACK.
MET, HELD, STANDBYS_STOPPED, STOPPED, OWNERS_STARTED, STARTED, DONE = range(1, 8)
ROLLBACK = 10
MEETING = 600.0  # seconds to wait for the command on the other hosts
PRESENT = 2.0  # seconds within which a waiting command must have been heard
SETTLING = 2.0  # seconds for the daemons' routes and scripts, and for a late handover to show
LINGERING = 0.5  # seconds for which the last state is repeated, in case a datagram is lost
SHOWN = 1000  # bytes of a failed command's output


class Cutover:
    """Replaces `old` with `new` on this host.

    :param addresses: the VIPs that are on this host.
    :param first: whether the new daemon must have acquired them before the standbys start.
    :param timeout: seconds for each command, and for a daemon to stop or to become ready.
    :param say: prints a line of progress.
    :ivar interrupted: set this, for example in a signal handler, to request a rollback.
    """

    def __init__(
        self,
        scope: CutoverScope,
        peers: CutoverPeers,
        old: ManagedDaemon,
        new: ManagedDaemon,
        addresses: Sequence[Address],
        *,
        first: bool,
        timeout: float,
        say: Callable[[str], None],
    ) -> None:
        self.interrupted = False
        self._scope = scope
        self._peers = peers
        self._old, self._new = old, new
        self._addresses = addresses
        self._points = scope.points(addresses)
        self._first = first
        self._timeout = timeout
        self._say = say
        self._held: Hold | None = None
        self._to_stop = {old}  # the daemons that may be running
        self._offset = 0  # ROLLBACK during a rollback

    def run(self) -> None:
        """Carry out the cutover; the new daemon holds this host's VIPs if this returns.

        :raises CutoverFailed: the old daemon is in charge, still or again.
        :raises RollbackFailed: neither daemon is known to be.
        """
        with ExitStack() as cleanup:
            cleanup.callback(self._pause, LINGERING)
            self._meet()
            try:
                self._hold(cleanup)
                self._replace(self._old, self._new)
            except Exception as error:  # a bug must not leave the VIPs without a daemon either
                self._roll_back(error.details if isinstance(error, FlipError) else repr(error))
                if not isinstance(error, FlipError):
                    raise
                raise CutoverFailed(f"{error.details} {self._old.name} is in charge.") from error
            finally:
                self._held = None

    def _meet(self) -> None:
        """Wait for the command on every other host; nothing has been changed yet."""
        peers, deadline = self._peers, time.monotonic() + MEETING
        if isinstance(self._new, FlipDaemon) and (ips := yielding(listed(), self._addresses)):
            self._say(
                f"Under flip, the host's address on lo or a dummy replaces {few(ips)} as the source"
                " of packets, also for masquerading. To keep the source, interrupt this command and"
                " give the VIP a prefix length."
            )
        if peers.ips:
            self._say(
                f"Waiting for the same command on {few(list(peers.ips))} (UDP port {peers.port})."
            )
        while absent := peers.silent(PRESENT):
            if self.interrupted or time.monotonic() >= deadline:
                raise CutoverFailed(
                    f"No answer from {few(absent)}, so nothing was changed. Run the same command"
                    f" there, with the same key, and open UDP port {peers.port}. Leave out a host"
                    " that is down with --without."
                )
            self._pause(REPEAT)
        for id, state in peers.states.items():
            if state.plan != peers.own.plan:
                raise CutoverFailed(
                    f"The command on {id} differs ({state.plan}; here: {peers.own.plan}). Use the"
                    " same options and configuration on all hosts."
                )
        owners = any(state.owner for state in (peers.own, *peers.states.values()))
        if not owners and isinstance(self._new, FlipDaemon):
            raise CutoverFailed(
                "No host has any of the configured VIPs. Check that the file lists those of"
                f" {self._old.name}."
            )

    def _hold(self, cleanup: ExitStack) -> None:
        self._complete(MET)
        if set(self._scope.present()) != set(self._addresses):
            raise CutoverFailed("The VIPs have moved since this command started. Run it again.")
        self._held = hold(self._addresses, cleanup)
        if self._addresses:
            self._say(f"Keeping {few([one.ip for one in self._addresses])} up.")
        self._complete(HELD)

    def _replace(self, old: ManagedDaemon, new: ManagedDaemon) -> None:
        owner = bool(self._addresses)
        if not owner:
            self._stop(old)
        with ExitStack() as muted:
            if owner and any(state.owner for state in self._peers.states.values()):
                self._mute(muted)
            self._complete(STANDBYS_STOPPED)
            if owner:
                self._stop(old)
            self._complete(STOPPED)
        if self._held is not None:
            self._held.responder.announce()  # in case another owner could not be muted
        if owner:
            self._start(new)
            self._await(lambda: None if self._needs_standbys(new) else self._awaited(new))
        self._complete(OWNERS_STARTED)
        if not owner:
            self._start(new)
        self._await(lambda: self._awaited(new))
        self._complete(STARTED)
        self._pause(SETTLING)
        self._await(lambda: self._awaited(new))
        self._complete(DONE)

    def _mute(self, cleanup: ExitStack) -> None:
        """Keep this host from attracting the traffic of the other owners, if it is able to."""
        ips = self._scope.vips.keys() - {address.ip for address in self._addresses}
        links = [link for link in listed().links.values() if link.announces and link.port is None]
        try:
            mute(ips, links, cleanup)
        except CutoverFailed as error:
            self._say(f"{error.details} The other hosts' VIPs may be interrupted briefly.")

    def _roll_back(self, reason: str) -> None:
        self._offset = ROLLBACK
        self._peers.publish(ROLLBACK, reason)
        self._say(f"Rolling back: {reason}")
        try:
            self._replace(self._new, self._old)
        except FlipError as error:
            raise RollbackFailed(
                f"{error.details} Check which daemon runs on each host, and start"
                f" {self._old.name} where none does."
            ) from error
        finally:
            self._peers.publish(ROLLBACK + DONE)

    def _stop(self, daemon: ManagedDaemon) -> None:
        if daemon not in self._to_stop:
            return
        self._say(f"Stopping {daemon.name}.")
        before = _permanent_ips()
        daemon.is_running()  # identifies flip's process while it still answers
        self._keep_masqueraded()
        failure = self._run(daemon.stop)
        if failure is not None and daemon.is_running():
            raise CutoverFailed(failure)
        running = f"{daemon.name} still runs after '{shlex.join(daemon.stop)}'"
        self._await(lambda: running if daemon.is_running() else None, abortable=False)
        self._to_stop.discard(daemon)
        remove(self._scope.present())
        lost = before - _permanent_ips() - self._scope.vips.keys()
        if lost and not self._offset and not isinstance(daemon, FlipDaemon):
            raise CutoverFailed(
                f"{daemon.name} also served {few(sorted(lost))}, which flip's configuration lacks."
            )

    def _keep_masqueraded(self) -> None:
        if not self._addresses or not may_masquerade():
            return

        def attend() -> None:
            self._poll(0)
            self._check_aborted()

        try:
            keep_masqueraded([one.ip for one in self._addresses], attend, self._timeout)
        except AddressError as error:
            self._say(f"{error.details} Masqueraded connections, if there are any, may break.")

    def _start(self, daemon: ManagedDaemon) -> None:
        if daemon.is_running():  # the cutover failed before it was stopped
            return
        self._say(f"Starting {daemon.name}.")
        self._to_stop.add(daemon)
        if (failure := self._run(daemon.start)) is not None:
            raise CutoverFailed(failure)
        absent = f"{daemon.name} does not run after '{shlex.join(daemon.start)}'"
        self._await(lambda: None if daemon.is_running() else absent)

    def _needs_standbys(self, daemon: ManagedDaemon) -> bool:
        return not self._first and daemon.needs_peers(self._points)

    def _awaited(self, daemon: ManagedDaemon) -> str | None:
        """Return why a daemon does not serve this host's VIPs yet, or None if it does."""
        if not daemon.is_running():
            raise CutoverFailed(f"{daemon.name} has exited. Check its log.")
        present = self._scope.present()
        missing = {one.ip for one in self._addresses} - {one.ip for one in present}
        missing |= {datum for _, datum in self._points - self._scope.points(present)}
        absent = f"{daemon.name} has not added {few(sorted(missing))}" if missing else None
        return daemon.awaited(self._points) or absent

    def _run(self, command: Sequence[str]) -> str | None:
        """Run a command to its end, even if interrupted; return a message if it fails."""
        shown, deadline = shlex.join(command), time.monotonic() + self._timeout
        # A daemon would inherit a pipe and keep it open, and Ctrl-C must not reach the command.
        with TemporaryFile() as output:
            try:
                process = subprocess.Popen(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                )
            except OSError as error:
                return f"Cannot run '{shown}': {error.strerror}."
            while process.poll() is None:
                if time.monotonic() >= deadline:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
                    return f"'{shown}' did not exit within {self._timeout:g} s."
                self._pause(REPEAT / 2)
            if not process.returncode:
                return None
            output.seek(max(0, output.tell() - SHOWN))
            printed = " ".join(output.read().decode(errors="replace").split()).removesuffix(".")
        return f"'{shown}' exited with status {process.returncode}: {printed or 'no output'}."

    def _await(self, awaited: Callable[[], str | None], *, abortable: bool = True) -> None:
        """Wait until `awaited` returns None; at the timeout, fail with what it returns."""
        deadline = time.monotonic() + self._timeout
        while (reason := awaited()) is not None:
            if abortable:
                self._check_aborted()
            if time.monotonic() >= deadline:
                raise CutoverFailed(f"After {self._timeout:g} s, {reason}.")
            self._pause(2 * REPEAT)

    def _complete(self, step: int) -> None:
        """Publish a step, and wait until the other hosts have completed it too."""
        self._check_aborted()
        peers, step = self._peers, step + self._offset
        peers.publish(step)
        while True:
            self._check_aborted()
            behind = {id for id, state in peers.states.items() if state.step < step}
            if not behind.difference(peers.silent() if self._offset else ()):
                return
            self._poll(REPEAT)

    def _check_aborted(self) -> None:
        """Fail if this or another command has given up. Nothing aborts a rollback."""
        peers = self._peers
        if self._offset:
            return
        if self.interrupted and peers.own.step < DONE:  # afterwards, a peer may have finished
            raise CutoverFailed("The command was interrupted.")
        for id, state in peers.states.items():
            if state.failure is not None:
                raise CutoverFailed(f"On {id}: {state.failure}")
        if silent := [id for id in peers.silent() if peers.states[id].step < DONE]:
            raise CutoverFailed(f"The command on {few(silent)} has stopped answering.")

    def _pause(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            self._poll(min(left, REPEAT))

    def _poll(self, seconds: float) -> None:
        """Wait for a packet at most this long, and serve the peers and the neighbours."""
        held = self._held
        select.select([self._peers.sock, *(held.responder.socks if held else ())], [], [], seconds)
        self._peers.exchange()
        if held is not None:
            held.responder.answer()
            held.loopback.renew()


def _permanent_ips() -> set[str]:
    """Return this host's IP addresses, except dynamic ones."""
    ips = (one.ip for one, assigned in listed().addresses.items() if assigned.until is None)
    return {ip for ip in ips if not ip_address(ip).is_link_local}
