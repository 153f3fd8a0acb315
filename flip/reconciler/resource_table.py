"""The local state of a system's data points, in memory and in the journal."""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from twisted.internet.interfaces import IDelayedCall

from flip.config import System
from flip.config.values import UNLIMITED
from flip.journal.journal import Held, Journal
from flip.programs.call import VERIFY_SERVICE, Hook, HookCall
from flip.reconciler.acquisitions import Acquisition, as_json, carries_over, recorded, service_of
from flip.reconciler.local_ownership import LocalOwnership
from flip.reconciler.replacements import Replacements
from flip.wire.claims import Phase, Phases

CREDIBLE = 3  # consecutive `down` failures that are not considered transient
SYSTEMD_TIMEOUT = 30.0  # seconds for systemd to report the state of units


class ServiceRepair(enum.Enum):
    """What the next `alive` does to the service of a data point that is held."""

    NONE = enum.auto()
    START = enum.auto()
    RESTART = enum.auto()  # its units are active, but it does not work


class ResourceTable:
    """The holdings of one system, by data point, and the hook calls that act on them.

    :param me: this node's ID.
    :param hooks: the system's hooks, by event: "alive", "down" and optionally "verify".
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
            self._claims, self._changed = self._claims.amended(self._changed), {}
        return self._claims

    def errors(self) -> dict[str, str]:
        """Return the error of each data point whose last hook has failed."""
        return {datum: one.error for datum, one in self.holdings.items() if one.error is not None}

    @property
    def equipped(self) -> bool:
        """True unless the program of `alive` or `down` is missing."""
        return self.hooks["alive"].runnable and self.hooks["down"].runnable

    @property
    def held(self) -> int:
        """The number of configured data points that this node holds."""
        return self.claims().bits.get(Phase.HELD, 0).bit_count()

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
        named: dict[str, Phase] = {}
        for held in recorded:
            # A replacement hook is trusted to handle the resources of its predecessor. A different
            # config (such as the interface) or different members mean that the resource is in a
            # different place.
            as_now = self._is_alike(held.datum, held.down, held.members, held.config)
            outdated = None if as_now else held
            if held.phase is Phase.UNSURE and not self.hooks["down"].runnable:
                self.holdings[held.datum] = Holding(
                    cleaning=True, superseded=True, outdated=outdated
                )
                continue
            if as_now and not self._down:
                self._down = held.down
            self.holdings[held.datum] = Holding(
                Phase.UNSURE,
                # An unsure record was inherited by the previous run and never confirmed.
                recorded=held.phase is not Phase.UNSURE,
                outdated=outdated,
                vague=held.phase is Phase.TAKING,
                unadopted=self._unadopted(held) if as_now else None,
            )
            named[held.datum] = held.phase
            same = held.down == self.hooks["down"].recorded
            if adopt and as_now and held.phase is Phase.HELD and same:
                self._adopt(held)
        if not adopt:
            self._suspect(self.system.data, complete=complete)
        for datum, holding in self.holdings.items():
            if holding.phase is not None:
                self._record(datum, named.get(datum, Phase.UNSURE))
        return [datum for datum, holding in self.holdings.items() if holding.phase is Phase.HELD]

    def _adopt(self, held: Held) -> None:
        provided = self.hooks["alive"].provided
        self.holdings[held.datum] = Holding(
            Phase.HELD,
            started=True,
            begun=True,
            recorded=True,
            again=provided,
            adopted=provided,
            inherited=True,
        )
        self._ownership.adopted(held.system, held.datum, held.members)

    def claim_unsure(self, data: Iterable[str]) -> None:
        """Claim as unsure the given data points that have neither a claim nor a running hook."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None or (holding.phase is None and holding.running is None):
                self.holdings[datum] = holding = self._assumed()
                if holding.phase is not None:
                    self._record(datum, holding.phase)

    def _assumed(self) -> Holding:
        # Without its hooks, a claim would block the peers until the programs appear.
        return Holding(Phase.UNSURE) if self.equipped else Holding(cleaning=True)

    def _suspect(self, data: Iterable[str], *, complete: bool) -> None:
        """Handle data points that a previous run may have left without a record."""
        for datum in data:
            if datum in self.holdings:
                continue
            if not complete:
                self.holdings[datum] = self._assumed()
            elif self.system.remove_on_start:
                self.holdings[datum] = Holding(cleaning=True)

    def switch(self, system: System, hooks: Mapping[str, Hook], *, leaving: bool = False) -> None:
        """Apply a new configuration.

        A resource that was removed, or whose members or config changed, is released with the hook
        that acquired it. If only a program changed, `alive` runs again, as after a restart. Other
        resources are not affected.

        :param leaving: this node will acquire nothing, so added data points need no cleanup.
        """
        made = {datum: self.present(datum) for datum in self.holdings}
        before, down = self.system, self._down
        replaced = self.hooks["alive"].recorded != hooks["alive"].recorded
        alike = _commands(self.hooks) == _commands(hooks) and _lease(before) == _lease(system)
        self.system, self.hooks, self._config = system, hooks, as_json(system.config)
        self._down = hooks["down"].recorded or down
        self._claims = Phases(system.data).amended(self._claims)
        known, configured = frozenset(before.data), frozenset(system.data)

        def as_made(datum: str, phase: Phase) -> Held:
            members, config = made[datum]
            return Held(system.name, datum, phase, down, config, members)

        for datum, holding in list(self.holdings.items()):
            stays = datum in configured
            holding.cleaning = holding.cleaning and (stays or holding.superseded)
            if replaced and holding.phase is Phase.TAKING:
                holding.reset_backoff()  # the failures were those of a different program
            elif not alike or before.type != system.type:
                holding.stop_waiting()  # a new hook may work, and peers may now be waiting for it
            if holding.superseded:
                current = stays and self._is_alike(datum, down, *made[datum])
                if holding.outdated is None and not current:
                    holding.outdated = as_made(datum, Phase.UNSURE)
            elif holding.phase is None:
                if not stays and holding.running is None:
                    holding.stop_waiting()
                    del self.holdings[datum]
                elif holding.running is not None and holding.outdated is None:
                    # This cleanup would undo the `alive` of a data point that has gained a member.
                    members, _ = made[datum]
                    if not stays or members != self.present(datum)[0]:
                        holding.outdated = as_made(datum, Phase.UNSURE)
            elif holding.outdated is not None:
                if stays and self._is_present(holding.outdated):
                    holding.outdated = None  # the change was reverted
                    self._changed[datum] = holding.published
            elif holding.phase is Phase.TAKING and not holding.started:
                pass  # no hook has run yet
            elif not stays or not self._is_alike(datum, down, *made[datum]):
                holding.outdated = as_made(datum, holding.phase)
                holding.timeout = before.time_limit
                self._changed[datum] = holding.published
            elif not alike:
                old = holding.unadopted or as_made(datum, holding.phase)
                holding.unadopted = self._unadopted(old)
                if replaced and holding.repair is ServiceRepair.NONE:
                    holding.repair = ServiceRepair.START
                holding.again = holding.again or holding.begun or holding.phase is Phase.HELD
                self._record(datum, holding.phase)
            elif made[datum] != self.present(datum):
                self._record(datum, holding.phase)  # so that its routes are found after a crash
        added = [datum for datum in system.data if datum not in known and not leaving]
        # In an exclusive system, added data points are released first, as at startup.
        self._suspect(added, complete=not system.exclusive)
        for datum in added:
            if self.holdings.get(datum, Holding()).phase is Phase.UNSURE:
                self._record(datum, Phase.UNSURE)

    def _unadopted(self, held: Held) -> Held | None:
        """Return a hook's record if the provider has replaced that hook, and cannot undo it."""
        replaced = held.down and not Hook.of_record(held.down).provided
        return held if replaced and self.hooks["down"].provided else None

    def _is_present(self, held: Held) -> bool:
        """Return whether a record matches the active configuration, including the hook."""
        alike = self._is_alike(held.datum, held.down, held.members, held.config)
        return alike and held.down in ((), self._down)

    def _is_alike(
        self, datum: str, down: tuple[str, ...], members: tuple[str, ...], config: str
    ) -> bool:
        """Return whether a resource that was acquired like this can stay active."""
        provided, service = self.hooks["down"].provided, service_of(self.system)
        old = recorded(Hook.of_record(down), members, config)
        if not down:  # its program was missing
            old = old._replace(service=service)
        return carries_over(old, Acquisition(*self.present(datum), provided, service))

    def claim(self, datum: str, holding: Holding, phase: Phase) -> None:
        """Create a claim or change its phase, and reset its failure count."""
        self.holdings[datum] = holding
        if holding.phase in (None, Phase.UNSURE) and (holding.vague or not holding.recorded):
            holding.fresh = True  # no evidence that it was ever live here
        # The resource of an existing claim may be live, so only a new claim can be withdrawn
        # without running `down`.
        holding.started, holding.begun = holding.phase is not None, False
        unsure = holding.recorded and holding.phase is Phase.UNSURE
        holding.kept = unsure and phase is Phase.TAKING
        holding.phase, holding.failures, holding.error, holding.adopted = phase, 0, None, False
        holding.inherited = holding.superseded = False
        holding.repair, holding.misses = ServiceRepair.NONE, 0
        holding.lost, holding.relapse = False, None
        if phase is Phase.RELEASING and not self.system.exclusive:
            holding.outdated = holding.outdated or holding.unadopted
        if phase is Phase.TAKING:
            holding.recorded = True
        else:
            holding.again = False
        holding.stop_waiting()
        self._record(datum, phase)
        if phase is Phase.UNSURE:
            self._ownership.lost(self.system.name, datum, self._members(datum))

    def claim_new(self, data: Iterable[str], now: float) -> None:
        """Claim data points that have no local state, in the taking phase.

        :param now: the time in seconds.
        """
        name, phase, records = self.system.name, Phase.TAKING, []
        for datum in data:
            self.holdings[datum] = Holding(phase, taken=now, recorded=True, fresh=True)
            self._changed[datum] = phase
            members, config = self.present(datum)
            records.append(Held(name, datum, phase, self._down, config, members))
        self._journal.hold_all(records)

    def hold(self, datum: str) -> None:
        """Mark a data point as held after `alive` succeeded."""
        holding = self.holdings[datum]
        holding.phase, holding.fresh, holding.vague = Phase.HELD, False, False
        self._record(datum, Phase.HELD)
        self.announced(datum)

    def announced(self, datum: str) -> None:
        """Record that `alive` succeeded for a data point that is held."""
        holding = self.holdings[datum]
        holding.unadopted, holding.repair = None, ServiceRepair.NONE
        if holding.adopted:
            holding.adopted = False
        else:
            self._ownership.acquired(self.system.name, datum, self._members(datum))

    def _members(self, datum: str) -> tuple[str, ...]:
        """Return the members with which a data point was claimed; none without a claim."""
        return self._journal.members(self.system.name, datum)

    def drop(self, datum: str) -> None:
        """Remove a released or withdrawn data point; a pending cleanup is preserved."""
        holding = self.holdings.pop(datum)
        if holding.phase is not None and holding.cleaning:
            self.holdings[datum] = Holding(cleaning=True)
        self.forget(datum)

    def cannot_release(self, holding: Holding) -> bool:
        """Return whether a release has failed, and the program of `down` is missing."""
        return holding.error is not None and not self.hooks["down"].runnable

    def supersede(self, datum: str) -> None:
        """Replace the claim on a data point that a peer has acquired by a pending cleanup (R4).

        The claim could no longer prevent a second owner, but would block every later handover. The
        journal keeps an unsure record until `down` has run, which later runs do not claim either.
        """
        holding = self.holdings[datum]
        holding.stop_waiting()
        self.holdings[datum] = Holding(cleaning=True, superseded=True, outdated=holding.outdated)
        self._record(datum, Phase.UNSURE)

    def forget(self, datum: str) -> None:
        """Drop the claim on a data point, and delete its journal record."""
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
        config = self.present(datum)[1]
        if self.system.units:
            call = self._call("check", datum, self.hooks["alive"].program, (datum,), config)
            yield call._replace(timeout=max(call.timeout, SYSTEMD_TIMEOUT)), ServiceRepair.START
        if VERIFY_SERVICE in self.hooks:
            call = self._call("check", datum, self.hooks[VERIFY_SERVICE], (datum,), config)
            check = self.system.verify_check
            yield (
                (call if check is None else call._replace(timeout=check.timeout)),
                ServiceRepair.RESTART,
            )

    def down(self, datum: str, holding: Holding) -> HookCall:
        """Return the call that releases a data point, using the settings that acquired it."""
        hook, (members, config), old = self.hooks["down"], self.present(datum), holding.outdated
        if old is not None:
            persistent = holding.vague and holding.failures >= CREDIBLE and holding.failures % 2
            members = old.members
            # If both `alive` and `down` seem to fail with the recorded config, alternate with the
            # current one.
            if old.down and not (old.down == hook.recorded and persistent):
                hook, config = Hook.of_record(old.down), old.config
        call = self._call("down", datum, hook, members, config)
        return call if old is None else call._replace(timeout=max(call.timeout, holding.timeout))

    def _call(
        self, event: str, datum: str, hook: Hook, members: tuple[str, ...], config: str
    ) -> HookCall:
        name, timeout = self.system.name, self.system.hook_timeout
        if hook.units and event != "check":
            timeout = UNLIMITED
        return HookCall(hook, event, name, datum, config, self._me, timeout, members)

    def _record(self, datum: str, phase: Phase) -> None:
        holding = self.holdings[datum]
        self._changed[datum] = holding.published
        down, (members, config) = self._down, self.present(datum)
        if holding.outdated is not None:
            call = self.down(datum, holding)
            down, members, config = call.hook.recorded, call.members, call.config
        if holding.fresh or holding.vague:
            phase = Phase.TAKING  # never seen live, regardless of the current phase
        elif phase is Phase.TAKING and holding.started:
            phase = Phase.UNSURE  # the resource may predate this claim
        self._journal.hold(Held(self.system.name, datum, phase, down, config, members))


