"""Enumerates the transitions of the lifecycle, failback, quarantine and drain machines."""

import math
from itertools import product

import msgspec
from hamcrest import assert_that, equal_to
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.cluster.wire.messages import Status
from flip.config.resources import origins
from flip.reconciler.candidacy import failback_states, lifecycle
from flip.reconciler.candidacy import quarantine_states as quarantine
from flip.reconciler.candidacy.drains import DrainState

BOTH = False, True
NO_PEERS, PEER = frozenset(), frozenset({"peer"})


def booleans(count):
    return product(BOTH, repeat=count)


class MachineCase(SynchronousTestCase):
    def holds(self, condition, rule):
        if not condition:
            self.fail(f"{rule}: {self.case}")

    def assert_storable(self, states):
        """Assert that a restart ticket carries each state unchanged."""
        for state in states:
            copy = msgspec.json.decode(msgspec.json.encode(state), type=type(state))
            assert_that(copy, equal_to(state))


class LifecycleTests(MachineCase):
    """Each state began at time 10."""

    STATES = tuple(
        lifecycle.NodeState(stage, progress, departure, suspended, 10.0, 10.0, periods)
        for stage, progress, departure, suspended, periods in product(
            lifecycle.NodeStage,
            lifecycle.SyncProgress,
            lifecycle.Departure,
            BOTH,
            (1, lifecycle.GRACE_PERIODS),
        )
        if not (suspended and stage is lifecycle.NodeStage.ACTIVE)
    )
    TIMINGS = (
        lifecycle.Timing(1, 1, 1, False),
        lifecycle.Timing(1, 3, 1, True),
        lifecycle.Timing(3, 1, 3, True),
    )

    def transitions(self, inputs):
        for state, input in product(self.STATES, inputs):
            after = lifecycle.step(state, input, 12.0)
            self.case = state, input, after
            yield state, input, after

    def test_every_event_preserves_the_invariants(self):
        Stage, Event, Departure = lifecycle.NodeStage, lifecycle.NodeEvent, lifecycle.Departure
        for state, input, after in self.transitions((*Event, *Departure)):
            active = after.stage is Stage.ACTIVE
            self.holds(not active or state.stage is Stage.ACTIVE, "only time opens the gate")
            closes = input in (Event.NO_QUORUM, Event.SYNCING, Event.RESTARTED) or after.suspended
            self.holds(not (active and closes), "R1, and an announced restart, close it")
            self.holds(
                (after.status is Status.ACTIVE) == (active and not after.departure), "status"
            )
            self.holds(lifecycle.step(after, input, 13.0) == after, "repetition extends nothing")
            if after.departure < state.departure and input is not Event.RESTARTED:
                undone = input, state.departure
                self.holds(undone == (Event.READMITTED, Departure.REMOVED), "only a removal ends")
            if isinstance(input, Departure):
                self.holds(after.departure >= input, "a departure takes effect")
            if after.progress is not state.progress:
                self.holds(input is Event.READY, "only readiness ends being new or overdue")
            if input is Event.RESTARTED and state.stage in (Stage.NO_QUORUM, Stage.ISOLATED):
                kept = replace(after, departure=state.departure, suspended=state.suspended)
                self.holds(kept == state, "a restart neither ends nor postpones an isolation")

    def test_deadlines_follow_the_current_timing(self):
        Stage = lifecycle.NodeStage
        ticks = [lifecycle.NodeTick(one, *facts) for one in self.TIMINGS for facts in booleans(2)]
        for state, tick, after in self.transitions(ticks):
            timing = tick.timing
            self.holds((after == state) == (lifecycle.deadline(state, timing) > 12), "deadline")
            self.holds(lifecycle.deadline(after, timing) > 12, "no deadline is left behind")
            stage = state.stage
            if stage is Stage.NO_QUORUM and timing.timeout <= 2:
                stage = Stage.ISOLATED
            elif stage is Stage.OPENING and timing.delay <= 2 and not state.suspended:
                stage = Stage.ACTIVE
            self.holds(after.stage is stage, "the present setting counts from the stage's start")
            if after.progress is not state.progress:
                self.holds(
                    after.progress is lifecycle.SyncProgress.OVERDUE, "time improves nothing"
                )
                self.holds(tick.replaceable or not timing.large, "a peer must be able to serve")

    def test_states_survive_serialization(self):
        self.assert_storable(self.STATES)


