"""The local state of a system's data points, in memory and in the journal.

A `Holding` is the state of one data point, including the phase of this node's claim.
`SystemReconciler` changes claims through the `ResourceTable`, which keeps the journal and the
published claims in step. Each journal record has the `down` hook, members and config that release
the resource, even after a crash or a configuration change (R4).

A claim has its phase in three places. They are equal, with these exceptions:

===============================================  ==========  ===========================
holding                                          peers see   the journal has
===============================================  ==========  ===========================
taking, with settings that have since changed    releasing   as in the other rows
never seen live here (`fresh` or `vague`)        its phase   taking
taking, but the resource may predate the claim   taking      unsure
unsure, restored from a record                   unsure      the phase of that record
none, because a peer has `superseded` the claim  no claim    unsure, until `down` has run
===============================================  ==========  ===========================

A *leftover* is a resource that may still be active although it should not be, as after a crash. A
*cleanup* is a `down` that runs without a claim, to remove it. An *outdated holding* is one whose
resource was acquired with settings that have since changed; `Holding.outdated` is then the record
with those settings. A hook is `provided` if it stands for the provider of VIPs instead of a
program. `Hook.recorded` is a hook's command in the form that the journal stores, and is empty while
its program is missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase, Phases
from flip.config import System
from flip.config.values import UNLIMITED
from flip.process.programs.call import VERIFY_SERVICE, Hook, HookCall
from flip.process.programs.hooks import is_bundled
from flip.reconciler.local.acquisitions import (
    Acquisition,
    appended_units,
    as_json,
    carries_over,
    recorded,
    service_of,
)
from flip.reconciler.local.claim_state import ClaimState, Inheritance, Progress
from flip.reconciler.local.evidence import LiveEvidence, Recorded
from flip.reconciler.local.holding import Cleanup, Holding
from flip.reconciler.local.local_ownership import LocalOwnership
from flip.reconciler.local.point_changes import (
    ChangeEffect,
    PointChange,
    classify,
    ended_by_barrier,
)
from flip.reconciler.local.replacements import Replacements
from flip.reconciler.local.service_state import ServiceRepair

CREDIBLE = 3  # consecutive `down` failures that are not considered transient
SYSTEMD_TIMEOUT = 30.0  # seconds for systemd to report the state of units


class ResourceTable:
    """The holdings of one system, by data point, and the hook calls that act on them.

    :param me: this node's ID.
    :param hooks: the system's hooks, by event: "alive", "down" and optionally "verify". A `verify`
        that covers only the service, and not the whole data point, has the key `VERIFY_SERVICE`.
    :ivar paused: whether the operator has paused the system, so that only VIPs are verified.
    """

    def __init__(
        self,
        me: str,
        system: System,
        hooks: Mapping[str, Hook],
        journal: Journal,
        ownership: LocalOwnership | None = None,
        replacements: Replacements | None = None,
    ) -> None:
        self.replacements = replacements or Replacements()
        self._ownership = ownership or LocalOwnership()
        self.system = system
        self.hooks = hooks
        self.holdings: dict[str, Holding] = {}
        self.paused = False
        self._me = me
        self._config = as_json(system.config)  # the default for data points without their own
        self._journal = journal
        self._down = hooks["down"].recorded  # while that program is missing, the last known one
        self._claims = Phases(system.data)
        self._changed: dict[str, Phase | None] = {}  # since the last call of `claims`

    def claims(self) -> Phases:
        """Return this node's claims."""
        if self._changed:
            self._claims = self._claims.amended(self._changed)
            self._changed = {}
        return self._claims

    def errors(self) -> dict[str, str]:
        """Return the error of each data point whose last hook has failed."""
        return {
            datum: holding.hook.error
            for datum, holding in self.holdings.items()
            if holding.hook.error is not None
        }

    @property
    def equipped(self) -> bool:
        """True unless the program of `alive` or `down` is missing."""
        return self.hooks["alive"].runnable and self.hooks["down"].runnable

    @property
    def held(self) -> int:
        """The number of configured data points that this node holds."""
        if not self.system.data:
            return 0  # an emptied system keeps the bitmaps of its former data points
        held_bitmap = self.claims().bits.get(Phase.HELD, 0)  # one bit per data point
        return held_bitmap.bit_count()

    def remember(
        self, recorded: Iterable[Held], *, complete: bool, adopt: bool = False
    ) -> list[str]:
        """Claim as unsure the resources that a previous run may have left (R4).

        :param recorded: the journal's records.
        :param complete: whether the journal is known to list every claim.
        :param adopt: keep holding what the previous run held, after a graceful restart (R9).
        :returns: the adopted data points.
        """
        adopt = adopt and complete
        recorded_phases: dict[str, Phase] = {}
        for held in recorded:
            self._restore(held, adopt=adopt)
            recorded_phases[held.datum] = held.phase
        if not adopt:
            self._suspect(self.system.data, complete=complete)
        for datum, holding in self.holdings.items():
            if holding.phase is not None:
                self._record(datum, recorded_phases.get(datum, Phase.UNSURE))
        return [datum for datum, holding in self.holdings.items() if holding.phase is Phase.HELD]

    def _restore(self, held: Held, *, adopt: bool) -> None:
        """Create the holding for one of the journal's records."""
        # A replacement hook is trusted to handle the resources of its predecessor. A different
        # config (such as the interface) or different members mean that the resource is in a
        # different place.
        alike = self._is_alike(held.datum, held.down, held.members, held.config)
        outdated = None if alike else held
        if held.phase is Phase.UNSURE and not self.hooks["down"].runnable:
            # `supersede` leaves such a record. A claim without `down` would block the peers.
            self.holdings[held.datum] = _superseded(outdated)
            return
        if alike and not self._down:
            self._down = held.down  # the program is missing, so this is the last known one
        self.holdings[held.datum] = Holding(
            ClaimState(Phase.UNSURE),
            LiveEvidence.of_record(held.phase),
            outdated=outdated,
            unadopted=self._left_by_replaced_hook(held) if alike else None,
        )
        # The previous run may have used the hooks for which the provider acts now.
        is_replaced = self.system.replaces_hooks and is_bundled(Hook.of_record(held.down))
        same_down = held.down == self.hooks["down"].recorded or is_replaced
        if adopt and alike and held.phase is Phase.HELD and same_down:
            self._adopt(held)

    def _adopt(self, held: Held) -> None:
        """Keep holding a resource after a graceful restart; only the provider needs `alive`."""
        provided = self.hooks["alive"].provided
        inheritance = Inheritance.ADOPTING if provided else Inheritance.COMPLETE
        claim = ClaimState(Phase.HELD, Progress.ALIVE_BEGUN, inheritance, again=provided)
        self.holdings[held.datum] = Holding(claim, LiveEvidence(Recorded.CLAIM))
        self._ownership.adopted(held.system, held.datum, held.members)

    def claim_unsure(self, data: Iterable[str]) -> None:
        """Claim as unsure the given data points that have neither a claim nor a running hook."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None or (holding.phase is None and not holding.hook.is_running):
                holding = self._assumed()
                self.holdings[datum] = holding
                if holding.phase is not None:
                    self._record(datum, holding.phase)

    def clean_stray(self, datum: str) -> bool:
        """Make a stray's cleanup due; return False if the data point has other local state."""
        return self.holdings.setdefault(datum, Holding(cleanup=Cleanup.STRAY)).stray

    def _assumed(self) -> Holding:
        """Return the holding for a resource that may be active here without a record."""
        # Without its hooks, a claim would block the peers until the programs appear.
        return Holding(ClaimState(Phase.UNSURE)) if self.equipped else _pending_cleanup()

    def _suspect(self, data: Iterable[str], *, complete: bool) -> None:
        """Handle data points that a previous run may have left without a record.

        :param complete: whether a missing record proves that there was no claim. Otherwise each
            data point is claimed as unsure.
        """
        for datum in data:
            if datum in self.holdings:
                continue
            if not complete:
                self.holdings[datum] = self._assumed()
            elif self.system.remove_on_start:
                self.holdings[datum] = _pending_cleanup()

    def switch(self, system: System, hooks: Mapping[str, Hook], *, leaving: bool = False) -> None:
        """Apply a new configuration.

        A resource that was removed, or whose members or config changed, is released with the hook
        that acquired it. If only a program changed, `alive` runs again, as after a restart. Other
        resources are not affected.

        :param leaving: this node will acquire nothing, so added data points need no cleanup.
        """
        before = self.system
        # These must be taken before `_configure` replaces the settings that they record.
        records = [self._active_record(datum) for datum in self._affected(system, hooks)]
        new_alive = self.hooks["alive"].recorded != hooks["alive"].recorded
        # The kernel lifetime of the addresses counts as a part of the hooks.
        same_hooks = _commands(self.hooks) == _commands(hooks) and _lease(before) == _lease(system)
        self._configure(system, hooks)

        # Classification changes nothing, and reads nothing that `_revise_pending` changes.
        effects = [self._classify(record, same_hooks=same_hooks) for record in records]

        for record, effect in zip(records, effects, strict=True):
            self._revise_pending(record.datum, before, new_alive=new_alive, same_hooks=same_hooks)
            self._apply(effect, record, before, new_alive=new_alive)
        if not leaving:
            self._suspect_added(before)

    def _affected(self, system: System, hooks: Mapping[str, Hook]) -> list[str]:
        """Return the holdings that a change may affect; one of the placement alone affects few."""
        before = self.system
        placed_alike = replace(
            before,
            data=system.data,
            homes=system.homes,
            order=system.order,
            disabled=system.disabled,
        )
        if not (placed_alike == system and hooks == self.hooks and self.equipped):
            return list(self.holdings)
        stays = set(before.data).intersection(system.data) - ended_by_barrier(system)
        return [
            datum
            for datum, holding in self.holdings.items()
            if datum not in stays or holding.outdated is not None
        ]

    def _configure(self, system: System, hooks: Mapping[str, Hook]) -> None:
        """Make a configuration the active one, without touching any holding."""
        self.system = system
        self.hooks = hooks
        self._config = as_json(system.config)
        self._down = hooks["down"].recorded or self._down
        if system.data:  # an emptied system keeps its bitmaps, which are cheaper than names
            self._claims = Phases(system.data).amended(self._claims)

    def _active_record(self, datum: str) -> Held:
        """Return a holding's record with the active settings, even if the holding is outdated."""
        phase = self.holdings[datum].phase
        members, config = self.present(datum)
        recorded_phase = Phase.UNSURE if phase is None else phase
        return Held(self.system.name, datum, recorded_phase, self._down, config, members)

    def _classify(self, record: Held, *, same_hooks: bool) -> ChangeEffect:
        """Return the effect of a change on the holding whose previous settings `record` has."""
        datum = record.datum
        holding = self.holdings[datum]
        outdated = holding.outdated
        configured = datum in self.system.points
        members, config = self.present(datum)
        may_stay = configured and datum not in ended_by_barrier(self.system)
        alike = may_stay and self._is_alike(datum, record.down, record.members, record.config)
        change = PointChange(
            configured=configured,
            carries_over=alike,
            reverted=may_stay and outdated is not None and self._matches_active(outdated),
            same_hooks=same_hooks,
            same_members=members == record.members,
            same_config=config == record.config,
        )
        return classify(holding, change)

    def _revise_pending(
        self, datum: str, before: System, *, new_alive: bool, same_hooks: bool
    ) -> None:
        """End the pending cleanup or backoff of a holding, if a change has made it pointless."""
        holding = self.holdings[datum]
        if datum not in self.system.points:
            holding.unconfigure()
        if new_alive and holding.phase is Phase.TAKING:
            holding.hook.reset_backoff()  # the failures were those of a different program
        elif not same_hooks or before.type != self.system.type:
            holding.hook.stop_waiting()  # a new hook may work, and peers may now be waiting for it

    def _apply(
        self, effect: ChangeEffect, record: Held, before: System, *, new_alive: bool
    ) -> None:
        """Apply the effect of a change to the holding whose previous settings `record` has."""
        datum = record.datum
        holding = self.holdings[datum]
        match effect:
            case ChangeEffect.DISCARD:
                holding.hook.stop_waiting()
                del self.holdings[datum]
            case ChangeEffect.OUTDATE_CLEANUP:
                holding.outdate_cleanup(record)
            case ChangeEffect.OUTDATE_CLAIM:
                holding.outdate_claim(record, before.time_limit)
                self._changed[datum] = holding.published
            case ChangeEffect.REINSTATE:
                holding.reinstate()
                self._changed[datum] = holding.published
            case ChangeEffect.CHANGE_HOOKS:
                unadopted = self._left_by_replaced_hook(holding.unadopted or record)
                holding.change_hooks(unadopted, new_alive=new_alive)
                if appended_units(before.units, self.system.units):
                    holding.append_units(Hook.of_record(record.down))
                self._record(datum, record.phase)
            case ChangeEffect.RECORD:
                self._record(datum, record.phase)

    def _suspect_added(self, before: System) -> None:
        """Treat the data points that a change has added like unrecorded ones at startup."""
        data_before = frozenset(before.data)
        added = [datum for datum in self.system.data if datum not in data_before]
        # In an exclusive system, they become unsure claims, which are released first.
        self._suspect(added, complete=not self.system.exclusive)
        for datum in added:
            holding = self.holdings.get(datum)
            if holding is not None and holding.phase is Phase.UNSURE:
                self._record(datum, Phase.UNSURE)

    def _left_by_replaced_hook(self, held: Held) -> Held | None:
        """Return a hook's record if the provider has replaced that hook, and cannot undo it."""
        replaced = held.down and not Hook.of_record(held.down).provided
        return held if replaced and self.hooks["down"].provided else None

    def _matches_active(self, held: Held) -> bool:
        """Return whether a record matches the active configuration, including the hook."""
        alike = self._is_alike(held.datum, held.down, held.members, held.config)
        return alike and held.down in ((), self._down)  # empty if the program was missing

    def _is_alike(
        self, datum: str, down: tuple[str, ...], members: tuple[str, ...], config: str
    ) -> bool:
        """Return whether a resource that was acquired like this can stay active."""
        provided = self.hooks["down"].provided
        service = service_of(self.system)
        old = recorded(Hook.of_record(down), members, config)
        if not down:  # its program was missing
            old = old._replace(service=service)
        behind_barrier = datum in self.system.fenced
        new = Acquisition(*self.present(datum), provided, service, behind_barrier)
        return carries_over(old, new)

    def claim(self, datum: str, holding: Holding, phase: Phase) -> None:
        """Create a claim or change its phase, and reset its failure count."""
        self.holdings[datum] = holding
        holding.enter(phase, exclusive=self.system.exclusive)
        self._record(datum, phase)
        if phase is Phase.UNSURE:
            self._ownership.lost(self.system.name, datum, self._members(datum))

    def claim_new(self, data: Iterable[str], now: float) -> None:
        """Claim data points that have no local state, in the taking phase.

        :param now: the time in seconds.
        """
        name = self.system.name
        phase = Phase.TAKING
        records = []
        for datum in data:
            evidence = LiveEvidence(Recorded.CLAIM, fresh=True)
            self.holdings[datum] = Holding(ClaimState(phase, taken=now), evidence)
            self._changed[datum] = phase
            members, config = self.present(datum)
            records.append(Held(name, datum, phase, self._down, config, members))
        self._journal.hold_all(records)

    def begin_alive(self, datum: str, holding: Holding) -> None:
        """Record that `alive` is about to run, so that `down` must stop appended units too."""
        starts_appended = holding.shorter_down is not None
        holding.begin_alive()
        if starts_appended and holding.phase is not None:
            self._record(datum, holding.phase)

    def hold(self, datum: str) -> None:
        """Mark a data point as held after `alive` succeeded."""
        self.holdings[datum].hold()
        self._record(datum, Phase.HELD)
        self.announced(datum)

    def hold_again(self, datum: str) -> None:
        """Claim an expired data point as held; it counts as acquired once `alive` has succeeded."""
        self.holdings[datum].hold_again()
        self._record(datum, Phase.HELD)

    def announced(self, datum: str) -> None:
        """Record that `alive` succeeded for a data point that is held."""
        holding = self.holdings[datum]
        was_adopting = holding.claim.adopting
        holding.announced()
        if not was_adopting:
            self._ownership.acquired(self.system.name, datum, self._members(datum))

    def _members(self, datum: str) -> tuple[str, ...]:
        """Return the members with which a data point was claimed; none without a claim."""
        return self._journal.members(self.system.name, datum)

    def drop(self, datum: str) -> None:
        """Remove the holding of a released or withdrawn data point, and `forget` its claim.

        If the claim has deferred a cleanup, a new holding keeps that pending.
        """
        holding = self.holdings.pop(datum)
        if holding.phase is not None and holding.cleaning:
            self.holdings[datum] = _pending_cleanup()
        self.forget(datum)

    def cannot_release(self, holding: Holding) -> bool:
        """Return whether a release has failed, and the program of `down` is missing."""
        return holding.hook.error is not None and not self.hooks["down"].runnable

    def supersede(self, datum: str) -> None:
        """Replace the claim on a data point that a peer has acquired by a pending cleanup (R4).

        The claim could no longer prevent a second owner, but would block every later handover. The
        journal keeps an unsure record until `down` has run, which later runs do not claim either.

        This installs a new `Holding`; the caller's one no longer describes the data point.
        """
        holding = self.holdings[datum]
        holding.hook.stop_waiting()
        self.holdings[datum] = _superseded(holding.outdated)
        self._record(datum, Phase.UNSURE)

    def forget(self, datum: str) -> None:
        """Withdraw a claim from publication, the ownership and the journal; the holding stays."""
        self._changed[datum] = None
        self._ownership.lost(self.system.name, datum, self._members(datum))
        # The next pass commits the deletion, before it tells the peers.
        self._journal.forget(self.system.name, datum, defer=True)

    def present(self, datum: str) -> tuple[tuple[str, ...], str]:
        """Return a data point's currently configured members, and its hook config as JSON."""
        point = self.system.special.get(datum)
        if point is None:
            return (datum,), self._config
        return point.members, as_json(point.config)

    def alive(self, datum: str) -> HookCall:
        """Return the hook call that acquires a data point."""
        return self._call("alive", datum, self.hooks["alive"], *self.present(datum))

    def verify(self, datum: str) -> HookCall:
        """Return the hook call that verifies that a data point is live."""
        return self._call("check", datum, self.hooks["verify"], *self.present(datum))

    def verifications(
        self, datum: str, *, despite_pause: bool = False
    ) -> Iterator[tuple[HookCall, ServiceRepair]]:
        """Yield the calls that verify a data point, each with the remedy for its failure."""
        paused = self.paused and not despite_pause
        if "verify" in self.hooks and (self.hooks["verify"].provided or not paused):
            yield self.verify(datum), ServiceRepair.NONE
        if paused:
            return
        _, config = self.present(datum)
        if self.system.units:
            # The program that starts the units also reports their state, for the event "check".
            call = self._call("check", datum, self.hooks["alive"].program, (datum,), config)
            yield call._replace(timeout=max(call.timeout, SYSTEMD_TIMEOUT)), ServiceRepair.START
        if VERIFY_SERVICE in self.hooks:
            call = self._call("check", datum, self.hooks[VERIFY_SERVICE], (datum,), config)
            check = self.system.verify_check
            if check is not None:
                call = call._replace(timeout=check.timeout)
            yield call, ServiceRepair.RESTART

    def down(self, datum: str, holding: Holding) -> HookCall:
        """Return the call that releases a data point, using the settings that acquired it."""
        hook = self.hooks["down"]
        members, config = self.present(datum)
        record = holding.outdated
        if record is None:
            return self._call("down", datum, holding.shorter_down or hook, members, config)
        uses_current = _tries_current_config(holding) and record.down == hook.recorded
        if record.down and not uses_current:  # it is empty if the program was missing
            hook = Hook.of_record(record.down)
            config = record.config
        call = self._call("down", datum, hook, record.members, config)
        return call._replace(timeout=max(call.timeout, holding.timeout))

    def _call(
        self, event: str, datum: str, hook: Hook, members: tuple[str, ...], config: str
    ) -> HookCall:
        """Build a hook call; starting and stopping units has no time limit."""
        name = self.system.name
        timeout = self.system.hook_timeout
        if hook.units and event != "check":
            timeout = UNLIMITED
        return HookCall(hook, event, name, datum, config, self._me, timeout, members)

    def _record(self, datum: str, phase: Phase) -> None:
        """Note a holding's claim for publication, and write its journal record.

        :param phase: the phase to record, unless the holding shows that less is known.
        """
        holding = self.holdings[datum]
        self._changed[datum] = holding.published
        down = self._down
        members, config = self.present(datum)
        if holding.outdated or holding.shorter_down:  # record what the next `down` would use
            call = self.down(datum, holding)
            down = call.hook.recorded
            members = call.members
            config = call.config
        journal_phase = _journal_phase(holding, phase)
        self._journal.hold(Held(self.system.name, datum, journal_phase, down, config, members))


