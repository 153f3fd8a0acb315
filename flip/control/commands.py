"""The commands that a node accepts on its control socket."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from twisted.internet.defer import Deferred

from flip.config.locations import not_a_system
from flip.control.events_page import read_events
from flip.control.server import Command
from flip.errors import BadRequest, CannotConfirm, CannotRelease
from flip.monitoring.drain_progress import drain_progress
from flip.monitoring.ownership import where
from flip.monitoring.parts import RunningNode
from flip.monitoring.status import status
from flip.programs.queue import ProgramControl
from flip.reconciler import pauses

DURABLE_WITHIN = 4.0  # seconds


def commands(
    running: RunningNode,
    reload: Callable[[], Deferred[list[str]]],
    further: Mapping[str, Command] = MappingProxyType({}),
) -> dict[str, Command]:
    """Return the commands by name; each takes a request and returns a JSON-serializable result.

    :param reload: reloads the node's configuration.
    :param further: additional commands that other components provide.
    """

    def programs() -> list[ProgramControl]:
        return [running.parts.state_hooks, *running.parts.notifiers]

    def retry(request: Mapping[str, Any]) -> None:
        system = request.get("system")
        failed = [one.retry(system) for one in programs()]
        if not any(failed):  # programs can outlast their system
            systems(request)
        running.parts.reconciler.retry(system)

    def drain(request: Mapping[str, Any]) -> Deferred[bool]:
        return in_time(running.parts.reconciler.failback.drain(systems(request)))

    def progress(request: Mapping[str, Any]) -> dict[str, Any]:
        waited = request.get("waited", 0)
        if type(waited) not in (int, float) or not 0 <= waited <= sys.float_info.max:
            raise BadRequest(f"waited must be a number of seconds, not {waited!r}.")
        return drain_progress(running.parts, systems(request), waited)._asdict()

    def undrain(request: Mapping[str, Any]) -> Deferred[bool]:
        return in_time(running.parts.reconciler.failback.undrain(systems(request)))

    def in_time(durable: Deferred[bool]) -> Deferred[bool]:
        """Answer "not durable" before the client gives up on a change that is in effect."""
        if durable.called:
            return durable
        answer: Deferred[bool] = Deferred()
        durable.chainDeferred(answer)
        return answer.addTimeout(DURABLE_WITHIN, running.parts.clock, lambda *_: False)

    def pause(request: Mapping[str, Any]) -> dict[str, Any]:
        seconds = request.get("seconds", pauses.DEFAULT)
        if type(seconds) not in (int, float) or not 1 <= seconds <= pauses.LONGEST:
            raise BadRequest(f"A pause lasts between 1 s and 7 days, not {seconds!r} s.")
        if not running.parts.reconciler.systems:
            raise BadRequest("This node is an arbiter: it has no systems.")
        reconciler = running.parts.reconciler
        paused = reconciler.pauses.begin(systems(request), seconds)
        serves = any(reconciler.systems[name].claims() for name in paused)
        return {"systems": paused, "seconds": seconds, "serves": serves}

    def systems(request: Mapping[str, Any]) -> list[str] | None:
        """Return the system named in the request, or None for the whole node."""
        known = running.parts.reconciler.systems
        system = request.get("system")
        if system is None:
            return None
        refuse_node(system)
        if not known:
            raise BadRequest("This node is an arbiter: it has no systems.")
        if not isinstance(system, str) or system not in known:
            listed = ", ".join(known)
            raise BadRequest(f"This node has no system {system!r}. Its systems: {listed}.")
        return [system]

    def refuse_node(name: object) -> None:
        """Refuse a node's ID in the place of a system, and say how to select that node."""
        config = running.parts.config
        if isinstance(name, str) and name in config.servers and name not in config.systems:
            where = "this one" if name == config.id else f"{config.id}; run it on {name} instead"
            raise BadRequest(
                f"{not_a_system(name)}. The command takes no node: it acts on the node where it"
                f" runs, which is {where}."
            )

    def release(request: Mapping[str, Any]) -> None:
        system, datum = (_text(request, name) for name in ("system", "datum"))
        if request.get("force") is not True:
            raise CannotRelease(
                f"Dropping this claim lets another node acquire {system}: {datum} immediately."
                " Make sure that the resource is stopped on this node, then repeat with --force."
            )
        abandoned = [one.abandon(system, datum) for one in programs()]
        if not any(abandoned):
            if system not in running.parts.reconciler.claims():  # they can outlast their system
                refuse_node(system)
            running.parts.reconciler.force_release(system, datum)

    def confirm_down(request: Mapping[str, Any]) -> None:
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
        by = _text(request, "by")
        running.parts.membership.confirm_down(ids)
        text = f"{by} ran confirm-down on this node for {named}"
        running.parts.membership_log.warn("confirmed-down", text)

    return {
        "status": lambda request: status(running.parts),
        "where": lambda request: where(running.parts, _text(request, "what")),
        "events": lambda request: read_events(running.parts.events, running.parts.clock, request),
        "retry": retry,
        "drain": drain,
        "drain-progress": progress,
        "undrain": undrain,
        "pause": pause,
        "resume": lambda request: running.parts.reconciler.pauses.end(systems(request)),
        "release": release,
        "confirm-down": confirm_down,
        "reload": lambda request: reload(),
        **further,
    }


def _text(request: Mapping[str, Any], name: str) -> str:
    value = request.get(name)
    if not isinstance(value, str):
        raise BadRequest(f"{name} must be a string, not {value!r}.")
    return value