class FailbackTests(MachineCase):
    """A wait began at time 10."""

    STATES = tuple(
        failback_states.FailbackState(
            stage,
            penalty,
            *((10.0, PEER) if stage is failback_states.FailbackStage.WAITING else ()),
        )
        for stage in failback_states.FailbackStage
        for penalty in (0, 5)
    )
    SETTINGS = 0, 1, 5, math.inf

    def transitions(self, inputs):
        for state, input in product(self.STATES, inputs):
            after = failback_states.step(state, input)
            self.case = state, input, after
            yield state, input, after

    def test_health_changes_cause_only_absence_and_return(self):
        Stage = failback_states.FailbackStage
        inputs = [
            failback_states.OwnHealth(*one)
            for one in product(EligibilityState, (0, 5), failback_states.PeerKnowledge)
        ]
        for state, health, after in self.transitions(inputs):
            able = health.eligibility < EligibilityState.FAILING
            self.holds(failback_states.step(after, health) == after, "repetition changes nothing")
            if after.stage is not state.stage:
                self.holds(
                    health.eligibility is not EligibilityState.UNKNOWN, "no result, no event"
                )
                self.holds(
                    after.stage is (Stage.RETURNING if able else Stage.ABSENT), "no shortcut"
                )
            if state.stage is Stage.STARTING:
                early = health.view is failback_states.PeerKnowledge.STALE
                if early or health.eligibility is EligibilityState.FAILING:
                    self.holds(after.stage is Stage.STARTING, "a slow start is no absence")
            elif able:
                recovered = state.stage is Stage.ABSENT or health.penalty < state.penalty
                self.holds(after.stage is (Stage.RETURNING if recovered else state.stage), "return")
            elif health.eligibility is not EligibilityState.UNKNOWN:
                self.holds(after.stage is Stage.ABSENT, "a failure is an absence")

    def test_node_never_waits_for_its_equals(self):
        view = failback_states.PeerKnowledge.CURRENT
        inputs = [
            failback_states.Peers(12.0, one, view, True, *[PEER] * 4) for one in self.SETTINGS
        ]
        for _, _, after in self.transitions(inputs):
            self.holds(after.stage is not failback_states.FailbackStage.WAITING, "no mutual wait")

    def test_wait_follows_current_peers_and_settings(self):
        Stage, View = failback_states.FailbackStage, failback_states.PeerKnowledge
        inputs = [
            failback_states.Peers(12.0, *one)
            for one in product(self.SETTINGS, View, BOTH, *[(NO_PEERS, PEER)] * 3)
        ]
        for state, peers, after in self.transitions(inputs):
            if (
                peers.view in (View.STALE, View.UNHEARD)
                or state.stage not in failback_states.PENDING
            ):
                self.holds(after == state, "nothing is decided on a stale view")
            elif state.stage is Stage.WAITING:
                is_complete = peers.failback <= 2 and peers.view is View.CURRENT
                expected = state.at(Stage.ELIGIBLE) if is_complete or not peers.fit else state
                self.holds(after == expected, "the prevailing setting counts from the return")
            elif peers.able:
                served = peers.fit and peers.serving
                served = served and (peers.senior or state.stage is Stage.RETURNING)
                waits = failback_states.excluded_until(after, peers.failback, peers.view) > 12
                self.holds(waits == bool(served and peers.failback), "it waits if peers serve")
                if peers.view is View.OUTRANKED:
                    self.holds(after.stage in failback_states.PENDING, "a newer setting may follow")
            else:
                self.holds(after == state, "a return needs a health check result")

    def test_failure_votes_and_commands_take_effect_at_once(self):
        Stage = failback_states.FailbackStage
        for state, event, after in self.transitions(failback_states.FailbackEvent):
            if state.stage is Stage.ABSENT:
                self.holds(after == state, "the recovery is still to come")
                continue
            for setting in self.SETTINGS:
                excluded = (
                    failback_states.excluded_until(
                        after, setting, failback_states.PeerKnowledge.STALE
                    )
                    > 12
                )
                expected = event is failback_states.FailbackEvent.VOTED_DOWN and setting > 0
                self.holds(excluded == expected, "both take effect at once")

    def test_merged_systems_inherit_the_highest_stage(self):
        for one, other in product(self.STATES, repeat=2):
            self.case = one, other
            merged = failback_states.inherit([one, other], failback_states.FailbackStage.STARTING)
            self.holds(merged in (one, other), "a change is no event")
            self.holds(merged.stage is max(one.stage, other.stage), "a merger ends no wait")

    def test_states_survive_serialization(self):
        self.assert_storable(self.STATES)


