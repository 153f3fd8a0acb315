"""Carries out the steps of a cutover on one host, in step with the other hosts, or rolls them back.

The hosts that have VIPs are the owners, and the others the standbys. The old daemon stops on the
standbys first, and the new one starts there last, so that no standby sees a reason to take over.
Each step is a barrier: a host publishes it, and continues when all have. Throughout, the hold
(`flip.migration.cutover.hold`) keeps the VIPs working without a daemon. A rollback is the same
procedure with the daemons exchanged.

    step              an owner                               a standby
    HELD              puts the hold in place                 prepares likewise, without VIPs
    STANDBYS_STOPPED                                         stops the outgoing daemon
    STOPPED           stops the outgoing daemon
    OWNERS_STARTED    announces, starts the incoming daemon
    STARTED           waits until that serves                starts it, and waits likewise
    DONE              pauses, and checks again               the same

Several owners cannot stop or start at exactly the same time, so a daemon may take over the VIPs of
another owner for a while. Each owner therefore mutes those VIPs for as long as its hold lasts.

A rollback begins at STANDBYS_STOPPED, and skips a daemon that is already stopped or running.

The cutover is committed once a host has seen that all are DONE, and has published FINISHED:

    event                              before this host is DONE  after it  after a FINISHED
    an interruption, or a new rival    rollback                  ignored   ignored
    a peer publishes a failure         rollback                  rollback  ignored
    a peer goes silent before DONE     rollback                  rollback  ignored

The rival in this table is a keepalived on a host that was omitted from the cutover. It shows itself
by taking over VIPs once the old daemons have stopped.

Work that is passed to `Cutover._attended` runs while this thread serves the peers and the
neighbours, so it must not use the `CutoverPeers` or the `Advertisers`.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial

from flip.base.abbreviation import few
from flip.errors import AddressError, CutoverFailed, FlipError, RollbackFailed
from flip.kernel.interface import Address
from flip.migration.cutover.daemons import FlipDaemon, ManagedDaemon
from flip.migration.cutover.host import CutoverHost, LinuxHost
from flip.migration.cutover.peers import REPEAT, CutoverPeers
from flip.migration.cutover.preflight import CutoverScope
from flip.migration.cutover.vrrp import Advertisers

# The steps that the hosts complete together. Those of a rollback are higher by ROLLBACK.
_NO_STEP = 0
MET = 1  # the commands have found each other, and agree
HELD = 2  # the hold is in place
STANDBYS_STOPPED = 3
STOPPED = 4  # the old daemon has stopped on all hosts
OWNERS_STARTED = 5
STARTED = 6  # the new daemon serves on all hosts
DONE = 7  # it still does after a pause
FINISHED = 8  # a host has seen that all are DONE
ROLLBACK = 10
MEETING = 600.0  # seconds to wait for the command on the other hosts
NOTICE = 5.0  # seconds for which a refusal waits for commands that have yet to start
PRESENT = 2.0  # seconds within which a waiting command must have been heard
SETTLING = 2.0  # seconds for the daemons' routes and scripts, and for a late handover to show
LINGERING = 0.5  # seconds for which the last state is repeated, in case a datagram is lost


def vet[T](
    check: Callable[[], T],
    peers: CutoverPeers,
    host: CutoverHost,
    clock: Callable[[], float],
    refused: Callable[[FlipError], None],
) -> T:
    """Return the result of this host's checks. If they fail, stop the commands of the others.

    :param refused: is given the error at once, because a peer's command may be slow to start.
    """

    def serve(seconds: float) -> None:
        host.wait(seconds)
        peers.exchange()

    try:
        return host.meanwhile(check, serve)
    except FlipError as error:
        refused(error)
        reason = error.details if isinstance(error, CutoverFailed) else str(error)
        peers.publish(_NO_STEP, reason)  # every later datagram repeats the reason
        deadline = clock() + NOTICE
        # Wait until every peer has been heard, and then repeat the refusal for the last of them.
        while peers.ips.keys() - peers.states.keys() and clock() < deadline:
            serve(REPEAT)
        for _ in range(round(LINGERING / REPEAT)):
            peers.publish(_NO_STEP)
            serve(REPEAT)
        raise


class _Rivals:
    """The omitted hosts that have taken over VIPs, as their VRRP advertisements show.

    :ivar taken: the IPs that each has taken, by the address of the host.
    """

    def __init__(self, advertisers: Advertisers) -> None:
        self.taken: dict[str, set[str]] = {}
        self._advertisers = advertisers
        self._watching = False

    def watch(self) -> None:
        """Discard the advertisements so far. Call this once the old daemons have all stopped."""
        self._advertisers.take()
        self._watching = True

    def collect(self) -> None:
        """Record the senders of new advertisements, if `watch` has been called."""
        if self._watching:
            self.taken |= self._advertisers.take()

    def check(self) -> None:
        """Raise `CutoverFailed` if a rival has been recorded."""
        if self.taken:
            source, ips = next(iter(self.taken.items()))
            raise CutoverFailed(
                f"keepalived or another VRRP router still runs on {source}, and has taken over"
                f" {few(sorted(ips))}. Stop it there, or include that host in the cutover."
            )


class Cutover:
    """Replaces `old` with `new` on this host.

    :param addresses: the VIPs that are on this host.
    :param first: whether the new daemon must have acquired them before the standbys start.
    :param timeout: seconds for each command, and for a daemon to stop or to become ready.
    :param say: prints a line of progress.
    :param confirm: raises `CutoverFailed` if this host's checks are outdated once all have met.
    :param clock: returns monotonic seconds.
    :ivar interrupted: set this, for example in a signal handler, to request a rollback.
    :ivar cleanup_failed: whether a part of the hold, such as an nftables table, has remained.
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
        confirm: Callable[[], None] = lambda: None,
        host: CutoverHost | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.interrupted = False
        self.cleanup_failed = False
        self._scope = scope
        self._peers = peers
        self._old = old
        self._new = new
        self._addresses = addresses
        self._points = scope.points(addresses)
        self._must_serve_first = first
        self._timeout = timeout
        self._say = say
        self._confirm = confirm
        self._host = host or LinuxHost(peers.sock)
        self._clock = clock
        self._advertisers = Advertisers(scope.vips, clock)
        self._rivals = _Rivals(self._advertisers)
        self._routes: set[str] = set()  # the routes and rules that flip must have too
        self._to_stop = {old}  # the daemons that may be running
        self._rolling_back = False

    @property
    def _step_offset(self) -> int:
        return ROLLBACK if self._rolling_back else 0

    def run(self) -> None:
        """Carry out the cutover; the new daemon holds this host's VIPs if this returns.

        :raises CutoverFailed: the old daemon is in charge, still or again.
        :raises RollbackFailed: neither daemon is known to be.
        """
        cleanup = ExitStack()
        try:
            self._meet()
            self._switch(cleanup)
        finally:
            self._release(cleanup)
            self._pause(LINGERING)

    def _switch(self, cleanup: ExitStack) -> None:
        """Hold the VIPs and replace the daemon; roll back if anything fails."""
        try:
            self._hold(cleanup)
            self._stop_in_turn(self._old)
            self._poll(seconds=0)  # reads the old daemons' last advertisements
            self._rivals.watch()
            self._start_in_turn(self._new)
            self._check_routes()
            self._complete(DONE)
        except Exception as error:  # a bug must not leave the VIPs without a daemon either
            self._roll_back(error.details if isinstance(error, FlipError) else repr(error))
            if not isinstance(error, FlipError):
                raise
            lost = self._lost_peers()
            exception = (
                f", except perhaps on {few(lost)}: check which daemon runs there" if lost else ""
            )
            raise CutoverFailed(
                f"{error.details} {self._old.name} is in charge{exception}."
            ) from error
        self._peers.publish(FINISHED)

    def _release(self, cleanup: ExitStack) -> None:
        """End the hold. A failure to do so does not change which daemon is in charge."""
        self._host.stop_serving()
        try:
            self._attended(cleanup.close)
        except FlipError as error:
            self.cleanup_failed = True
            self._say(f"{error.details} Remove it yourself, or a later failover can fail.")

    def _meet(self) -> None:
        """Wait for the command on every other host, and agree with them; this changes nothing."""
        self._await_peers()
        try:
            self._compare()
            self._complete(MET)  # a host whose checks take long holds up the others here
            self._confirm()
            if set(self._scope.present()) != set(self._addresses):
                raise CutoverFailed("The VIPs have moved since this command started. Run it again.")
        except FlipError as error:
            # Nothing has changed, so the rollback is complete and no peer needs to wait for it.
            self._peers.publish(ROLLBACK + DONE, error.details)
            raise

    def _await_peers(self) -> None:
        peers = self._peers
        deadline = self._clock() + MEETING
        if peers.ips:
            self._say(
                f"Waiting for the same command on {few(list(peers.ips))} (UDP port {peers.port})."
            )
        while absent := peers.silent(PRESENT):
            self._check_peers()
            if self.interrupted or self._clock() >= deadline:
                raise CutoverFailed(
                    f"No answer from {few(absent)}, so nothing was changed. Run the same command"
                    f" there, with the same key, and open UDP port {peers.port}. Leave out a host"
                    " that is down with --without."
                )
            self._pause(REPEAT)

    def _compare(self) -> None:
        """Check that all commands have the same plan, and that there are VIPs to take over."""
        peers = self._peers
        for id, state in peers.states.items():
            if state.plan != peers.own.plan:
                raise CutoverFailed(
                    f"The command on {id} differs ({state.plan}; here: {peers.own.plan}). Use the"
                    " same options and configuration on all hosts."
                )
        has_owner = any(state.owner for state in (peers.own, *peers.states.values()))
        if not has_owner and isinstance(self._new, FlipDaemon):
            raise CutoverFailed(
                "No host has any of the configured VIPs. Check that the file lists those of"
                f" {self._old.name}."
            )

    def _hold(self, cleanup: ExitStack) -> None:
        """Make the VIPs, their routes and their services outlast the daemons, until `cleanup`."""
        if not isinstance(self._old, FlipDaemon):
            self._host.overhear(self._advertisers, cleanup)
            self._routes = self._attended(self._host.keepalived_routes)
        for daemon in (self._old, self._new):
            self._attended(partial(daemon.spare_services, self._points, cleanup))
        self._attended(partial(self._host.hold, self._addresses, cleanup))
        if self._addresses:
            self._say(f"Keeping {few([address.ip for address in self._addresses])} up.")
            if any(state.owner for state in self._peers.states.values()):
                self._mute(cleanup)
        self._complete(HELD)

    def _stop_in_turn(self, outgoing: ManagedDaemon) -> None:
        """Stop a daemon on the standbys and then on the owners; return when all are STOPPED."""
        owner = bool(self._addresses)
        if not owner:
            self._stop(outgoing)
        self._complete(STANDBYS_STOPPED)
        if owner:
            self._stop(outgoing)
        self._complete(STOPPED)

    def _start_in_turn(self, incoming: ManagedDaemon) -> None:
        """Start a daemon on the owners and then on the standbys; check that it keeps serving."""
        owner = bool(self._addresses)
        if not self._rivals.taken:  # otherwise this would draw the traffic away from a rival
            self._host.announce()  # in case another owner could not be muted
        if owner:
            self._start(incoming)
            self._wait_until(partial(self._why_standbys_wait, incoming))
        self._complete(OWNERS_STARTED)
        if not owner:
            self._start(incoming)
        self._wait_until(lambda: self._why_not_serving(incoming))
        self._complete(STARTED)
        self._settle()
        self._wait_until(lambda: self._why_not_serving(incoming))
        present_ips = {address.ip for address in self._scope.present()}
        if gained := present_ips - {address.ip for address in self._addresses}:
            self._say(
                f"{incoming.name} has also put {few(sorted(gained))} on this host. That resets any"
                " connections to the previous owner."
            )

    def _check_routes(self) -> None:
        """Fail if a route or rule exists only as the copy that the hold will remove."""
        if not self._routes:
            return
        if lost := self._routes - self._attended(self._host.lasting_routes):
            raise CutoverFailed(
                f"{self._old.name} also provided {few(sorted(lost))}, which flip's configuration"
                " lacks."
            )

    def _settle(self) -> None:
        """Give a late handover, or a keepalived on an omitted host, the time to show."""
        now = self._clock()
        # The time by which a rival would have taken over. A rollback does not look for rivals.
        takeover = now if self._rolling_back else min(self._advertisers.due, now + self._timeout)
        while self._clock() < max(now + SETTLING, takeover):
            self._check_aborted()
            self._poll(REPEAT)

    def _mute(self, cleanup: ExitStack) -> None:
        """Keep this host from attracting the traffic of the other owners, if it is able to."""
        own_ips = {address.ip for address in self._addresses}
        ips = self._scope.vips.keys() - own_ips
        macs = self._scope.virtual_macs(ips) - self._scope.virtual_macs(own_ips)
        try:
            self._attended(partial(self._host.mute, ips, cleanup, macs))
        except CutoverFailed as error:
            self._say(f"{error.details} The other hosts' VIPs may be interrupted briefly.")

    def _roll_back(self, reason: str) -> None:
        self._rolling_back = True
        self._rivals.collect()
        self._peers.publish(ROLLBACK, reason)
        self._say(f"Rolling back: {reason}")
        try:
            self._stop_in_turn(self._new)
            self._start_in_turn(self._old)
            self._complete(DONE)
        except FlipError as error:
            raise RollbackFailed(
                f"{error.details} Check which daemon runs on each host, and start"
                f" {self._old.name} where none does."
            ) from error
        finally:
            self._peers.publish(ROLLBACK + DONE)

    def _stop(self, daemon: ManagedDaemon) -> None:
        """Stop a daemon and remove the VIPs that it leaves; fail if other addresses vanish."""
        if daemon not in self._to_stop:
            return
        self._say(f"Stopping {daemon.name}.")
        before = self._host.permanent_ips()
        # Called for its side effect: it remembers flip's process while the socket still answers.
        self._attended(daemon.is_running)
        self._keep_masqueraded()
        failure = self._run(daemon.stop)
        if failure is not None and daemon.is_running():  # the failure is moot if it has exited
            raise CutoverFailed(failure)
        # Not abortable: a rollback must not begin while the daemon is still stopping.
        running = f"{daemon.name} still runs after '{shlex.join(daemon.stop)}'"
        self._wait_until(lambda: running if daemon.is_running() else None, abortable=False)
        self._to_stop.discard(daemon)
        self._host.remove(self._scope.present())
        lost = before - self._host.permanent_ips() - self._scope.vips.keys()
        # Only a cutover to flip can miss an address; on the way back, flip's file is the reference.
        flip_takes_over = not self._rolling_back and not isinstance(daemon, FlipDaemon)
        if lost and flip_takes_over:
            raise CutoverFailed(
                f"{daemon.name} also served {few(sorted(lost))}, which flip's configuration lacks."
            )

    def _keep_masqueraded(self) -> None:
        if not self._addresses or not self._attended(self._host.may_masquerade):
            return

        def attend() -> None:
            self._poll(seconds=0)
            self._check_aborted()

        try:
            self._host.keep_masqueraded(
                [address.ip for address in self._addresses], attend, self._timeout
            )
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
        self._wait_until(lambda: None if daemon.is_running() else absent)

    def _why_standbys_wait(self, daemon: ManagedDaemon) -> str | None:
        """Return why the standbys must not start their daemon yet, or None if they may.

        They normally wait until it serves here.
        """
        if self._must_serve_first:
            return self._why_not_serving(daemon)
        if daemon.needs_peers(self._points):
            return None  # it cannot serve until they have started
        return self._why_not_serving(daemon)

    def _why_not_serving(self, daemon: ManagedDaemon) -> str | None:
        """Return why a daemon does not serve this host's VIPs yet, or None if it does."""
        if not daemon.is_running():
            raise CutoverFailed(f"{daemon.name} has exited. Check its log.")
        present = self._scope.present()
        missing_ips = {vip.ip for vip in self._addresses} - {vip.ip for vip in present}
        missing_data = {datum for _system, datum in self._points - self._scope.points(present)}
        # One set of names for the message; a data point is often named after its IP.
        missing = (missing_ips | missing_data) - self._taken_by_rivals()
        absent = f"{daemon.name} has not added {few(sorted(missing))}" if missing else None
        return daemon.awaited(self._points) or absent

    def _taken_by_rivals(self) -> set[str]:
        """Return the IPs and data points of the systems that an omitted keepalived has taken.

        With nopreempt they stay there, so a rollback must not wait for them.
        """
        vips = self._scope.vips
        systems = set()
        for ips in self._rivals.taken.values():
            for ip in ips:
                system, _ = vips[ip]
                systems.add(system)
        taken = set()
        for ip, (system, datum) in vips.items():
            if system in systems:
                taken |= {ip, datum}
        return taken

    def _run(self, command: Sequence[str]) -> str | None:
        """Run a command to its end, even if interrupted; return a message if it fails."""
        return self._attended(partial(self._host.run, command, self._timeout))

    def _attended[T](self, work: Callable[[], T]) -> T:
        """Call a function that may block, and serve the peers and the neighbours meanwhile."""
        return self._host.meanwhile(work, self._poll)

    def _wait_until(self, why_waiting: Callable[[], str | None], *, abortable: bool = True) -> None:
        """Wait until `why_waiting` returns None; at the timeout, fail with what it returns."""
        deadline = self._clock() + self._timeout
        while (reason := self._attended(why_waiting)) is not None:
            if abortable:
                self._check_aborted()
            if self._clock() >= deadline:
                raise CutoverFailed(f"After {self._timeout:g} s, {reason}.")
            self._pause(2 * REPEAT)

    def _complete(self, step: int) -> None:
        """Publish a step, and wait until the other hosts have completed it too.

        A peer that rolls back has a higher number than any forward step, but is never taken to be
        ahead: it has published a failure, for which `_check_aborted` raises first.
        """
        self._check_aborted()
        peers = self._peers
        step = step + self._step_offset
        peers.publish(step)
        while True:
            self._check_aborted()
            behind = {id for id, state in peers.states.items() if state.step < step}
            if not self._rolling_back and self._is_committed():
                return  # all were DONE, even one whose last datagram never arrived here
            if self._rolling_back:  # it continues without the commands that have died
                behind.difference_update(peers.silent())
            if not behind:
                return
            self._poll(REPEAT)

    def _is_committed(self) -> bool:
        """Return whether a peer has seen that all hosts are DONE."""
        return any(state.step == FINISHED for state in self._peers.states.values())

    def _check_aborted(self) -> None:
        """Fail if the cutover must be rolled back; the module's docstring has the table."""
        if self._rolling_back:
            return  # nothing aborts a rollback
        if self._peers.own.step < DONE:  # afterwards, a peer may have committed the cutover
            if self.interrupted:
                raise CutoverFailed("The command was interrupted.")
            self._rivals.collect()
        self._rivals.check()
        if self._is_committed():
            return
        self._check_peers()
        if lost := self._lost_peers():
            raise CutoverFailed(f"The command on {few(lost)} has stopped answering.")

    def _check_peers(self) -> None:
        """Fail with the first failure that a peer has published."""
        for id, state in self._peers.states.items():
            if state.failure is not None:
                # A failure that the peer only passes on already names the host where it began.
                relayed = any(state.failure.startswith(f"On {peer}: ") for peer in self._peers.ips)
                raise CutoverFailed(state.failure if relayed else f"On {id}: {state.failure}")

    def _lost_peers(self) -> list[str]:
        """Return the peers whose command has ended before its last step."""
        peers = self._peers
        return [id for id in peers.silent() if peers.states[id].step < DONE + self._step_offset]

    def _pause(self, seconds: float) -> None:
        deadline = self._clock() + seconds
        while (left := deadline - self._clock()) > 0:
            self._poll(min(left, REPEAT))

    def _poll(self, seconds: float) -> None:
        """Wait for a packet at most this long, and serve the peers and the neighbours."""
        self._host.wait(seconds)
        self._peers.exchange()
