"""Applies R10 to the VIPs that `ip_up` adds.

While the node has no quorum, it listens on a socket, and `ip_up` leaves its announcements there
(`flip.hooks.handover`). They then pass the same gate as those of the address provider.

`ip_up` is the bundled hook that adds a VIP in systems without the provider. R10, in
docs/internals/design.md, keeps a node without quorum from drawing traffic away from another owner.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import Factory
from twisted.protocols.basic import LineOnlyReceiver

from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.base.unexpected import UnexpectedErrors
from flip.config import Config, System
from flip.errors import AddressError, FlipError
from flip.kernel.interface import Address, Kernel
from flip.process.programs.hooks import OWN
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import MutedVips
lazy from flip.addresses.neighbours.gate import AnnouncementGate

STARTUP = 1.0  # seconds that a starting node waits for quorum before it connects to the kernel
BACKLOG = 4096  # connections; beyond that, ip_up announces by itself

_log = Logger()


def gate_name(config: Config) -> str:
    """Return the name of a node's abstract socket, which is the same for each of its runs."""
    return f"flip-gate-{zlib.crc32(os.fsencode(config.state_dir / config.id)):08x}"


class _Requests(LineOnlyReceiver):
    """Reads lines of the form ``INTERFACE IP/PREFIX``."""

    delimiter = b"\n"
    MAX_LENGTH = 256

    def __init__(self, requested: Callable[[Address], None]) -> None:
        self._requested = requested

    def lineReceived(self, line: bytes) -> None:
        interface, _, address = os.fsdecode(line).partition(" ")
        ip, _, prefix = address.partition("/")
        if prefix.isdecimal():
            self._requested(Address(interface, ip, int(prefix)))