class QuarantineTests(MachineCase):
    """Each stage began at time 10."""

    CAUSES = ExclusionCause.ALIVE_FAILED, ExclusionCause.VANISHING
    STAGES = (
        *(quarantine.Free("", *one) for one in product(BOTH, (None, 10.0))),
        *(
            quarantine.Quarantined(cause, 10.0, 10.0, frozenset("x"), *facts, dry_run)
            for cause, facts, dry_run in product(CAUSES, booleans(3), quarantine.DryRun)
        ),
    )
    STATES = tuple(
        quarantine.QuarantineState(stage, *history)
        for stage, history in product(STAGES, ((1, NO_PEERS), (0, NO_PEERS), (-3, frozenset("c"))))
    )
    INPUTS = (
        *quarantine.QuarantineEvent,
        *map(quarantine.ColdStart, BOTH),
        *(quarantine.GaveUp(cause, "y", holds) for cause, holds in product(CAUSES, BOTH)),
        quarantine.Resolved("c", "the check"),
        *(quarantine.Claims(*facts) for facts in booleans(4)),
        *(
            quarantine.QuarantineTick(time, *facts)
            for time, facts in product((10, 60, 90), booleans(3))
        ),
    )

    def evidence(self, state, input):
        """Return whether an input at time 70 is one of the documented ends of a quarantine."""
        stage, Event = state.stage, quarantine.QuarantineEvent
        match input:
            case quarantine.Resolved():
                return not state.spent
            case quarantine.Claims() if stage.cause is ExclusionCause.ALIVE_FAILED:
                return input.regained or (input.holds and not stage.held)
            case quarantine.QuarantineTick() if input.retry_after <= 60:
                if stage.dry_run in (quarantine.DryRun.FAILED, quarantine.DryRun.REPEATED):
                    return False
                patience = input.retry_after * (4 if input.disturbs and state.trust < 0 else 1)
                needed = not (stage.claimed or input.served) and patience <= 60
                steady = input.steady and stage.cause is ExclusionCause.VANISHING
                return stage.earned or steady or needed
            case Event.DRY_RUN_PASSED:
                return stage.dry_run is quarantine.DryRun.REPEATED
        return input in (Event.FAILURES_CLEARED, Event.HOOKS_CHANGED, Event.DISABLED)

    def test_only_failures_begin_and_only_evidence_ends_a_quarantine(self):
        Event = quarantine.QuarantineEvent
        for state, input in product(self.STATES, self.INPUTS):
            after = quarantine.step(state, input, 70.0)
            self.case = state, input, after
            was, now = (isinstance(one.stage, quarantine.Quarantined) for one in (state, after))
            failed = isinstance(input, quarantine.GaveUp)
            if was:
                self.holds(now != self.evidence(state, input), "exactly evidence ends it")
            else:
                looping = isinstance(input, quarantine.ColdStart) and state.trust < -1
                self.holds(now == (failed or looping), "exactly failures begin it")
            self.holds(
                (after.trust < state.trust) <= (failed or input is Event.FAILURES_CLEARED), "trust"
            )
            if now and not was:
                self.holds(after.stage.earned == (state.trust == 1), "stability earns one retry")
                self.holds(after.trust == state.trust - failed, "each quarantine costs trust")
            if isinstance(input, quarantine.QuarantineTick):
                due = quarantine.deadline(state, input.retry_after) <= 70
                self.holds((after != state) == due, "the present setting gives the deadline")
                self.holds(
                    quarantine.deadline(after, input.retry_after) > 70, "none is left behind"
                )
            if input is Event.RESTARTED and was:
                same = replace(after.stage, dry_run=state.stage.dry_run)
                self.holds(replace(after, stage=same) == state, "a restart changes nothing")
                self.holds(quarantine.deadline(after, 60) == 70, "and awaits no lost dry run")

    def test_states_survive_serialization(self):
        self.assert_storable(self.STATES)


class DrainTests(MachineCase):
    """Two resources move between three systems in every way."""

    CONFIGURATIONS = tuple(
        {
            name: tuple(one for one, home in zip("xy", homes, strict=True) if home == name)
            for name in homes
            if name
        }
        for homes in product(("a", "b", "c", None), repeat=2)
    )

    def test_drain_follows_resources_across_configurations(self):
        for before, after in product(self.CONFIGURATIONS, repeat=2):
            for systems in (None, *([name] for name in before)):
                drain = DrainState().drained(systems, before).configured(before)
                changed = drain.configured(after)
                self.case = drain, after, changed
                self.holds(changed.configured(after) == changed, "a restart changes nothing")
                self.holds(changed.undrained(None, after) == DrainState(), "undrain leaves nothing")
                if systems is None:
                    self.holds(changed.systems >= after.keys(), "the node stays drained")
                    continue
                for name in after.keys() - before.keys():
                    inherits = not {*after[name]}.isdisjoint(before[systems[0]])
                    self.holds((name in changed.systems) == inherits, "it follows the resources")

    def test_last_system_ends_the_drain_of_the_node(self):
        drain = DrainState().drained(None, "ab").undrained("a", "ab")
        assert_that([drain.node, drain.undrained("b", "ab").node], equal_to([True, False]))

    def test_origins_follow_resources_when_names_are_swapped(self):
        found = origins({"a": ("x",), "b": ("y",)}, {"a": ("y",), "b": ("x",)})
        assert_that(found, equal_to({"a": ["b"], "b": ["a"]}))
