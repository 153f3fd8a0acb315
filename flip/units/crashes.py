"""Listens to systemd for services that fail, or that a job stops.

A query cannot find those that systemd restarts: it clears `Result` and the exit status with the
next start, by default after 100 ms, and `NRestarts` also counts clean exits. flip's user may not
read the journal.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from jeepney import (
    Header,
    HeaderFields,
    Message,
    MessageFlag,
    MessageType,
    message_bus,
    new_method_call,
)
from twisted.internet.endpoints import UNIXClientEndpoint, connectProtocol
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.units.bus import SYSTEMD, BusConnection
from flip.units.endings import PROBATION
from flip.units.findings import CrashObserver, StopObserver
from flip.units.object_paths import UNITS, unit_name

MATCH = (
    f"type='signal',sender='{SYSTEMD.bus_name}',path_namespace='{UNITS}',"
    "interface='org.freedesktop.DBus.Properties',member='PropertiesChanged'"
)
RELOADING = ("reload", "reload-signal", "reload-notify")  # values of `SubState`
_RELOADED = "reloaded"  # among a service's properties: when its last reload has ended

_log = Logger()


class CrashListener:
    """The `CrashSource` of a real host.

    :param socket: the path of the system bus.
    :param state: the `SubState` whose beginning after a failure is reported: "auto-restart" for a
        service that systemd will start again, or "failed" for one that it may not. The latter is
        not reported within `PROBATION` of a reload.
    :param stopping: is told when a service begins to deactivate while it has a job. The signal
        lacks the job's type, so that may also be a restart or a fatal reload.
    """

    def __init__(
        self,
        reactor: Any,
        socket: str,
        crashed: CrashObserver,
        state: str,
        stopping: StopObserver | None = None,
    ) -> None:
        self._clock = reactor
        self._state = state
        self._endpoint = UNIXClientEndpoint(reactor, socket)
        self._crashed = crashed
        self._stopping = stopping
        self._connection: BusConnection | None = None
        # The watched services, each with its properties as last signalled.
        self._properties: dict[str, dict[str, Any]] = {}
        self._warned = False

    def watch(self, services: Collection[str]) -> None:
        """Report the crashes of these services, and restore a lost connection or subscription."""
        self._properties = {name: self._properties.get(name, {}) for name in services}
        if not services:
            if self._connection is not None:
                self._connection.close()  # `_lost` follows, and does not warn
        elif self._connection is None:
            self._connection = BusConnection(self._received, self._lost)
            self._connection.send(message_bus.AddMatch(MATCH))
            _subscribe(self._connection)
            connectProtocol(self._endpoint, self._connection).addErrback(self._lost)
        else:
            _subscribe(self._connection)  # in case systemd has forgotten the subscriber

    def _lost(self, reason: Failure) -> None:
        """Warn once, and forget the connection; the next call of `watch` connects again."""
        self._connection = None
        was_needed = bool(self._properties)
        if was_needed and not self._warned:
            self._warned = True
            _log.warn(
                "no connection to D-Bus ({reason}); until it is restored, flip may notice the crash"
                " of a unit late, or miss it if systemd restarts the unit; check dbus.service",
                reason=reason.getErrorMessage(),
            )
        self._properties = {}  # signals will be missed, so these values go stale

    def _received(self, header: Header, message: bytes) -> None:
        # Only a broadcast has passed the match rule. Any local user can send other signals.
        is_broadcast = HeaderFields.destination not in header.fields
        if header.message_type is MessageType.signal and is_broadcast:
            self._changed(header.fields[HeaderFields.path], message)

    def _changed(self, path: str, signal: bytes) -> None:
        """Handle a change. systemd signals a service's `Result` just before its `SubState`.

        A reload of systemd signals every unit, and decoding all of those would delay gossip.
        """
        self._warned = False
        name = unit_name(path)
        properties = self._properties.get(name)
        if properties is None:
            return
        _interface, changed, _invalidated = Message.from_buffer(signal).body
        previous_state = properties.get("SubState")
        was_stopping = _is_stopping(properties)
        properties.update({key: value for key, (_signature, value) in changed.items()})
        state = properties.get("SubState")
        result = properties.get("Result", "success")
        if previous_state in RELOADING:
            properties[_RELOADED] = self._clock.seconds()
        has_begun = state == self._state and state != previous_state
        if has_begun and result != "success" and not self._is_failed_reload(properties):
            self._crashed(name, result)
        if self._stopping is not None and _is_stopping(properties) and not was_stopping:
            self._stopping(name)

    def _is_failed_reload(self, properties: dict[str, Any]) -> bool:
        if self._state != "failed" or _RELOADED not in properties:
            return False
        return bool(self._clock.seconds() < properties[_RELOADED] + PROBATION)


def _is_stopping(properties: dict[str, Any]) -> bool:
    job_id, _job_path = properties.get("Job", (0, "/"))
    return properties.get("ActiveState") == "deactivating" and bool(job_id)


def _subscribe(connection: BusConnection) -> None:
    """Ask systemd for signals, which it sends only while it knows of a subscriber."""
    call = new_method_call(SYSTEMD, "Subscribe")
    call.header.flags |= MessageFlag.no_reply_expected
    connection.send(call)
