"""Who comes back, and who is drained: what keeps a server that could serve from serving.

With `failback` other than "auto" a server that was down or unfit does not take back what
others serve by now: it says that it has returned, and is only a last resort. It comes in
again when all whom it found serving are gone, after a time, or when an operator says so.
When a whole cluster starts, nobody finds anybody serving, and nobody is kept out.
A node that stood still knows only who served before that: it waits until it has heard
everybody out, and finds then who serves.

An operator's drain lasts until it is taken back, over restarts too.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from twisted.internet.defer import Deferred

from flip.config import Config
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.membership.roster import Change
from flip.membership.service import Membership
from flip.reconciler.cluster_view import SERVING, ClusterView
from flip.reconciler.eligibility import Eligibility
from flip.wire.eligibility import EligibilityState
from flip.wire.messages import Status

DRAINED = "it is drained, until 'flip undrain'"
RETURNED = "it was away, and others serve its data now, until 'flip undrain' (failback)"

_log = Logger()


class Failback:
    """Drains this node for systems that it lists.

    :param systems: all systems that this server lists.
    :param eligibility: where that is declared.
    """

    def __init__(
        self,
        config: Config,
        systems: Iterable[str],
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
        membership: Membership,
    ) -> None:
        self._me = config.id
        self._systems = {name: config.systems[name] for name in systems}
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._membership = membership
        self._undecided = set(self._systems)  # since this node started
        self._settled = False
        self._veterans: set[str] = set()  # who acted before this node came
        self._reconcilers: dict[str, frozenset[str]] = {}
        self._returning: set[str] = set()  # until it is known who keeps this node out
        self._standings = dict.fromkeys(self._systems, EligibilityState.FIT)  # at the last turn

    def start(self) -> None:
        """Declare what an operator said in an earlier life of this node."""
        drained = [name for name in self._systems if name in self._journal.drained]
        if drained:
            self._eligibility.exclude(DRAINED, None, drained, EligibilityState.DRAINED)

    def switch(self, config: Config, systems: Iterable[str]) -> None:
        """Go by another configuration.

        A system that is new here is like one of a node that was away: if others serve it, this
        one waits.
        """
        before = self._systems
        self._systems = {name: config.systems[name] for name in systems}
        added = [name for name in self._systems if name not in before]
        self._standings = {
            name: self._standings.get(name, EligibilityState.FIT) for name in self._systems
        }
        self._returning &= self._systems.keys()
        for name in self._reconcilers.keys() - self._systems.keys():
            del self._reconcilers[name]
        drained = [name for name in added if name in self._journal.drained]
        if drained:
            self._eligibility.exclude(DRAINED, None, drained, EligibilityState.DRAINED)
        for name in added:
            self._return(name)

    def heed(self, change: Change) -> None:
        """Another member changed."""
        if change.record_before is not None or change.record is None:
            return
        # A cluster that starts is unsure of what it holds: who is sure acted before, and is
        # only out of touch now, perhaps until this node came.
        claims = (change.claims or {}).values()
        serves = any(phase in SERVING for phases in claims for phase in phases.values())
        if change.record.status == Status.ACTIVE or serves:
            self._veterans.add(change.member)

    def away(self) -> None:
        """This node was voted down, and comes back."""
        if self._settled:
            self._undecided.clear()
            for system in self._systems:
                self._return(system)

    def update(self) -> None:
        """Look for what can be served again, and at who serves; to be called in each turn."""
        settled = self._membership.settled
        for system in self._systems:
            before, now = self._standings[system], self._eligibility.standing(system)
            self._standings[system] = now
            if not self._settled:
                # This node has heard everybody out, and is about to act; or is the first to start.
                recovered = settled and now < EligibilityState.FAILING
            else:
                recovered = before >= EligibilityState.FAILING > now
                if recovered and before is EligibilityState.UNFIT:
                    self._undecided.discard(system)  # it was away, whoever came when
            if recovered:
                self._return(system)
        if not settled:
            return  # what is heard first after a stall is old
        self._settled = True
        for system in sorted(self._returning):
            self._return(system)
        for system, reconcilers in list(self._reconcilers.items()):
            if not self._eligibility.excluded(RETURNED, system):
                del self._reconcilers[system]
            elif not reconcilers & self._cluster_view.fit(system):
                del self._reconcilers[system]
                gone = ", ".join(sorted(reconcilers))
                self._note(
                    system, "undrained", f"{system}: {gone} gone, so {self._me} serves again"
                )
                self._eligibility.admit(RETURNED, system)

    def drain(self, systems: Iterable[str]) -> Deferred[bool]:
        """Serve these systems only as a last resort, until `undrain`.

        :returns: whether that would survive a power cut: an operator says it once.
        """
        for system in systems:
            if system not in self._journal.drained:
                self._journal.drain(system)
                self._note(system, "drained", f"{system}: {self._me} is drained")
            self._eligibility.exclude(DRAINED, None, (system,), EligibilityState.DRAINED)
        return self._journal.durable()

    def undrain(self, systems: Iterable[str]) -> Deferred[bool]:
        """Let this node serve again, whatever drained it; returns what `drain` does."""
        for system in systems:
            waits = system in self._reconcilers or system in self._returning
            if self._eligibility.excluded(DRAINED, system) or waits:
                self._note(system, "undrained", f"{system}: {self._me} is drained no more")
            self._journal.undrain(system)
            self._reconcilers.pop(system, None)
            self._returning.discard(system)
            self._eligibility.admit(DRAINED, system)
            self._eligibility.admit(RETURNED, system)
        self._eligibility.declare()
        return self._journal.durable()

    def _return(self, system: str) -> None:
        """This node can serve a system: wait, if others do, or until it is known whether."""
        seconds = self._systems[system].failback
        if not seconds:
            return
        if not self._membership.settled:
            self._reconcilers.pop(system, None)
            self._returning.add(system)
            self._keep_out(system, math.inf)
            return
        reconcilers = self._cluster_view.serving(system)
        if system in self._undecided:
            reconcilers &= self._veterans
        self._undecided.discard(system)
        if reconcilers:
            self._reconcilers[system] = reconcilers
            ends = "until 'flip undrain'" if math.isinf(seconds) else f"for {seconds:g} s"
            names = ", ".join(sorted(reconcilers))
            text = f"{system}: {self._me} was away; {ends} its data stays with {names}"
            self._note(system, "returned", text)
            self._keep_out(system, seconds)
        elif system in self._returning:
            self._eligibility.admit(RETURNED, system)
        self._returning.discard(system)

    def _keep_out(self, system: str, seconds: float) -> None:
        limit = None if math.isinf(seconds) else seconds
        self._eligibility.exclude(RETURNED, limit, (system,), EligibilityState.RETURNED)

    def _note(self, system: str, kind: str, text: str) -> None:
        _log.info("{text}", text=text)
        self._journal.note_event(kind, text, EventDetails(system))