class HookedAddresses:
    """Runs an `AnnouncementGate` for the systems with hooks, while this node has no quorum.

    It passes through these states, and returns to idle from any of them with quorum or `stop`::

        state       has                  entered when
        idle        nothing
        listening   `_port`              quorum is missing, and some system has hooks
        connecting  also `_kernel`       `STARTUP` has passed and a system uses `ip_up`; at once
                                         if a hook sends a request or VIPs were left muted
        gating      also `gate`          the kernel has started
        refused     only `_refused`      the kernel could not start

    :param kernel: returns a new connection to the host's network stack.
    :param muted: what the previous run has left muted.
    :ivar name: the socket's name, which hooks receive as FLIP_GATE.
    :ivar gate: None while this node has quorum, or does not need one.
    """

    def __init__(
        self,
        reactor: Any,
        rng: Random,
        config: Config,
        kernel: Callable[[], Kernel],
        muted: MutedVips | None = None,
    ) -> None:
        self.name = gate_name(config)
        self._reactor = reactor
        self._rng = rng
        self._config = config
        self._view = ViewHolder(config, {})  # has systems only while there is a gate
        self._connect = kernel
        self._left_muted = muted
        self._reconciler: Reconciler | None = None  # set between `start` and `stop`
        self._port: Any = None
        self._closing = False  # the socket's name is still in use
        self._refused = False  # the gate could not start; not retried until quorum has returned
        self._timers = Timers(reactor)
        self._errors = UnexpectedErrors("preparing to probe", AddressError)
        self._kernel: Kernel | None = None
        self.gate: AnnouncementGate | None = None
        self._waiting: dict[Address, None] = {}  # requests that arrived before the gate existed

    def start(self, reconciler: Reconciler) -> None:
        """Follow the node's quorum; only Linux has probes and abstract sockets."""
        if sys.platform == "linux":
            self._reconciler = reconciler
            self._timers.start(STARTUP, self._evaluate)
            reconciler.readiness.on_quorum(self._evaluate)
            self._evaluate()
            if self._left_muted is not None:
                self._open()

    def switch(self, config: Config) -> None:
        """Apply a new configuration, after the reconciler has."""
        self._config = config
        self._evaluate()

    def stop(self) -> None:
        """Close the socket and the connection to the kernel."""
        self._reconciler = None
        self._timers.stop()
        self._evaluate()  # closes everything, because there is no reconciler

    def _systems(self) -> Mapping[str, System]:
        """Return the systems whose `alive` is `ip_up`."""
        systems = self._reconciler.systems if self._reconciler is not None else {}
        return {
            name: state.system
            for name, state in systems.items()
            if state.hooks["alive"].argv[-1:] == (str(OWN / "ip_up"),)  # after its interpreter
        }

    def _evaluate(self) -> None:
        """Close everything with quorum or after `stop`; otherwise advance or update the state."""
        if self._reconciler is None or self._reconciler.readiness.has_quorum:
            self._refused = False
            self._close()
            return
        if self._refused:
            return
        if all(state.system.provider for state in self._reconciler.systems.values()):
            return  # no system has hooks, and the provider has a gate of its own
        self._listen()  # for any hooks, because a script may call `ip_up` too
        if self.gate is not None and self._kernel is not None:
            self._view.set(self._config, self._systems())
            self._kernel.overhear(self._view.current.vips, self.gate.heard)
            self.gate.evaluate()
        elif not self._is_starting() and self._systems():
            self._open()

    def _is_starting(self) -> bool:
        """Return whether the `STARTUP` timer, which `start` has set, is still running."""
        return self._timers.pending(self._evaluate)

    def _listen(self) -> None:
        if self._port is None and not self._closing:
            factory = Factory.forProtocol(lambda: _Requests(self._requested))
            factory.noisy = False
            try:
                self._port = self._reactor.listenUNIX(f"\0{self.name}", factory, BACKLOG)
            except CannotListenError as error:
                self._report(str(error.socketError))

    def _requested(self, address: Address) -> None:
        if self.gate is not None:
            self.gate.announce((address,))
        elif self._port is not None:
            self._waiting[address] = None
            self._open()

    def _open(self) -> None:
        if self._kernel is None:
            Deferred.fromCoroutine(self._start_gate()).addErrback(
                lambda failure: _log.failure("unexpected error in the gate", failure)
            )

    async def _start_gate(self) -> None:
        kernel = None
        try:
            with self._errors.converted():
                kernel = self._kernel = self._connect()
                await kernel.start()
                self._opened(kernel)
        except (FlipError, CancelledError) as error:
            # Both are None if `_connect` has failed. They differ if `_close` ended this attempt.
            if kernel is self._kernel:
                self._refused = True
                self._close()
                self._report(str(error))

    def _opened(self, kernel: Kernel) -> None:
        if kernel is self._kernel:  # otherwise `_close` has ended this attempt
            # This gate ends when quorum returns, so it never lets an announcement pass unchecked.
            gate = AnnouncementGate(
                self._reactor, kernel, self._rng, has_quorum=lambda: False, view=self._view
            )
            self.gate = gate
            kernel.observe(gate)
            self._evaluate()
            left_muted = self._left_muted
            self._left_muted = None
            if left_muted is not None:
                gate.resume(left_muted)
            waiting = self._waiting
            self._waiting = {}
            gate.announce(waiting)

    def _report(self, reason: str) -> None:
        _log.warn(
            "this node has no quorum, but ip_up announces without probing, so it may draw traffic"
            " from another owner: {reason}",
            reason=reason,
        )

    def _close(self) -> None:
        """Close whatever is open, and end any muting that the previous run has left."""
        gate = self.gate
        kernel = self._kernel
        port = self._port
        self.gate = self._kernel = self._port = None
        self._waiting.clear()
        left_muted = self._left_muted
        self._left_muted = None
        if left_muted is not None:
            (kernel or self._connect()).end_muting(left_muted.descriptor)
        if gate is not None:
            gate.stop()
            self._view.set(self._config, {})
        if kernel is not None:
            kernel.stop()
        if port is not None:
            self._closing = True
            maybeDeferred(port.stopListening).addCallback(self._closed)

    def _closed(self, _: object) -> None:
        self._closing = False
        self._evaluate()
