"""The commands that a node accepts on its control socket.

A request is a JSON object from a client, so each command validates its fields. A `FlipError`
becomes the error response (see `server.py`).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.steps import Computation, Steps
from flip.config.locations import not_a_system
from flip.control.early_handover import hand_over
from flip.control.events_page import read_events
from flip.control.server import Command
from flip.errors import BadRequest, CannotConfirm, CannotRelease
from flip.monitoring.parts import RunningNode
from flip.monitoring.progress.drain_progress import drain_progress
from flip.monitoring.reports.draining_status import expected_drain_time
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status_steps
from flip.process.programs.queue import ProgramControl
from flip.reconciler.candidacy import pauses

DURABLE_WITHIN = 4.0  # seconds to wait for the disk; the client gives up after 5


def commands(
    running: RunningNode,
    reload: Callable[[], Deferred[list[str]]],
    further: Mapping[str, Command] = frozendict(),
) -> dict[str, Command]:
    """Return the commands by name; each takes a request and returns a JSON-serializable result.

    :param reload: reloads the node's configuration.
    :param further: additional commands that other components provide.
    """

    node = _NodeCommands(running)
    return {
        "status": lambda request: node.report(status_steps(running.parts)),
        "where": lambda request: node.report(where(running.parts, _text(request, "what"))),
        "events": lambda request: read_events(running.parts.events, running.parts.clock, request),
        "retry": node.retry,
        "drain": node.drain,
        "drain-progress": node.drain_progress,
        "drain-time": node.drain_time,
        "hand-over": node.hand_over,
        "undrain": node.undrain,
        "pause": node.pause,
        "resume": node.resume,
        "release": node.release,
        "confirm-down": node.confirm_down,
        "force-start": lambda request: running.parts.admission.force_start(),
        "reload": lambda request: reload(),
        **further,
    }


class _NodeCommands:
    """The maintenance commands: each validates its request, and then calls the node's parts."""

    def __init__(self, running: RunningNode) -> None:
        self._running = running

    def report[Result](self, steps: Steps[Result]) -> Computation[Result]:
        """Compute a report after those that were requested earlier."""
        return self._running.parts.stepper.run(steps, queue="control")

    def retry(self, request: Mapping[str, Any]) -> None:
        """Retry the failed hooks and programs of the named system, or of all systems."""
        system = request.get("system")
        # A list, because `any` would skip the queues after the first match.
        retried = [programs.retry(system) for programs in self._program_queues()]
        # A failed program can outlast its system, so the name is validated only if none matched.
        if not any(retried):
            self._named_systems(request)  # raises for an unknown name
        parts = self._running.parts
        parts.incidents.retry(system)
        parts.reconciler.retry(system)
        parts.acquire_failures.retry(system)
        if parts.cloud is not None:
            parts.cloud.retry(system)

    def drain(self, request: Mapping[str, Any]) -> Deferred[bool]:
        """Drain the node; the result says whether the drain will survive a restart."""
        durable = self._running.parts.reconciler.failback.drain(self._named_systems(request))
        return self._with_deadline(durable)

    def drain_progress(self, request: Mapping[str, Any]) -> Deferred[dict[str, Any]]:
        """Report on a drain for which the client has waited `waited` seconds."""
        waited = _waited(request)
        steps = drain_progress(self._running.parts, self._named_systems(request), waited)
        return self.report(steps).addCallback(lambda progress: progress._asdict())

    def drain_time(self, request: Mapping[str, Any]) -> float:
        """Return the seconds of connection draining that may follow a drain; 0 for none."""
        return expected_drain_time(self._running.parts, self._named_systems(request))

    def hand_over(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Give the VIPs up before a stop.

        `host` says whether the whole host is stopping, and `ordered` which units outlast flip then.
        """
        is_host_stopping = request.get("host") is True
        parts = self._running.parts
        ordered = frozenset(_texts(request, "ordered"))
        return hand_over(
            parts, is_host_stopping=is_host_stopping, ordered=ordered, waited=_waited(request)
        )._asdict()

    def undrain(self, request: Mapping[str, Any]) -> Deferred[bool]:
        """End a drain; the result says whether that will survive a restart."""
        durable = self._running.parts.reconciler.failback.undrain(self._named_systems(request))
        return self._with_deadline(durable)

    def pause(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Freeze the health results for `seconds`; `serves` says whether a claim is affected."""
        seconds = request.get("seconds", pauses.DEFAULT)
        if type(seconds) not in (int, float) or not 1 <= seconds <= pauses.LONGEST:
            raise BadRequest(f"A pause lasts between 1 s and 7 days, not {seconds!r} s.")
        reconciler = self._running.parts.reconciler
        if not reconciler.systems:
            raise BadRequest("This node is an arbiter: it has no systems.")
        paused = reconciler.pauses.begin(self._named_systems(request), seconds)
        serves = any(reconciler.systems[name].claims() for name in paused)
        return {"systems": paused, "seconds": seconds, "serves": serves}

    def resume(self, request: Mapping[str, Any]) -> list[str]:
        """End a pause, and return the systems that were paused."""
        return self._running.parts.reconciler.pauses.end(self._named_systems(request))

    def release(self, request: Mapping[str, Any]) -> None:
        """Abandon the programs that hold up a data point, or else drop the claim on it."""
        system = _text(request, "system")
        datum = _text(request, "datum")
        if request.get("force") is not True:
            raise CannotRelease(
                f"Dropping this claim lets another node acquire {system}: {datum} immediately."
                " Make sure that the resource is stopped on this node, then repeat with --force."
            )
        abandoned = [programs.abandon(system, datum) for programs in self._program_queues()]
        if any(abandoned):
            return
        reconciler = self._running.parts.reconciler
        if system not in reconciler.claims():  # a claim can outlast its system
            self._refuse_node_id(system)
        reconciler.force_release(system, datum)

    def confirm_down(self, request: Mapping[str, Any]) -> None:
        """Declare the nodes in `ids` down, and log the operator's name, which is in `by`."""
        ids = request.get("ids")
        if not isinstance(ids, list) or not ids or not all(isinstance(id, str) for id in ids):
            raise BadRequest(f"ids must be a non-empty list of node IDs, not {ids!r}.")
        named = ", ".join(ids)
        if request.get("force") is not True:
            raise CannotConfirm(
                f"The other nodes will take over resources that may still be active on {named}."
                " Make sure that each named node is powered off or permanently isolated, then"
                " repeat with --force."
            )
        operator = _text(request, "by")
        self._running.parts.membership.confirm_down(ids)
        text = f"{operator} ran confirm-down on this node for {named}"
        self._running.parts.membership_log.warn("confirmed-down", text)

    def _program_queues(self) -> list[ProgramControl]:
        """Return the queues of state hooks and notify programs."""
        return [self._running.parts.state_hooks, *self._running.parts.notifiers]

    def _with_deadline(self, durable: Deferred[bool]) -> Deferred[bool]:
        """Return the result of a disk write, or False if it takes more than `DURABLE_WITHIN`.

        The change is in effect either way, so the client must get an answer before it gives up.
        """
        if durable.called:
            return durable
        # A second Deferred, because a timeout cancels the one that it is added to.
        answer: Deferred[bool] = Deferred()
        durable.chainDeferred(answer)
        return answer.addTimeout(
            DURABLE_WITHIN, self._running.parts.clock, onTimeoutCancel=lambda *_: False
        )

    def _named_systems(self, request: Mapping[str, Any]) -> list[str] | None:
        """Return the system named in the request as a list, or None for the whole node.

        :raises BadRequest: this node has no such system.
        """
        local_systems = self._running.parts.reconciler.systems
        system = request.get("system")
        if system is None:
            return None
        self._refuse_node_id(system)
        if not local_systems:
            raise BadRequest("This node is an arbiter: it has no systems.")
        if not isinstance(system, str) or system not in local_systems:
            listed = ", ".join(local_systems)
            raise BadRequest(f"This node has no system {system!r}. Its systems: {listed}.")
        return [system]

    def _refuse_node_id(self, name: object) -> None:
        """Refuse a node's ID in the place of a system, and say how to select that node."""
        config = self._running.parts.config
        if isinstance(name, str) and name in config.servers and name not in config.systems:
            node = "this one" if name == config.id else f"{config.id}; run it on {name} instead"
            raise BadRequest(
                f"{not_a_system(name)}. The command takes no node: it acts on the node where it"
                f" runs, which is {node}."
            )


def _waited(request: Mapping[str, Any]) -> float:
    waited: float = request.get("waited", 0)
    # This also refuses booleans, NaN and infinity.
    if type(waited) not in (int, float) or not 0 <= waited <= sys.float_info.max:
        raise BadRequest(f"waited must be a number of seconds, not {waited!r}.")
    return waited


def _text(request: Mapping[str, Any], name: str) -> str:
    value = request.get(name)
    if not isinstance(value, str):
        raise BadRequest(f"{name} must be a string, not {value!r}.")
    return value


def _texts(request: Mapping[str, Any], name: str) -> list[str]:
    """Return an optional list of strings."""
    values = request.get(name, [])
    if not (isinstance(values, list) and all(isinstance(value, str) for value in values)):
        raise BadRequest(f"{name} must be a list of strings, not {values!r}.")
    return values
