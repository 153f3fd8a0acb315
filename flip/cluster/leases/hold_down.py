"""The hold-down of a lease voter that may have lost grants (E4 in docs/internals/leases.md).

After losing its state, or after a forced reconfiguration, a voter cannot know which leases were
granted, so it does not vote until all of them have expired.

A forced reconfiguration removes voters without their consent, and starts a new `Config.era`.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.lease import kept
from flip.config import Config
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part

_log = Logger()


class HoldDownMemory(Memory, frozen=True):
    """A hold-down in progress, which `flip restart` passes to the next run.

    :ivar name: the voter's identity (see `_name`); empty if there is no hold-down.
    :ivar forced: whether the cause is a forced reconfiguration, rather than lost state.
    """

    name: str = ""
    began: float = 0.0
    until: float = 0.0
    forced: bool = False


class _StorageHistory:
    """Tells which revisions are newer than any loss of this node's storage.

    The cluster records the identity of each member's storage. If it knew the present storage under
    one revision, any former storage was lost by then, and has granted nothing under a later one.

    For example, the disk is lost under revision 5, and revision 6 records the new one. If revision
    7 raises a lease, no lost grant has the longer lease, so the hold-down is not extended. If
    revision 6 raises it, the hold-down is extended.

    :param known: returns whether the cluster knew the present storage under a revision.
    """

    def __init__(self, known: Callable[[int], bool], revision: int) -> None:
        self._known_under = known
        self._revision = revision
        self._was_known = known(revision)  # under `_revision` or an earlier one

    def advance(self, revision: int) -> bool:
        """Move on to a revision; return whether the storage was known under an earlier one."""
        was_known_earlier = False
        if revision > self._revision:
            # Ask about the former revision again, because the answer may have changed since.
            was_known_earlier = self._was_known or self._known_under(self._revision)
        self._was_known = was_known_earlier or self._known_under(revision)
        self._revision = revision
        return was_known_earlier


class VoterHoldDown(Part):
    """The period after startup or a forced reconfiguration during which this node may not vote.

    A marker in the journal states that it has every grant that this node has made; a new disk, or
    another node's, lacks the marker. It is written only after a full hold-down, so a crash or stop
    in the meantime starts the hold-down again.

    Construction only computes `until`. Call `resume`, if there is a previous run's memory, and then
    `begin`.

    :param known: returns whether the cluster knew this node's present storage under a revision; see
        `_StorageHistory`.
    :ivar until: the clock time at which the hold-down ends; not in the future if there is none.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        journal: Journal,
        known: Callable[[int], bool] = lambda revision: False,
    ) -> None:
        self._storage = _StorageHistory(known, config.revision)
        self._clock = clock
        self._journal = journal
        self._name = _name(config)
        self._resumed = False  # the hold-down continues that of the previous run
        self._forced = False  # the cause is a forced reconfiguration
        self._timers = Timers(clock)
        # If true, no configuration needs a hold-down, except after a forced reconfiguration.
        self._knows_all_grants = journal.has_grants_of(self._name)
        self._began = clock.seconds()
        self.until = self._began + self._duration(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration, extending or restarting the hold-down if necessary.

        This node may have voted before in a system that is added. A forced reconfiguration removes
        voters, and the leases that they granted are unknown.
        """
        postdates_loss = self._storage.advance(config.revision)
        is_forced = self._name != _name(config)
        if is_forced:
            self._start_forced_hold_down(config)
        may_have_unknown_grants = is_forced or not postdates_loss  # under this configuration
        required_until = self.until
        if may_have_unknown_grants:
            required_until = self._began + self._duration(config)
        now = self._clock.seconds()
        if required_until > max(self.until, now):
            self._extend(required_until)
            return
        if self.until > now:
            return  # the hold-down continues; a lowered lease does not end it sooner
        if not may_have_unknown_grants:
            self._knows_all_grants = True
        # A node that votes nowhere has waited for nothing, so it must not write the marker.
        if any(config.id in system.voters for system in config.systems.values()):
            self._end()  # earlier runs' grants have expired, and this run's are in the journal

    def _extend(self, until: float) -> None:
        self.until = until
        self._timers.clear()
        self.start()

    def _start_forced_hold_down(self, config: Config) -> None:
        """Take the identity of the new era, and count the hold-down from now."""
        self._name = _name(config)
        self._began = self._clock.seconds()
        self._knows_all_grants = False
        self._forced = True

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"voter hold-down": self}

    def memory(self) -> HoldDownMemory:
        """Return the hold-down; nothing once it has ended, because grants may have followed."""
        if self.until <= self._clock.seconds():
            return HoldDownMemory()
        return HoldDownMemory(self._name, self._began, self.until, self._forced)

    def resume(self, memory: HoldDownMemory) -> None:
        """Continue the previous run's hold-down, during which this node has granted nothing."""
        needs_hold_down = self.until > self._began
        if memory.name == self._name and needs_hold_down:
            # This run's duration, `until - _began`, counts from the former beginning instead. It
            # never shortens the wait.
            self.until = max(memory.until, memory.began + self.until - self._began)
            self._began = memory.began
            self._forced = memory.forced
            self._resumed = True

    def _duration(self, config: Config) -> float:
        """Return the seconds from the start of the hold-down until all unknown grants expire.

        That is the longest time for which this voter would keep a grant of a configured lease.
        """
        if self._knows_all_grants:
            return 0.0
        systems = (system for system in config.systems.values() if config.id in system.voters)
        return max((kept(system.lease) for system in systems), default=0.0)

    @property
    def alarm(self) -> str:
        """The alarm message during the hold-down, otherwise an empty string."""
        left = self.until - self._clock.seconds()
        return self._describe(left) if left > 0 else ""

    def start(self) -> None:
        """Log the hold-down, if there is one, and schedule its end."""
        left = self.until - self._clock.seconds()
        if left > 0:
            text = self._describe(left)
            log = _log.warn if self._forced else _log.info  # every first start has one
            log("{text}", text=text)
            if not self._resumed:  # the previous run has recorded it
                self._journal.note_event("silent", text)
            self._timers.start(left, self._end)
        elif self._resumed:
            self._end()  # it ended between the two runs

    def stop(self) -> None:
        """Cancel the timer without completing the hold-down."""
        self._timers.stop()

    def _describe(self, seconds: float) -> str:
        return (
            f"lease voter hold-down: this node grants no leases for {seconds:.1f} s: {self._cause}"
        )

    @property
    def _cause(self) -> str:
        if self._forced:
            return "a forced reconfiguration removed voters whose leases may not have expired"
        return "its state directory is new or has lost the record of earlier grants"

    def _end(self) -> None:
        """Write the marker, so that the next run needs no hold-down.

        `_knows_all_grants` stays as it is: a later configuration may show that an unknown grant
        has a longer lease than this hold-down has covered.
        """
        if self._journal.has_grants_of(self._name):
            return
        self._journal.keep_grants_of(self._name).addCallback(self._log_end)

    def _log_end(self, stored: bool) -> None:
        if stored:
            _log.info("lease voter hold-down is over: this node now votes for exclusive systems")


def _name(config: Config) -> str:
    """Return this voter's identity in the journal, which a forced reconfiguration changes."""
    return f"{config.id}\n{config.era}" if config.era else config.id
