"""Applies the rule for unsafe set-ups (`flip.config.unsafe`) to a running node.

A node that starts without state cannot tell a new cluster from one that it has been restored into.
It is therefore eligible for nothing until it is *admitted*: because it has no unsafe set-up,
because its peers already run each kind that it has, or by ``flip force-start``. An admitted node
stays so, and only raises an alarm.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import filterfalse

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.alarms import Alarm, AlarmCode
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.consensus import older_nodes
from flip.cluster.consensus.acceptor import log_write_failure
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.membership.service import Membership
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import READS_ADDITIONS
from flip.config import Config, ConfigSource
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.unsafe_rules import issue_of
from flip.errors import BadRequest, SystemdUnavailable
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Eligibility

PERIOD = 60.0  # seconds between two examinations of the units
WAITING_PERIOD = 5.0  # the same while the node is not admitted
POLL_PAUSE = 0.5  # seconds between two rounds of questions to peers
POLLED = 3  # peers per round
SUBJECT = " set-ups"  # of the exclusion before the first result; no health check has this name

_log = Logger()


class UnsafeMemory(Memory, frozen=True):
    """The findings of the last examination, and when the next regular one is due."""

    setups: tuple[UnsafeSetup, ...] = ()
    due: float = 0.0


class UnsafeWatch:
    """Finds a node's unsafe set-ups, raises their alarms, and decides on its admission.

    :param examine: returns the set-ups of a configuration, including those of its units.
    :param consensus: the service that asks peers, and its storage. Without it, a node is admitted.
    :param is_first_run: whether the state database shows no earlier run.
    """

    def __init__(
        self,
        config: ConfigSource,
        clock: IReactorTime,
        membership: Membership,
        eligibility: Eligibility,
        examine: Callable[[Config], Deferred[tuple[UnsafeSetup, ...]]],
        consensus: tuple[ConsensusService, AcceptorStore] | None,
        *,
        is_first_run: bool,
    ) -> None:
        self._config = config
        self._membership = membership
        self._eligibility = eligibility
        self._examine = examine
        self._consensus = consensus
        self._clock = clock
        self._timers = Timers(clock)
        self._due = 0.0  # the time of the next regular examination
        self._setups: tuple[UnsafeSetup, ...] = ()
        self._is_examined = False  # whether `_setups` is complete for the active configuration
        self._precedents: set[str] = set()  # the kinds that peers are known to run
        self._polled: set[str] = set()  # the peers that have had their turn
        self._has_asked = False  # whether a peer has answered, so that a refusal is not premature
        self._is_admitted = True
        if consensus is not None:
            state = consensus[1].state
            is_new = is_first_run and not (state.number or state.base)
            self._is_admitted = not (is_new or state.unadmitted)

    @property
    def running_kinds(self) -> tuple[str, ...]:
        """The kinds of unsafe set-up that this node runs, which admits peers that have them."""
        kinds = {setup.kind.value for setup in self._setups}
        return tuple(sorted(kinds)) if self._is_admitted else ()

    @property
    def is_refusing(self) -> bool:
        """True while an unsafe set-up keeps this node from serving."""
        return not self._is_admitted and bool(self._unprecedented())

    @property
    def has_refused(self) -> bool:
        """True if this node is refusing, and no longer expects a peer to admit it."""
        return self.is_refusing and (self._has_asked or self._is_alone())

    @property
    def is_deciding(self) -> bool:
        """True while a member of the cluster is neither admitted, nor has refused."""
        return not (self._is_admitted or self.has_refused or self._config.current.joining)

    def start(self) -> None:
        """Examine the configuration; a node that is not admitted also begins to ask its peers."""
        self.switch()
        if not self._is_admitted:
            self._timers.start(POLL_PAUSE, self._poll)

    def switch(self) -> None:
        """Examine the active configuration."""
        self._is_examined = False
        self._run()
        self._decide()

    def stop(self) -> None:
        """Stop examining and asking, and ignore pending results."""
        self._timers.stop()

    def memory(self) -> UnsafeMemory:
        """Return the state for the next run."""
        return UnsafeMemory(self._setups, self._due)

    def resume(self, memory: UnsafeMemory) -> None:
        """Keep the previous run's alarms until the first examination has ended."""
        self._setups = memory.setups
        self._due = memory.due

    def force_start(self) -> None:
        """Admit this node on the operator's word.

        :raises BadRequest: it has not refused to start.
        """
        if not self.is_refusing:
            raise BadRequest("This node has not refused to start; see 'flip status'.")
        self._admit()

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each set-up, or for those that keep this node from serving."""
        if self._is_admitted:
            # A rolling upgrade proceeds only while each node is healthy.
            is_reported = self._setups and older_nodes.all_upgraded(self._membership.roster)
            if is_reported:
                yield from (_alarm(AlarmCode.UNSAFE_SETUP, setup) for setup in self._setups)
        elif self.has_refused:
            yield from (_alarm(AlarmCode.START_REFUSED, setup) for setup in self._unprecedented())

    def _is_alone(self) -> bool:
        roster = self._membership.roster
        return self._membership.ready and not any(map(roster.present, roster.others))

    def _unprecedented(self) -> list[UnsafeSetup]:
        return [setup for setup in self._setups if setup.kind not in self._precedents]

    def _with_units(self) -> list[str]:
        config = self._config.current
        return [name for name in config.me.systems if config.systems[name].units]

    def _run(self) -> None:
        self._timers.cancel(self._run)
        config = self._config.current
        examined = self._examine(config) if self._with_units() else succeed(config.unsafe)
        examined.addErrback(_examination_failed).addCallback(self._examined, config)

    def _examined(self, setups: tuple[UnsafeSetup, ...] | None, config: Config) -> None:
        """Handle the result of an examination, which is None if systemd has not answered."""
        if self._timers.stopped or config is not self._config.current:
            return
        if setups is not None:
            for setup in filterfalse(self._setups.__contains__, setups):
                _log.warn("configuration warning: {doubt}", doubt=issue_of(setup).problem)
            self._setups = setups
            self._is_examined = True
        self._decide()
        if self._with_units():
            self._timers.start(self._pause(), self._run)

    def _pause(self) -> float:
        """Return the seconds until the next examination."""
        if not (self._is_admitted and self._is_examined):
            return WAITING_PERIOD
        now = self._clock.seconds()
        if self._due < now + WAITING_PERIOD:
            self._due = now + PERIOD
        return self._due - now

    def _decide(self) -> None:
        """Admit a waiting node, or keep it out of its systems."""
        if self._is_admitted:
            return
        is_known = self._is_examined and not self._config.current.joining
        if is_known and not self._unprecedented():
            self._admit()
            return
        self._store()
        eligibility = self._eligibility
        eligibility.remove(ExclusionCause.UNCHECKED, subject=SUBJECT)
        if self._unprecedented() or (self._config.current.unsafe and not self._is_examined):
            eligibility.add(ExclusionCause.UNSAFE)
        elif names := self._with_units():
            message = "the units are being checked"
            eligibility.add(ExclusionCause.UNCHECKED, names, SUBJECT, message=message)

    def _admit(self) -> None:
        self._is_admitted = True
        self._store()
        self._eligibility.remove(ExclusionCause.UNCHECKED, subject=SUBJECT)
        self._eligibility.remove(ExclusionCause.UNSAFE)

    def _store(self) -> None:
        """Record that the node is waiting, or its own state would admit it at the next start."""
        assert self._consensus is not None
        _, store = self._consensus
        if store.state.unadmitted == self._is_admitted:
            store.write(unadmitted=not self._is_admitted).addErrback(log_write_failure)

    def _poll(self) -> None:
        if not self._is_admitted:
            asking = Deferred.fromCoroutine(self._ask_peers())
            asking.addErrback(lambda failure: _log.failure("cannot ask the peers", failure))
            asking.addCallback(lambda _: self._timers.start(POLL_PAUSE, self._poll))

    async def _ask_peers(self) -> None:
        """Ask the next few peers which kinds they run."""
        assert self._consensus is not None
        consensus, _ = self._consensus
        roster = self._membership.roster
        present = [id for id in roster.others if roster.present(id) and roster[id].record]
        if not (present and self._unprecedented()):
            return
        due = [id for id in present if id not in self._polled][:POLLED]
        answers = await consensus.poll(due)
        if self._timers.stopped:
            return
        self._polled.update(due)
        if self._polled.issuperset(present):
            self._polled.clear()
            self._has_asked = True
        for answer in answers.values():
            knows_rule = answer.features & READS_ADDITIONS
            # An older peer does not tell, and refuses nothing.
            self._precedents.update(answer.unsafe if knows_rule else UnsafeKind)
        self._decide()


def _alarm(code: AlarmCode, setup: UnsafeSetup) -> Alarm:
    subject = "/".join(filter(None, (setup.system, setup.kind, setup.subject)))
    message = str(issue_of(setup).problem)
    if code is AlarmCode.START_REFUSED:
        message = f"this new node serves nothing, because of {message}"
    return Alarm(code, message, subject, setup.system)


def _examination_failed(failure: Failure) -> None:
    if not failure.check(SystemdUnavailable):  # the survey of the units reports that
        _log.failure("unexpected error while looking for unsafe set-ups", failure)