def _commands(hooks: Mapping[str, Hook]) -> dict[str, tuple[str, ...]]:
    """Return what the hooks that act on resources run, however the configuration spells it."""
    return {event: hooks[event].recorded for event in ("alive", "down", "verify") if event in hooks}


def _lease(system: System) -> int:
    """Return the kernel lifetime of a system's addresses; 0 if unlimited or not applicable."""
    return system.addressing.kernel_lease if system.addressing is not None else 0


@dataclass(slots=True)
class Holding:
    """The local state of one data point.

    :ivar phase: the phase of the claim, or None without a claim.
    :ivar started: a hook was started under this claim, or the resource may predate the claim.
    :ivar begun: `alive` was started under this claim.
    :ivar taken: when the claim entered the taking phase; None if it has not in this run.
    :ivar again: `alive` must run again although the data point is held (R6).
    :ivar recorded: the journal has or had a claim on it that was more than unsure.
    :ivar outdated: the journal record, if the resource was acquired with a different hook
        configuration than the active one.
    :ivar unadopted: the record of the hook that acquired it, until the provider has taken it over.
    :ivar timeout: the `hook_timeout` of that configuration, which its release may still need.
    :ivar kept: a previous run held the resource, and this run is keeping it.
    :ivar fresh: as far as this node knows, the resource was never live here.
    :ivar vague: the journal recorded it as being acquired, so it may or may not have been live.
    :ivar cleaning: it is unclaimed, but `down` must run once as a cleanup (R4).
    :ivar running: the event of the hook that is running, if any.
    :ivar began: when the running or last hook started.
    :ivar took: the seconds that the last failed hook ran.
    :ivar failing_since: when the first of the consecutively failed hooks started.
    :ivar missing: `verify` found the resource gone, and no hook has succeeded since.
    :ivar overtaken: the situation may have changed since that hook started.
    :ivar failures: the number of consecutive `alive` or `down` failures.
    :ivar error: the error of the last hook under this claim, or None if it succeeded.
    :ivar retry: the timer before which no hook starts. It is a plain delayed call, because every
        decision reads it, and there may be thousands.
    :ivar adopted: `alive` must run, even without quorum, only so that the built-in provider
        maintains a resource that was adopted in a graceful restart.
    :ivar inherited: the data point has been held ever since the previous run's graceful restart.
    :ivar superseded: its claim gave way to a peer's, although the resource may still be active.
    :ivar repair: what its units, or its hooks beside the provider, need.
    :ivar misses: the number of consecutive failures of a `verify` check.
    :ivar lost: its program or service was missing at the last verification.
    :ivar relapse: why it was missing again at the last one, although `alive` had run in between.
    """

    phase: Phase | None = None
    started: bool = False
    begun: bool = False
    taken: float | None = None
    again: bool = False
    recorded: bool = False
    outdated: Held | None = None
    kept: bool = False
    fresh: bool = False
    vague: bool = False
    cleaning: bool = False
    running: str | None = None
    overtaken: bool = False
    failures: int = 0
    error: str | None = None
    retry: IDelayedCall | None = None
    adopted: bool = False
    began: float = -math.inf
    took: float = 0.0
    failing_since: float = -math.inf
    missing: bool = False
    timeout: float = 0.0
    inherited: bool = False
    superseded: bool = False
    unadopted: Held | None = None
    repair: ServiceRepair = ServiceRepair.NONE
    misses: int = 0
    lost: bool = False
    relapse: str | None = None

    @property
    def published(self) -> Phase | None:
        """The phase that peers see, who wait for the release of an outdated acquisition."""
        doomed = self.phase is Phase.TAKING and self.outdated is not None
        return Phase.RELEASING if doomed else self.phase

    def reset_backoff(self) -> bool:
        """Clear the failure count, so that a retry is due now; return whether a hook had failed."""
        failed, self.failures = self.failures > 0, 0
        if failed:
            self.stop_waiting()
        return failed

    def stop_waiting(self) -> None:
        """Cancel the retry timer, if any."""
        if self.retry is not None:
            self.retry.cancel()
            self.retry = None
