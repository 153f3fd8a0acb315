"""Tests for `decide`: the rules as invariants over all possible situations."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator

from hamcrest import assert_that, empty, equal_to, greater_than
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import Phase
from flip.reconciler.per_system.decision import Situation, Step, decide

FLAGS = tuple(name for name in Situation.__struct_fields__ if name != "phase")
HOOK_STEPS = (Step.TAKE, Step.RELEASE)  # the steps that run hooks


def _possible(now: Situation) -> bool:
    """Return whether a situation can occur, given that its flags depend on one another."""
    return _possible_rivals(now) and _possible_phase(now)


def _possible_rivals(now: Situation) -> bool:
    if now.blocked and not now.contested:
        return False
    if now.served_elsewhere and not now.contested:
        return False
    if now.outranked and (not now.served_elsewhere or now.outranking):
        return False
    if not now.contested and not now.outranking:
        return False  # vacuously true without rivals
    if now.outranked and now.planning and (now.phase is not Phase.TAKING or now.started):
        return False  # a present member's configuration outranks this one
    return not (now.heir_ready and now.wanted)  # the topology names one member


def _possible_phase(now: Situation) -> bool:
    if now.phase is None and (now.started or now.failed or now.outdated):
        return False
    if now.begun and not (now.phase is Phase.TAKING and now.started):
        return False  # it makes no difference then
    if now.phase is Phase.TAKING and now.failed and not now.begun:
        return False
    if now.phase not in (None, Phase.TAKING, Phase.UNSURE) and not now.started:
        return False
    if now.outdated and now.phase not in (Phase.UNSURE, Phase.RELEASING):
        return False
    return not (now.phase is Phase.UNSURE and (now.failed or now.started))


ALL = tuple(
    Situation(phase, **dict(zip(FLAGS, values, strict=True)))
    for phase in (None, *Phase)
    for values in itertools.product((False, True), repeat=len(FLAGS))
)
POSSIBLE = tuple(filter(_possible, ALL))


def situations(condition: Callable[[Situation], bool]) -> Iterator[tuple[Situation, Step]]:
    """Return the decisions for all situations that meet a condition; at least one must."""
    found = [(now, decide(now)) for now in POSSIBLE if condition(now)]
    assert_that(len(found), greater_than(0))
    return iter(found)


def _without_quorum(now: Situation) -> bool:
    return not now.acting and not now.ending and now.permitted


def _failed_without_quorum(now: Situation) -> bool:
    return now.failed and _without_quorum(now)


def _idle_claim(now: Situation) -> bool:
    return now.phase is Phase.TAKING and not now.started


def _taking_unwanted(now: Situation) -> bool:
    return now.phase is Phase.TAKING and not now.wanted and now.acting


def _held_undisturbed(now: Situation) -> bool:
    undisturbed = now.acting and not (now.ending or now.outranked)
    return now.phase is Phase.HELD and now.permitted and undisturbed


def _wanted_back(now: Situation) -> bool:
    return (
        now.phase is Phase.RELEASING
        and now.wanted
        and now.permitted
        and now.acting
        and now.planning
        and not (now.ending or now.outdated)
    )


def _yielding(now: Situation) -> bool:
    return now.outranked and now.acting and not now.ending


class DecisionTestCase(SynchronousTestCase):
    """Assertions for invariants."""

    def only(self, condition: Callable[[Situation], bool], *allowed: Step) -> None:
        """Assert that only the allowed steps are taken wherever `condition` holds."""
        broken = [(now, step) for now, step in situations(condition) if step not in allowed]
        assert_that(broken[:3], empty())

    def never(self, condition: Callable[[Situation], bool], *forbidden: Step) -> None:
        """Assert that none of these steps is taken wherever `condition` holds."""
        self.only(condition, *(step for step in Step if step not in forbidden))


class QuorumTests(DecisionTestCase):
    """R1: no quorum, no change."""

    def test_nothing_is_claimed_without_quorum(self) -> None:
        self.only(lambda now: not now.acting and now.phase is None, Step.REST)

    def test_no_new_hook_runs_without_quorum(self) -> None:
        self.never(lambda now: _without_quorum(now) and not now.failed, *HOOK_STEPS)

    def test_failed_hooks_are_retried_without_quorum(self) -> None:
        self.only(
            lambda now: _failed_without_quorum(now) and now.phase is Phase.RELEASING, Step.RELEASE
        )
        self.only(
            lambda now: _failed_without_quorum(now) and now.phase is Phase.TAKING and now.started,
            Step.TAKE,
        )

    def test_held_resource_is_kept_without_quorum(self) -> None:
        self.only(lambda now: _without_quorum(now) and now.phase is Phase.HELD, Step.REST)

    def test_unsure_claim_is_left_alone_without_quorum(self) -> None:
        self.only(lambda now: _without_quorum(now) and now.phase is Phase.UNSURE, Step.REST)


class BreakBeforeMakeTests(DecisionTestCase):
    """R2: a node acquires nothing that a peer claims."""

    def test_contested_data_point_is_not_acquired_without_a_claim(self) -> None:
        self.never(lambda now: now.phase is None and now.contested, Step.TAKE)

    def test_alive_does_not_start_while_a_peer_may_have_the_resource(self) -> None:
        self.never(
            lambda now: now.blocked and not (now.phase is Phase.TAKING and now.begun), Step.TAKE
        )

    def test_unassigned_data_point_is_never_claimed_or_acquired(self) -> None:
        self.never(
            lambda now: not now.wanted and now.acting and not now.ending,
            Step.TAKE,
            Step.CLAIM,
            Step.ASK,
        )

    def test_assigned_owner_proceeds_if_no_rival_blocks_it(self) -> None:
        self.only(
            lambda now: (
                now.phase is Phase.TAKING
                and now.wanted
                and now.acting
                and now.planning
                and not now.ending
                and not now.blocked
                and not now.outranked
                and now.permitted
            ),
            Step.TAKE,
        )

    def test_unassigned_acquirer_withdraws_or_releases(self) -> None:
        self.only(lambda now: _taking_unwanted(now) and not now.started, Step.WITHDRAW)
        self.only(lambda now: _taking_unwanted(now) and now.started, Step.RELEASE)

    def test_resource_is_released_only_when_the_next_owner_is_ready(self) -> None:
        self.only(lambda now: _held_undisturbed(now) and not now.heir_ready, Step.REST)
        self.only(
            lambda now: _held_undisturbed(now) and now.heir_ready and now.planning, Step.RELEASE
        )

    def test_release_is_reversed_if_reassigned_and_uncontested(self) -> None:
        self.only(lambda now: _wanted_back(now) and not now.contested, Step.TAKE)
        self.only(lambda now: _wanted_back(now) and now.contested, Step.RELEASE)


class ClaimAccuracyTests(DecisionTestCase):
    """R3: claims reflect what may be active."""

    def test_claim_is_withdrawn_only_before_alive_starts(self) -> None:
        withdrawn = [now for now in ALL if decide(now) is Step.WITHDRAW]
        assert_that(len(withdrawn), greater_than(0))
        assert_that(
            {(now.phase, now.started) for now in withdrawn}, equal_to({(Phase.TAKING, False)})
        )

    def test_possibly_active_resource_is_never_withdrawn(self) -> None:
        self.never(
            lambda now: now.phase in (Phase.HELD, Phase.RELEASING, Phase.UNSURE) or now.started,
            Step.WITHDRAW,
        )

    def test_stopping_node_drops_all_claims_and_makes_none(self) -> None:
        self.only(lambda now: now.ending and now.phase is None, Step.REST)
        self.only(lambda now: now.ending and _idle_claim(now), Step.WITHDRAW)
        self.only(
            lambda now: now.ending and now.phase is not None and not _idle_claim(now), Step.RELEASE
        )


class RecoveryTests(DecisionTestCase):
    """R4: resources of a previous run are cleaned up."""

    def test_unsure_claim_yields_to_a_holder(self) -> None:
        self.only(
            lambda now: now.phase is Phase.UNSURE and now.served_elsewhere and now.acting,
            Step.RELEASE,
        )

    def test_unsure_assigned_resource_is_acquired_again(self) -> None:
        """A reboot may have removed it."""
        self.only(
            lambda now: (
                now.phase is Phase.UNSURE
                and now.wanted
                and now.permitted
                and now.acting
                and now.planning
                and not now.contested
                and not now.ending
                and not now.outdated
            ),
            Step.TAKE,
        )

    def test_unsure_resource_is_released_to_a_ready_next_owner(self) -> None:
        self.only(
            lambda now: (
                now.phase is Phase.UNSURE and now.heir_ready and now.acting and not now.ending
            ),
            Step.RELEASE,
        )

    def test_outdated_resource_is_released_even_if_assigned(self) -> None:
        self.only(lambda now: now.outdated and now.acting, Step.RELEASE)


class ConfigurationTests(DecisionTestCase):
    """R7: different configurations do not fight."""

    def test_outranked_configuration_acquires_nothing_new(self) -> None:
        unowned = None, Phase.UNSURE
        self.never(lambda now: not now.planning and now.phase in unowned, Step.TAKE, Step.CLAIM)

    def test_outranked_node_yields_to_a_planning_peer(self) -> None:
        self.only(lambda now: _yielding(now) and now.phase is Phase.HELD, Step.RELEASE)
        self.only(
            lambda now: _yielding(now) and now.phase is Phase.TAKING and not now.started,
            Step.WITHDRAW,
        )

    def test_outranked_configuration_keeps_uncontested_resources(self) -> None:
        self.only(
            lambda now: (
                now.phase is Phase.HELD
                and now.permitted
                and not now.planning
                and not now.outranked
                and not now.ending
            ),
            Step.REST,
        )

    def test_planning_node_claims_what_outranked_peers_hold(self) -> None:
        self.only(
            lambda now: (
                now.phase is None
                and now.wanted
                and now.acting
                and now.planning
                and now.contested
                and now.outranking
                and not now.ending
            ),
            Step.CLAIM,
        )


class ExclusiveTests(DecisionTestCase):
    """E5: an exclusive system serves nothing without a lease."""

    def test_alive_never_starts_without_a_lease(self) -> None:
        self.never(lambda now: not now.permitted, Step.TAKE)

    def test_lapsed_lease_always_causes_a_release(self) -> None:
        self.only(
            lambda now: not now.permitted and now.phase is not None and not _idle_claim(now),
            Step.RELEASE,
        )

    def test_resource_of_a_previous_run_is_released_without_quorum(self) -> None:
        """The leases of that run do not count for this one."""
        self.only(
            lambda now: not now.permitted and now.phase is Phase.UNSURE and not now.acting,
            Step.RELEASE,
        )

    def test_lease_is_requested_only_if_nothing_else_blocks_acquisition(self) -> None:
        for now in POSSIBLE:
            would = decide(replace(now, permitted=True)) is Step.TAKE
            idle = now.phase is None or _idle_claim(now)
            if not now.permitted and idle:
                assert_that(decide(now) is Step.ASK, equal_to(would), str(now))
        self.never(lambda now: now.permitted, Step.ASK)


class ProgressTests(DecisionTestCase):
    """Liveness: every data point reaches its final state."""

    def test_assigned_uncontested_data_point_ends_up_held(self) -> None:
        starts = [
            now
            for now in POSSIBLE
            if now.wanted and now.acting and now.planning and not now.contested and not now.ending
        ]
        assert_that(len(starts), greater_than(0))
        for start in starts:
            assert_that(_rest(start).phase, equal_to(Phase.HELD), str(start))

    def test_data_point_with_a_ready_next_owner_ends_up_unclaimed(self) -> None:
        starts = [
            now
            for now in POSSIBLE
            if now.heir_ready and now.acting and now.planning and not now.ending
        ]
        assert_that(len(starts), greater_than(0))
        for start in starts:
            assert_that(_rest(start).phase, equal_to(None), str(start))

    def test_outranked_data_point_ends_up_unclaimed(self) -> None:
        starts = [
            now
            for now in POSSIBLE
            if now.outranked and now.served_elsewhere and now.acting and not now.ending
        ]
        assert_that(len(starts), greater_than(0))
        for start in starts:
            assert_that(_rest(start).phase, equal_to(None), str(start))

    def test_every_situation_converges(self) -> None:
        for start in POSSIBLE:
            _rest(start)


def _rest(now: Situation) -> Situation:
    """Return the final situation if every hook succeeds and nothing else changes."""
    for _ in range(6):
        step = decide(now)
        if step is Step.REST:
            return now
        now = _execute(step, now)
    raise AssertionError(f"never converges: {now}")


def _execute(step: Step, now: Situation) -> Situation:
    """Return the situation after a successful step."""
    if step is Step.CLAIM:
        return replace(now, phase=Phase.TAKING, started=False, begun=False)
    if step is Step.ASK:
        return replace(now, phase=Phase.TAKING, started=False, begun=False, permitted=True)
    if step is Step.TAKE:
        return replace(now, phase=Phase.HELD, started=True, begun=False, failed=False)
    return replace(now, phase=None, started=False, begun=False, failed=False, outdated=False)