def _pending_cleanup() -> Holding:
    """Return a holding without a claim, for which `down` must run once."""
    return Holding(cleanup=Cleanup.DUE)


def _superseded(outdated: Held | None) -> Holding:
    """Return the pending cleanup that remains when a claim has given way to a peer's."""
    return Holding(cleanup=Cleanup.SUPERSEDED, outdated=outdated)


def _journal_phase(holding: Holding, phase: Phase) -> Phase:
    """Return the phase to record for a holding, which tells the next run what may be live."""
    if holding.evidence.never_seen_live:
        return Phase.TAKING  # regardless of the current phase
    if phase is Phase.TAKING and holding.claim.started:
        return Phase.UNSURE  # the resource may predate this claim
    return phase


def _tries_current_config(holding: Holding) -> bool:
    """Return whether the next `down` of an outdated holding tries the active config.

    If `alive` never succeeded with the recorded config (`vague`), and `down` keeps failing too,
    that config may be at fault. The two then alternate: the active one is tried after 3, 5, 7 ...
    failures.
    """
    keeps_failing = holding.evidence.vague and holding.hook.failure_count >= CREDIBLE
    return keeps_failing and holding.hook.failure_count % 2 == 1


def _commands(hooks: Mapping[str, Hook]) -> dict[str, tuple[str, ...]]:
    """Return what the hooks that act on resources run, however the configuration spells it."""
    return {event: hooks[event].recorded for event in ("alive", "down", "verify") if event in hooks}


def _lease(system: System) -> int | None:
    """Return the kernel lifetime of a system's addresses; 0 if unlimited or not applicable.

    The default lease is None. Its length follows other settings, whose changes must run no hook.
    """
    if system.addressing is None:
        return 0
    return None if system.addressing.has_default_lease else system.addressing.kernel_lease
