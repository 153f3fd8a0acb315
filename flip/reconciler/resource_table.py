"""What a node holds of a system, in memory and in the journal, and what it does about it."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from twisted.internet.interfaces import IDelayedCall

from flip.config import System
from flip.config.address_settings import OWN
from flip.journal.journal import Held, Journal
from flip.programs.call import Hook, HookCall
from flip.reconciler.local_ownership import LocalOwnership
from flip.wire.claims import Phase, Phases

CREDIBLE = 3  # failures of `down` in a row that are no accident
PLACE = frozenset(setting.name for setting in OWN)  # what says where an address belongs


class ResourceTable:
    """The holdings of one system, by data point, and the hooks that make and end them.

    :param me: this node.
    :param hooks: the system's, by event: "alive" and "down", and maybe "verify".
    """

    def __init__(
        self,
        me: str,
        system: System,
        hooks: Mapping[str, Hook],
        journal: Journal,
        ownership: LocalOwnership | None = None,
    ) -> None:
        self._ownership = ownership or LocalOwnership()
        self.system = system
        self.hooks = hooks
        self.holdings: dict[str, Holding] = {}
        self._me = me
        self._config = _as_json(system.config)  # of all data points that have no other
        self._journal = journal
        self._down = hooks["down"].recorded
        self._claims = Phases(system.data)
        self._changed: dict[str, Phase | None] = {}  # since those were asked for

    def claims(self) -> Phases:
        """What this node claims."""
        if self._changed:
            self._claims, self._changed = self._claims.amended(self._changed), {}
        return self._claims

    @property
    def held(self) -> int:
        """How many of the configured data points it holds."""
        return self.claims().bits.get(Phase.HELD, 0).bit_count()

    def remember(self, recorded: Iterable[Held], *, complete: bool) -> None:
        """Claim as unsure what may be left of an earlier life (R4).

        :param recorded: what the journal names.
        :param complete: whether the journal is sure to name everything.
        """
        named: dict[str, Phase] = {}
        for held in recorded:
            # Another hook that replaced the old one is trusted to know its work;
            # another interface in its configuration is another place to look at.
            # Other members are other places as well.
            as_now = self._is_alike(held.datum, held.down, held.members, held.config)
            outdated = None if as_now else held
            self.holdings[held.datum] = Holding(
                Phase.UNSURE,
                # What is named as unsure was so when that life began, and nobody knows better.
                recorded=held.phase is not Phase.UNSURE,
                outdated=outdated,
                vague=held.phase is Phase.TAKING,
            )
            named[held.datum] = held.phase
        self._suspect(self.system.data, complete=complete)
        for datum, holding in self.holdings.items():
            if holding.phase is not None:
                self._record(datum, named.get(datum, Phase.UNSURE))

    def doubt(self, data: Iterable[str]) -> None:
        """Claim as unsure those of `data` that this node has not dealt with yet."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None or (holding.phase is None and holding.running is None):
                self.holdings[datum] = Holding(Phase.UNSURE)
                self._record(datum, Phase.UNSURE)

    def _suspect(self, data: Iterable[str], *, complete: bool) -> None:
        """An earlier life may have left these here, though no record names them."""
        for datum in data:
            if datum in self.holdings:
                continue
            if not complete:
                self.holdings[datum] = Holding(Phase.UNSURE)
            elif self.system.remove_on_start:
                self.holdings[datum] = Holding(cleaning=True)

    def switch(self, system: System, hooks: Mapping[str, Hook]) -> None:
        """Go by another configuration.

        What was made with other members or another config, or is configured no more, is let go
        of by what made it. Where only a program is another one, `alive` runs once more, as after
        a restart. The rest stays as it is.
        """
        made = {datum: self.present(datum) for datum in self.holdings}
        before, down = self.system, self._down
        alike = self.hooks == hooks and _lease(before) == _lease(system)
        # What flip has put somewhere it looks after, until it is told to take it away.
        forsakes = self.hooks["down"].provided and not hooks["down"].provided
        self.system, self.hooks, self._config = system, hooks, _as_json(system.config)
        self._down, self._claims = hooks["down"].recorded, Phases(system.data).amended(self._claims)
        known, configured = frozenset(before.data), frozenset(system.data)
        for datum, holding in list(self.holdings.items()):
            stays = datum in configured
            holding.cleaning = holding.cleaning and stays
            if holding.phase is None:
                if not stays and holding.running is None:
                    holding.stop_waiting()
                    del self.holdings[datum]
            elif holding.outdated is not None:
                if stays and self._is_present(holding.outdated) and not forsakes:
                    holding.outdated = None  # the change was taken back
            elif holding.phase is Phase.TAKING and not holding.started:
                pass  # nothing was made yet
            elif not stays or forsakes or not self._is_alike(datum, down, *made[datum]):
                members, config = made[datum]
                holding.outdated = Held(system.name, datum, holding.phase, down, config, members)
            elif not alike:
                holding.again = holding.again or holding.begun or holding.phase is Phase.HELD
                self._record(datum, holding.phase)
            elif made[datum] != self.present(datum):
                self._record(datum, holding.phase)  # after a crash its routes are looked for
        added = [datum for datum in system.data if datum not in known]
        # Of an exclusive system everything is let go of first, as at a start.
        self._suspect(added, complete=not system.exclusive)
        for datum in added:
            if self.holdings.get(datum, Holding()).phase is Phase.UNSURE:
                self._record(datum, Phase.UNSURE)

    def _is_present(self, held: Held) -> bool:
        """Whether something was made as it would be made now."""
        alike = self._is_alike(held.datum, held.down, held.members, held.config)
        return alike and held.down in ((), self._down)

    def _is_alike(
        self, datum: str, down: tuple[str, ...], members: tuple[str, ...], config: str
    ) -> bool:
        """Whether what goes by `down` was made for what the file has now.

        How an address is kept and announced says nothing about where it is.
        """
        now = self.present(datum)
        if self.hooks["down"].provided and Hook.of_record(down).provided:
            return (members, _place(config)) == (now[0], _place(now[1]))
        return (members, config) == now

    def claim(self, datum: str, holding: Holding, phase: Phase) -> None:
        """Begin a new claim, or turn one into another; nothing has failed under it yet."""
        self.holdings[datum] = holding
        if holding.phase in (None, Phase.UNSURE) and (holding.vague or not holding.recorded):
            holding.fresh = True  # nobody knows of anything here
        # What was claimed before may be there already: only a new claim can be
        # withdrawn without running `down`.
        holding.started, holding.begun = holding.phase is not None, False
        unsure = holding.recorded and holding.phase is Phase.UNSURE
        holding.kept = unsure and phase is Phase.TAKING
        holding.phase, holding.failures, holding.error = phase, 0, None
        if phase is Phase.TAKING:
            holding.recorded = True
        else:
            holding.again = False
        holding.stop_waiting()
        self._record(datum, phase)
        if phase is Phase.UNSURE:
            self._ownership.lost(self.system.name, datum, self._members(datum))

    def hold(self, datum: str) -> None:
        """`alive` ended well for what was being taken."""
        holding = self.holdings[datum]
        holding.phase, holding.fresh, holding.vague = Phase.HELD, False, False
        self._record(datum, Phase.HELD)
        self.announced(datum)

    def announced(self, datum: str) -> None:
        """Record that `alive` succeeded for a data point that is held."""
        self._ownership.acquired(self.system.name, datum, self._members(datum))

    def _members(self, datum: str) -> tuple[str, ...]:
        """Return the members with which a data point was claimed; none without a claim."""
        return self._journal.members(self.system.name, datum)

    def drop(self, datum: str) -> None:
        """Nothing of it is here, or nothing was done about it: then it is as it was before."""
        holding = self.holdings.pop(datum)
        if holding.phase is not None and holding.cleaning:
            self.holdings[datum] = Holding(cleaning=True)
        self.forget(datum)

    def forget(self, datum: str) -> None:
        """It is claimed no more."""
        self._changed[datum] = None
        self._ownership.lost(self.system.name, datum, self._members(datum))
        self._journal.forget(self.system.name, datum)

    def present(self, datum: str) -> tuple[tuple[str, ...], str]:
        """A data point's members and the hooks' configuration as JSON, as the file has it now."""
        point = self.system.special.get(datum)
        if point is None:
            return (datum,), self._config
        return point.members, _as_json(point.config)

    def alive(self, datum: str) -> HookCall:
        """What makes a data point live."""
        return self._call("alive", datum, self.hooks["alive"], *self.present(datum))

    def look(self, datum: str) -> HookCall:
        """What finds out whether it is."""
        return self._call("check", datum, self.hooks["verify"], *self.present(datum))

    def down(self, datum: str, holding: Holding) -> HookCall:
        """What lets go of it: the hook, the members and the configuration that made it live."""
        hook, (members, config), old = self.hooks["down"], self.present(datum), holding.outdated
        if old is not None:
            hopeless = holding.vague and holding.failures >= CREDIBLE and holding.failures % 2
            members = old.members
            # Unless it seems that nothing can be done with it, neither up nor down.
            if old.down and not (old.down == hook.recorded and hopeless):
                hook, config = Hook.of_record(old.down), old.config
        return self._call("down", datum, hook, members, config)

    def _call(
        self, event: str, datum: str, hook: Hook, members: tuple[str, ...], config: str
    ) -> HookCall:
        name, timeout = self.system.name, self.system.hook_timeout
        return HookCall(hook, event, name, datum, config, self._me, timeout, members)

    def _record(self, datum: str, phase: Phase) -> None:
        holding = self.holdings[datum]
        self._changed[datum] = holding.phase
        down, (members, config) = self._down, self.present(datum)
        if holding.outdated is not None:
            call = self.down(datum, holding)
            down, members, config = call.hook.recorded, call.members, call.config
        if holding.fresh or holding.vague:
            phase = Phase.TAKING  # whatever is done about it now, it was never seen live
        elif phase is Phase.TAKING and holding.started:
            phase = Phase.UNSURE  # it is here from before
        self._journal.hold(Held(self.system.name, datum, phase, down, config, members))


