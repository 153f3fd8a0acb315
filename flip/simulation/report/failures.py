"""Failure detection times and false positives, computed from a recording.

A node is sound while it runs, is not leaving and reaches a quorum. A failure begins when a node
stops being sound while others still are, and it is detected when those see the node as down. It is
a false positive if a sound node suspects another sound node, or sees it as down.
"""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Mapping, Sequence
from heapq import merge
from operator import attrgetter
from typing import NamedTuple

from flip.cluster.membership.member import State
from flip.simulation.report.answers import NodeFailure
from flip.simulation.report.events import ProcessState, View
from flip.simulation.report.recording import Recording
from flip.simulation.report.series import Series

# The name of a failure, by the state of the process that has stopped being sound.
HOW = {
    ProcessState.STOPPED: "killed",
    ProcessState.LEAVING: "left",
    ProcessState.FROZEN: "frozen",
    ProcessState.RUNNING: "cut off",
}

# The order in which simultaneous entries are replayed.
_EXIT = 0
_SOUND_CHANGE = 1
_VIEW_CHANGE = 2


class Opinion(enum.IntEnum):
    """The combined view that the sound nodes have of one node."""

    ALIVE = 0
    SUSPECTED = 1
    DOWN_AT_SOME = 2
    DOWN_AT_ALL = 3


class Detection(NamedTuple):
    """The failure detection results of one run.

    :ivar opinions: by node, its peers' combined view of it over time.
    """

    failures: list[NodeFailure]
    false_downs: int
    false_suspicions: int
    opinions: Mapping[str, Series[Opinion]]


def detect(recording: Recording) -> Detection:
    """Replay a recording and compare the nodes' views with the actual failures."""
    replay = _Replay(recording)
    replay.run()
    return Detection(replay.failures, replay.false_downs, replay.false_suspicions, replay.opinions)


class _Entry(NamedTuple):
    """One step of a replay: a process exit, the new set of sound nodes, or a view change."""

    at: float
    rank: int
    exited: str = ""
    change: frozenset[str] | View | None = None


class _Replay:
    """The views of all nodes at one point in a replay, and the failures up to that point."""

    def __init__(self, recording: Recording) -> None:
        self.failures: list[NodeFailure] = []
        self.false_downs = 0
        self.false_suspicions = 0
        self.opinions = {id: Series(Opinion.ALIVE) for id in recording.process_states}
        self._recording = recording
        self._sound: frozenset[str] = frozenset()
        self._seen: defaultdict[str, dict[str, State]] = defaultdict(dict)  # by member, by viewer
        self._ongoing: dict[str, NodeFailure] = {}  # the nodes that are not yet sound again
        self._returning: dict[str, NodeFailure] = {}  # sound, but not yet seen alive by all

    def run(self) -> None:
        """Replay process exits, changes of the sound nodes and view changes in time order."""
        recording = self._recording
        exits = (
            _Entry(at, _EXIT, exited=id)
            for id, series in recording.process_states.items()
            for at, state in series.changes
            if state is ProcessState.STOPPED
        )
        sound_changes = (
            _Entry(at, _SOUND_CHANGE, change=sound) for at, sound in recording.sound.changes
        )
        views = (_Entry(view.at, _VIEW_CHANGE, change=view) for view in recording.views)
        entries = merge(sorted(exits), sound_changes, views, key=attrgetter("at", "rank"))
        for at, _, exited, change in entries:
            if isinstance(change, View):
                self._see(change)
            elif change is None:
                self._forget(exited)
            else:
                self._set_sound(at, change)

    def _forget(self, id: str) -> None:
        """Discard the view of a process that has exited."""
        for seen in self._seen.values():
            seen.pop(id, None)

    def _set_sound(self, at: float, sound: frozenset[str]) -> None:
        """Begin a failure for each node that has left `sound`, and end it for each that is back."""
        before = self._sound
        self._sound = sound
        for id in sorted(before - sound):
            self._returning.pop(id, None)
            if sound:  # otherwise no sound node is left to detect the failure
                restarted = (at, id) in self._recording.restarts
                how = "restarted" if restarted else HOW[self._recording.process_states[id].at(at)]
                failure = NodeFailure(id, at, how)
                self._ongoing[id] = failure
                self.failures.append(failure)
        for id in sorted(sound - before):
            failed = self._ongoing.pop(id, None)
            if failed is not None:
                failed.lasted = at - failed.at
                self._returning[id] = failed
        for id in sorted(self._seen.keys() | self._ongoing.keys() | self._returning.keys()):
            self._update(at, id)

    def _see(self, view: View) -> None:
        """Record a view change, which is a false positive if it is against a sound peer."""
        self._seen[view.member][view.by] = view.after
        if view.by in self._sound and view.member in self._sound and view.by != view.member:
            if view.after is State.DOWN:
                self.false_downs += 1
            elif view.after is State.PROBABLY_DOWN:
                self.false_suspicions += 1
        self._update(view.at, view.member)

    def _update(self, at: float, id: str) -> None:
        """Update a node's combined view and its detection and recovery times."""
        seen = self._seen[id]
        states = [seen.get(by, State.ALIVE) for by in self._sound if by != id]
        self.opinions[id].set(at, _opinion(states))
        failure = self._ongoing.get(id)
        if failure is not None and states:
            _note_detection(failure, at, states)
        returned = self._returning.get(id)
        if returned is not None and all(state is State.ALIVE for state in states):
            assert returned.lasted is not None
            returned.back = at - returned.at - returned.lasted
            del self._returning[id]


def _note_detection(failure: NodeFailure, at: float, states: Sequence[State]) -> None:
    """Record each stage of detection that the peers' `states` reach for the first time."""
    elapsed = at - failure.at
    if failure.suspected is None and any(state is not State.ALIVE for state in states):
        failure.suspected = elapsed
    if failure.down is None and any(not state.present for state in states):
        failure.down = elapsed
    if failure.down_everywhere is None and not any(state.present for state in states):
        failure.down_everywhere = elapsed


def _opinion(states: Sequence[State]) -> Opinion:
    gone = sum(not state.present for state in states)
    if gone:
        return Opinion.DOWN_AT_ALL if gone == len(states) else Opinion.DOWN_AT_SOME
    return Opinion.SUSPECTED if State.PROBABLY_DOWN in states else Opinion.ALIVE
