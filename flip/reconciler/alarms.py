"""What an operator has to hear of a whole system: servers that differ, or none that is fit.

R7: members run different configurations. And no server of a system can serve, with what is done
about it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import Config
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.reconciler.cluster_view import Candidates, ClusterView, PlacementMode
from flip.reconciler.system import SystemReconciler

DONE = {
    PlacementMode.STAY: "everything stays where it is",
    PlacementMode.DIVIDE: "all of them try",
    PlacementMode.RELEASE: "everything is released",
}

ROLLOUT = 10.0  # seconds that a revision may take until all go by it

_log = Logger()


class ConfigMismatchAlarm:
    """Compares the present members' configurations with this node's.

    :ivar alarm: what an operator has to know, empty while all run the same.
    :ivar since: when that began, or this node went by its configuration first; infinite while
        somebody differs.
    """

    def __init__(
        self, config: Config, clock: IReactorTime, cluster_view: ClusterView, journal: Journal
    ) -> None:
        self.alarm = ""
        self.since = clock.seconds()
        self._digest = config.digest
        self._agreed = config.revision > 0
        self._patience: IDelayedCall | None = None  # with those who do not go by a revision yet
        self._me = config.id
        self._clock = clock
        self._cluster_view = cluster_view
        self._journal = journal

    def switch(self, config: Config) -> None:
        """This node goes by another configuration."""
        if config.digest != self._digest:
            self._digest, self.since = config.digest, self._clock.seconds()
        self._agreed = config.revision > 0

    def stop(self) -> None:
        """Forget who differed."""
        if self._patience is not None and self._patience.active():
            self._patience.cancel()
        self._patience = None

    def update(self) -> None:
        """Look again; tell of what changed."""
        alarm = self._describe()
        if alarm:
            self.since = math.inf
        elif self.since == math.inf:
            self.since = self._clock.seconds()
        if not alarm:
            self.stop()
        elif self._agreed and not self.alarm:
            # All take the same revision, but not in the same moment.
            if self._patience is None:
                self._patience = self._clock.callLater(ROLLOUT, self.update)
            if self._patience.active():
                return
        if alarm == self.alarm:
            return
        self.alarm = alarm
        self._cluster_view.divided = bool(alarm)
        if alarm:
            _log.error("{alarm}", alarm=alarm)
            self._journal.note_event("configuration", alarm)
        else:
            _log.info("all members run the same configuration again")

    def _describe(self) -> str:
        differing = sorted(self._cluster_view.differing())
        if not differing:
            return ""
        run = "runs" if len(differing) == 1 else "run"
        whose = "this node's" if self._cluster_view.planning() else "the other"
        return (
            f"{', '.join(differing)} {run} another configuration than {self._me}: until all run the"
            f" same, only nodes with {whose} configuration take over data (see config_version)"
        )


class NoHealthyNodeAlarm:
    """Looks for systems of this node that nobody can serve as it should be.

    :param systems: this node's, by name.
    :ivar alarms: what an operator has to know, by system.
    """

    def __init__(
        self, systems: Mapping[str, SystemReconciler], cluster_view: ClusterView, journal: Journal
    ) -> None:
        self.alarms: dict[str, str] = {}
        self._systems = systems
        self._cluster_view = cluster_view
        self._journal = journal

    def update(self) -> None:
        """Look again; tell of what changed."""
        for name in self.alarms.keys() - self._systems.keys():
            del self.alarms[name]
        for name, system in self._systems.items():
            alarm = self._describe(name, system.division.candidates)
            if alarm == self.alarms.get(name, ""):
                continue
            if alarm:
                self.alarms[name] = alarm
                _log.critical("{alarm}", alarm=alarm)
                self._journal.note_event("nobody-fit", alarm, EventDetails(name))
            else:
                del self.alarms[name]
                text = f"{name}: a server is fit again"
                _log.info("{text}", text=text)
                self._journal.note_event("fit", text, EventDetails(name))

    def _describe(self, name: str, candidates: Candidates) -> str:
        if not candidates.nobody_fit:
            return ""
        servers = ", ".join(sorted(self._cluster_view.standings(name)))
        done = DONE[candidates.way]
        return f"{name}: no server is fit ({servers}), so {done} (see 'flip status' on each)"