def _lease(system: System) -> int:
    """For how long the kernel keeps what it was given; 0: for ever, or nothing was."""
    return system.addressing.kernel_lease if system.addressing is not None else 0


@lru_cache(maxsize=256)
def _place(config: str) -> str:
    return _as_json({name: value for name, value in json.loads(config).items() if name in PLACE})


def _as_json(config: Mapping[str, Any]) -> str:
    return json.dumps(dict(config), sort_keys=True)


@dataclass(slots=True)
class Holding:
    """One data point on this node.

    :ivar phase: of the claim, None without one.
    :ivar started: a hook was started under this claim, or something may be there
        from before it.
    :ivar begun: `alive` was started under this claim.
    :ivar taken: when this node claimed that it takes it; NaN: it has not.
    :ivar again: `alive` has to be run once more although the point is held (R6).
    :ivar recorded: the journal named it, and not only as unsure: this node did hold it.
    :ivar outdated: what the journal says of it, when it was made with another hook
        configuration than the present one.
    :ivar kept: an earlier life did hold it, and it is to stay.
    :ivar fresh: it was never live here, by all that this node has heard or written down.
    :ivar vague: the journal names it as being taken: whether it ever was live is not known.
    :ivar cleaning: nobody claims it here, but `down` has to be run once (R4).
    :ivar running: the event whose hook runs now.
    :ivar overtaken: something may have changed since that hook began.
    :ivar failures: of `alive` or `down` in a row.
    :ivar error: how the last hook under this claim failed, None if it did not.
    """

    phase: Phase | None = None
    started: bool = False
    begun: bool = False
    taken: float = math.nan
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

    def stop_waiting(self) -> None:
        """Cancel the timer of the next try, if there is one."""
        if self.retry is not None:
            self.retry.cancel()
            self.retry = None
