"""What an outdated node may acquire, and who gives way to it (R7).

A node yields only to a node that can serve. An outdated node is a *caretaker* of a system while no
up-to-date server can serve it. It then acquires the data points that the newest present
configuration leaves unchanged. It gossips a fingerprint of the others, so that caretakers with the
same data points recognize each other as *partners*, and share them by the usual rules.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import NamedTuple

from flip.config import Config
from flip.config.build import ABOVE_FILES
from flip.config.declarations import ONE_OWNER
from flip.exclusive.lease import majority
from flip.log import few
from flip.membership.roster import Roster
from flip.reconciler.config_ranks import ConfigRanks
from flip.reconciler.summaries import unchanged_data
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, eligibility_state
from flip.wire.messages import CONFIG_SUMMARIES, Status
from flip.wire.summaries import (
    BLOCKED,
    COMPLETE,
    ConfigSummary,
    SystemSummary,
    changes_fingerprint,
    comparison_of,
    encode_comparisons,
)

PACKET_SHARE = 64  # bytes of `max_packet` per system that a record may announce
MOST_ANNOUNCED = 256  # systems

NOBODY: frozenset[str] = frozenset()


class Ability(enum.IntEnum):
    """How well a node can serve a system, best first. Drains and penalties do not count."""

    ABLE = 0
    BROKEN = 1  # it serves only if no node is able
    NONE = 2  # it acquires nothing


class Duty(NamedTuple):
    """What this outdated node does in one system.

    :ivar data: the data points that it may acquire.
    :ivar caretaker: whether no up-to-date server can serve. Otherwise `data` are replicas.
    :ivar passed_over: the peers that it stands in for, whatever its own placement assigns to them.
    :ivar overruled: those of them whose claims are no reason to yield, or not to claim.
    :ivar broken: those of `overruled` that serve only because no other node does.
    :ivar unyielding: the peers that keep what they hold although this node claims it. An earlier
        version gives way only to a configuration that outranks its own.
    """

    data: frozenset[str] = NOBODY
    caretaker: bool = False
    passed_over: frozenset[str] = NOBODY
    overruled: frozenset[str] = NOBODY
    broken: frozenset[str] = NOBODY
    unyielding: frozenset[str] = NOBODY


NO_DUTY = Duty()


class ReceivedSummary(NamedTuple):
    """A summary, and the run of the peer that has sent it."""

    source: str
    boot: int
    summary: ConfigSummary


class _Unchanged(NamedTuple):
    data: frozenset[str]
    fingerprint: bytes


def ability(state: EligibilityState) -> Ability:
    """Return how well a node in an eligibility state can serve."""
    if state < EligibilityState.FAILING:
        return Ability.ABLE
    return Ability.BROKEN if state <= EligibilityState.UNFIT else Ability.NONE


class Caretaking:
    """Applies the rule for outdated nodes to the roster and the newest configuration's summary.

    :param state_of: returns the eligibility state of a node for a system.
    :ivar failure: why no summary has arrived; empty while there is hope.
    """

    def __init__(
        self,
        config: Config,
        roster: Roster,
        ranks: ConfigRanks,
        state_of: Callable[[str, str], EligibilityState],
    ) -> None:
        self.failure = ""
        self._roster = roster
        self._ranks = ranks
        self._state_of = state_of
        self._received: ReceivedSummary | None = None
        self._duties: dict[str, Duty] = {}  # cached until any node changes
        self._kept_together: dict[str, bool] = {}  # likewise
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self._config = config
        self._compare()

    def receive(self, received: ReceivedSummary) -> None:
        """Compare this node's configuration with that of an up-to-date peer."""
        self._received = received
        self.failure = ""
        self._compare()

    def roster_changed(self) -> None:
        """Discard what was derived from the roster."""
        self._duties.clear()
        self._kept_together.clear()

    @property
    def received(self) -> ReceivedSummary | None:
        """The summary of the newest present configuration; None unless this node is outdated.

        A peer that has restarted may run different hooks under the same rank.
        """
        received = self._received
        if received is None or self._ranks.planning() or received.source not in self._roster:
            return None
        record = self._roster[received.source].record
        same_run = record is not None and record.boot == received.boot
        summarized = received.summary.config_version, received.summary.config_digest
        return received if same_run and summarized == self._ranks.highest() else None

    def newest_system(self, name: str) -> SystemSummary | None:
        """Return the summary of a system in the newest configuration, if it has one."""
        received = self.received
        return None if received is None else received.summary.systems.get(name)

    def may_acquire(self, system: str, datum: str) -> bool:
        """Return whether this node's configuration allows it to acquire a data point."""
        return self._ranks.planning() or datum in self.duty(system).data

    def duty(self, system: str) -> Duty:
        """Return what this node does in a system although it is outdated."""
        if system not in self._unchanged or self.received is None:
            return NO_DUTY
        if system not in self._duties:
            self._duties[system] = self._derive_duty(system)
        return self._duties[system]

    def duty_for(self, system: str, datum: str) -> Duty:
        """Like `duty`, but only if that covers the data point."""
        duty = self.duty(system)
        return duty if datum in duty.data else NO_DUTY

    def gives_way(self, system: str, datum: str, claims: Mapping[str, Phase | None]) -> bool:
        """Return whether this node must leave a data point to a caretaker that claims it.

        It does so if it is broken, or if it could not acquire the data point itself. In that case
        a mere holder is no reason, because that peer may not be able to acquire it either.
        """
        if not self._ranks.differing() or self.keeps_together(system):
            return False
        phases: tuple[Phase, ...] = (Phase.TAKING,)
        if self.may_acquire(system, datum):
            if not self.is_broken(system):
                return False
            phases = (Phase.TAKING, Phase.HELD)
        return any(
            self._is_able_caretaker(id, system) for id, phase in claims.items() if phase in phases
        )

    def gives_way_entirely(self, system: str) -> bool:
        """Return whether this broken node must leave all of a failover system to a caretaker.

        Its data points belong on one host, even if the caretaker cannot acquire all of them.
        """
        if self._config.systems[system].type != "failover":
            return False
        if not self._ranks.differing() or not self.is_broken(system):
            return False
        for id in filter(self._roster.present, self._roster.others):
            if self._is_able_caretaker(id, system):
                phases = (self._roster[id].claims or {}).get(system, {}).values()
                if Phase.TAKING in phases or Phase.HELD in phases:
                    return True
        return False

    def keeps_together(self, system: str) -> bool:
        """Return whether this working node hands no part of a failover system to a caretaker.

        That is so while it holds a data point that may not be acquired, and would stay behind.
        """
        if self._ranks.planning() or self._config.systems[system].type != "failover":
            return False
        if system not in self._kept_together:
            me = self._roster.me
            claims = (self._roster[me].claims or {}).get(system, {})
            held = {datum for datum, phase in claims.items() if phase is Phase.HELD}
            is_able = self._ability(me, system) is Ability.ABLE
            self._kept_together[system] = is_able and not held <= self.duty(system).data
        return self._kept_together[system]

    def is_in_the_way(self, system: str, datum: str) -> bool:
        """Return whether an up-to-date server may be waiting for this node to drop a claim.

        It need not claim the data point first if that has a different name or system type by now.
        A stand-in claims nothing that is held, even by a broken node.
        """
        if self.received is None:
            return False
        is_unchanged = system in self._unchanged and datum in self._unchanged[system].data
        has_one_owner = self._config.systems[system].type in ONE_OWNER
        if is_unchanged and not (has_one_owner and self.is_broken(system)):
            return False
        return any(
            self._is_able(id, name)
            for name in self._successor_systems(system, datum)
            for id in self._up_to_date_servers(name)
        )

    def _successor_systems(self, system: str, datum: str) -> list[str]:
        """Return the systems of the newest configuration that may have a data point's resource.

        A summary does not name members and units, so a data point that it lacks may live on in its
        own system, or in any that has gained one.
        """
        listing = [name for name, data in self._newest_data.items() if datum in data]
        if system in listing:
            return [system]
        return listing or [system, *self._extended]

    def is_listed(self, system: str, datum: str) -> bool:
        """Return whether this node is outdated, and the newest configuration has a data point."""
        return self.received is not None and datum in self._newest_data.get(system, NOBODY)

    def is_removed(self, system: str, datum: str) -> bool:
        """Return whether a later revision is known to lack a data point.

        A file does not count, because it may prevail by accident.
        """
        received = self.received
        if received is None or received.summary.config_version < ABOVE_FILES:
            return False
        return datum not in self._newest_data.get(system, NOBODY)

    def misses_end_of_fence(self) -> bool:
        """Return whether a later revision may have lifted a fence that this node still has.

        That leaves the digest unchanged, so the peers would wait for this node to acquire.
        """
        config = self._config
        is_fenced = any(config.systems[name].fenced for name in config.me.systems)
        return is_fenced and self._ranks.planning() and self._ranks.highest() > self._ranks.own

    def is_fence_lifted(self, system: str, datum: str) -> bool:
        """Return whether a later revision with the same placement lets a data point be acquired."""
        if self._received is None:
            return False
        summary = self._received.summary
        is_later = summary.config_version > self._config.config_version
        if not is_later or summary.config_digest != self._config.digest:
            return False
        newer = summary.systems.get(system)
        return newer is not None and newer.settings_of(datum) != BLOCKED

    def is_broken(self, system: str) -> bool:
        """Return whether this node serves a system only if no other node is able to."""
        return self._ability(self._roster.me, system) is Ability.BROKEN

    def comparisons(self) -> bytes:
        """Return `Record.comparisons`; it is limited, so that the record still fits a datagram."""
        if self.received is None:
            return b""
        most = min(self._config.max_packet // PACKET_SHARE, MOST_ANNOUNCED)
        announced = sorted(filter(self._can_get_lease, self._unchanged))[:most]
        return encode_comparisons({name: self._unchanged[name].fingerprint for name in announced})

    def hindrance(self) -> str:
        """Return why this outdated node cannot tell what it may acquire; empty if it can."""
        if self._ranks.planning() or not self._config.me.systems:
            return ""
        if self.received is None:
            newest = self._ranks.newest()
            if not any(map(self.has_summaries, newest)):
                return f"flip on {few(newest)} is too old to say which resources are unchanged"
            return self.failure
        for name in self._config.me.systems:
            if strangers := self._unknown_servers(name):
                return f"it does not know {few(strangers)}, which may be serving {name}"
        return ""

    def has_summaries(self, id: str) -> bool:
        """Return whether a peer's version sends summaries, and gives way to a caretaker."""
        return bool(self._roster[id].features & CONFIG_SUMMARIES)

    def _is_able_caretaker(self, id: str, system: str) -> bool:
        """Return whether an outdated peer would take over in a system if no other node could."""
        return self._has_compared(id, system) and self._ability(id, system) is Ability.ABLE

    def serves_everything(self, id: str, system: str) -> bool:
        """Return whether an outdated peer finds every data point of a system unchanged."""
        return comparison_of(self._roster[id].record, system) == COMPLETE

    def _compare(self) -> None:
        self.roster_changed()
        self._unchanged: dict[str, _Unchanged] = {}
        self._newest_data: dict[str, frozenset[str]] = {}
        self._extended: list[str] = []  # the systems that have gained a data point
        if self._received is None:
            return
        for name, newer in self._received.summary.systems.items():
            self._newest_data[name] = frozenset(newer.data)
            own = self._config.systems.get(name)
            if own is None or not self._newest_data[name].issubset(own.data):
                self._extended.append(name)
            if not all(id in self._roster for id in newer.servers):
                continue  # a server whose claims cannot arrive here may hold anything (R2)
            if data := unchanged_data(self._config, name, newer):
                self._unchanged[name] = _Unchanged(data, changes_fingerprint({*newer.data} - data))

    def _unknown_servers(self, name: str) -> list[str]:
        newer = self.newest_system(name)
        return [] if newer is None else [id for id in newer.servers if id not in self._roster]

    def _derive_duty(self, system: str) -> Duty:
        if not self._can_get_lease(system):
            return NO_DUTY
        data = self._unchanged[system].data
        peers = [id for id in self._roster.others if self._roster.present(id)]
        partners = {id for id in peers if self._is_partner(id, system)}
        best = min(self._ability(id, system) for id in (self._roster.me, *partners))
        if any(self._can_serve(id, system, best) for id in self._up_to_date_servers(system)):
            return NO_DUTY if self._config.systems[system].type in ONE_OWNER else Duty(data)
        others = frozenset(peers) - partners
        overruled = frozenset(id for id in others if self._is_overruled(id, system, best))
        broken = frozenset(
            id
            for id in overruled
            if self.has_summaries(id) and self._ability(id, system) > best is Ability.ABLE
        )
        unyielding = frozenset(
            id for id in others if not self.has_summaries(id) and not self._ranks.is_outdated(id)
        )
        return Duty(data, True, others, overruled, broken, unyielding)

    def _can_get_lease(self, name: str) -> bool:
        """Return False if too many voters ignore this node's lease, which is longer (E9)."""
        own = self._config.systems[name]
        newer = self.newest_system(name)
        if newer is None or own.lease <= newer.lease:
            return True
        differing = self._ranks.differing()
        granting = [id for id in own.voters if self._roster.present(id) and id not in differing]
        return len(granting) >= majority(len(own.voters))

    def _up_to_date_servers(self, system: str) -> list[str]:
        newer = self.newest_system(system)
        return [] if newer is None else [id for id in self._ranks.newest() if id in newer.servers]

    def _is_partner(self, id: str, system: str) -> bool:
        record = self._roster[id].record
        same_placement = record is not None and record.config_digest == self._config.digest
        fingerprint = self._unchanged[system].fingerprint
        return same_placement and comparison_of(record, system) == fingerprint

    def _can_serve(self, id: str, system: str, best: Ability) -> bool:
        """Return whether a peer that is ahead serves at least as well as the best caretaker.

        A broken peer of an earlier version counts, because it would not give way.
        """
        worst = min(best, Ability.BROKEN) if self.has_summaries(id) else Ability.BROKEN
        return self._ability(id, system) <= worst

    def _is_overruled(self, id: str, system: str, best: Ability) -> bool:
        if self._roster[id].claims is None:
            return False  # it would release, and this node could not tell
        if not self._ranks.outranked_by((id,)):
            return True
        if not self.has_summaries(id):
            return False
        return not (self._has_compared(id, system) and self._can_serve(id, system, best))

    def _has_compared(self, id: str, system: str) -> bool:
        return comparison_of(self._roster[id].record, system) is not None

    def _is_able(self, id: str, system: str) -> bool:
        """Return whether a peer can serve a system, which this node need not know."""
        record = self._roster[id].record
        if record is None or record.status == Status.LEAVING:
            return False
        return ability(eligibility_state(record, system)) is Ability.ABLE

    def _ability(self, id: str, system: str) -> Ability:
        record = self._roster[id].record
        if record is not None and record.status == Status.LEAVING:
            return Ability.NONE
        return ability(self._state_of(id, system))
