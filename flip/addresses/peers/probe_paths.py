"""Remembers over which links peer probes have worked, so that their silence can be reported.

A round without any reply says nothing about a VIP: the peer may not share the link at all. It says
something about the link only if the same two nodes have reached each other there before.

A *probe path* is the way from one peer to the VIPs on one link. Each system has its own paths, and
so its own findings. The paths that differ only in their system form a *bundle*. While a bundle has
replies, a probe over one of its paths stands for all of them.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from flip.addresses.peers.resolution import MISSES, Evidence, RoundOutcome
from flip.base.points import Point

STALE = 25.0  # seconds without a reply, after which the next step of the sweep probes a path
Bundle = tuple[str, int, str]  # an interface, an IP version and a peer


class ProbePath(NamedTuple):
    """The way from a peer to this node's VIPs of one system, interface and IP version."""

    system: str
    interface: str
    version: int
    peer: str

    @property
    def bundle(self) -> Bundle:
        """What this path has in common with those of other systems."""
        return self.interface, self.version, self.peer


@dataclass(slots=True)
class _PathState:
    """When a watched path last had a reply (-inf: not yet), and the rounds since."""

    replied: float = -math.inf
    evidence: Evidence = field(default_factory=Evidence)

    @property
    def doubted(self) -> bool:
        """Whether the last round had no reply; only a reply leaves the evidence empty."""
        return any(self.evidence)


class ProbePaths:
    """The paths that have worked, and the evidence against each.

    Only some of the proven paths are watched, normally one per link. Those have an entry in
    `_states`, and only they can be stale or lost.

    :param can_ask: returns whether a peer is running and able to probe.
    :ivar lost: the paths that no longer work, each with a held data point that has shown it.
    :ivar proven: all paths that this node has itself seen working, in either direction.
    """

    def __init__(self, can_ask: Callable[[str], bool]) -> None:
        self.lost: dict[ProbePath, Point] = {}
        self.proven: set[ProbePath] = set()
        self._can_ask = can_ask
        self._states: dict[ProbePath, _PathState] = {}
        self._peers: dict[str, None] = {}  # of all paths that have been watched
        self._replied: dict[Bundle, float] = {}  # when any of its paths last had a reply
        self._silent: set[Bundle] = set()  # those whose last probe had no reply

    def known(self) -> list[ProbePath]:
        """Return the watched paths, the lost ones first."""
        return sorted(self._states, key=lambda path: path not in self.lost)

    def restore(self, path: ProbePath, lost: Point | None) -> None:
        """Add a path of the previous run, with its entry in `lost` if it had one."""
        self.proven.add(path)
        self.remove(path)
        self._watch(path)
        if lost is not None:
            self._states[path].evidence = Evidence(misses=MISSES)
            self.lost[path] = lost

    def reached(self, path: ProbePath) -> None:
        """Record that this node has itself seen a path work, in the opposite direction."""
        self.proven.add(path)
        self.expect(path)

    def expect(self, path: ProbePath) -> None:
        """Watch a path that is known to have worked, unless a usable peer covers its link."""
        if not any(self._can_ask(other.peer) for other in self._on_link(path)):
            self._watch(path)

    def remove(self, path: ProbePath) -> None:
        """Stop watching a path."""
        self._states.pop(path, None)
        self.lost.pop(path, None)

    def released(self, point: Point) -> None:
        """Withdraw the findings that rest on a data point."""
        for path in [path for path, shown_by in self.lost.items() if shown_by == point]:
            del self.lost[path]
            self._states[path] = _PathState()

    def stale(self, now: float) -> list[ProbePath]:
        """Return the paths without a recent reply, except those that their bundle stands for."""
        working = {bundle for bundle, replied in self._replied.items() if now - replied < STALE}
        return [
            path
            for path, state in self._states.items()
            if now - state.replied >= STALE and (state.doubted or path.bundle not in working)
        ]

    def needs_own_probe(self, path: ProbePath) -> bool:
        """Return whether the last probe over a path, or over its bundle, had no reply."""
        state = self._states.get(path)
        return path.bundle in self._silent or (state is not None and state.doubted)

    def implicated(self, now: float) -> list[ProbePath]:
        """Return the stale paths that have yet to be probed although their bundle is silent."""
        if not self._silent:
            return []
        unprobed = (path for path in self.stale(now) if not self._states[path].doubted)
        return [path for path in unprobed if path.bundle in self._silent]

    def note(self, path: ProbePath, point: Point, found: RoundOutcome, now: float) -> bool:
        """Record the `path_outcome` of a round; return whether the next should follow at once.

        A watched path is lost after `MISSES` silent rounds, and any reply clears that count. Rounds
        follow at once while it is undecided, unless too many of them show nothing.
        """
        if found is RoundOutcome.ANSWERED:
            self.proven.add(path)
            self._supersede(path)
        state = self._states.get(path)
        if state is None:
            return False
        state.evidence = state.evidence.after(found)
        if state.evidence.dead:
            self.lost.setdefault(path, point)
        if state.doubted:
            self._silent.add(path.bundle)
        else:
            state.replied = now
            self._replied[path.bundle] = now
            self._silent.discard(path.bundle)
            self.lost.pop(path, None)
        return state.evidence.open

    def _supersede(self, path: ProbePath) -> None:
        """Keep one working path per link, so that the probes do not grow with the cluster.

        A path with misses stays while its peer can be asked. That also applies to `path` itself,
        which otherwise starts afresh.
        """
        for other in self._on_link(path):
            is_being_judged = self._states[other].evidence.misses and self._can_ask(other.peer)
            if not is_being_judged:
                self.remove(other)
        self._watch(path)

    def _watch(self, path: ProbePath) -> None:
        self._peers[path.peer] = None
        self._states.setdefault(path, _PathState())

    def _on_link(self, path: ProbePath) -> list[ProbePath]:
        """Return the watched paths that differ from a path at most in their peer."""
        candidates = (path._replace(peer=peer) for peer in self._peers)
        return [candidate for candidate in candidates if candidate in self._states]
