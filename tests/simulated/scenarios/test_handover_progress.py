"""`flip drain --wait` and `flip move` judge the same handover alike."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from flip.cluster.wire.impairments import Defects
from flip.monitoring.progress.handover_progress import HandoverStage, judge_handover
from flip.monitoring.reports import impairments
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.command_line_case import CommandLineCase

POINT = ("ip", "d0")


class Blocked(NamedTuple):
    """A handover of d0 from n0 to n1, and the states that the commands report after 3 seconds.

    :ivar defect: what n1 reports about d0.
    :ivar slow: the node whose hooks take long.
    """

    stage: HandoverStage
    steps: int
    drain: str = "moving"
    move: str = "moving"
    fault: str = ""
    defect: str = ""
    slow: str = ""


CASES = (
    Blocked(HandoverStage.RELEASE_FAILING, 3, "blocked", "failed", fault="fail-hook n0/down"),
    Blocked(HandoverStage.RELEASING, 3, slow="n0"),
    Blocked(HandoverStage.CONFLICT, 2, defect="blocked", slow="n1"),
    Blocked(HandoverStage.START_FAILING, 2, fault="fail-hook n1/alive"),
    Blocked(HandoverStage.START_FAILING, 2, defect="missing"),
    Blocked(HandoverStage.UNANSWERED, 2, defect="unanswered"),
    Blocked(HandoverStage.UNROUTED, 2, defect="routing"),
    Blocked(HandoverStage.UNFINISHED, 2, defect="unfinished"),
    Blocked(HandoverStage.ACQUIRING, 2, slow="n1"),
    Blocked(HandoverStage.CONFIRMING, 1, defect="unconfirmed"),
    Blocked(HandoverStage.SERVED, 0, "served", "served"),
)


class HandoverProgressTests(CommandLineCase):
    def hand_over(self, case):
        """Begin a handover that is both a move and a drain; return the move's revision."""
        self.start(data=1, type="failover", alive_attempts=100, hook_timeout=60_000)
        if case.fault:
            self.fault(case.fault, 0)
        if case.slow:
            self.world[case.slow].hooks.duration = Uniform(30, 30)
        patches = []
        if case.defect:
            defects = defaultdict(Defects, n1=Defects(**{case.defect: frozenset({POINT})}))
            patches.append(self.patch(impairments, "_defects", lambda on: defects[on.config.id]))
        self.request("n0", "move", name="ip", target="n1")
        self.request("n0", "drain")
        self.world.run(3)
        for patch in patches:
            patch.restore()
        return self.world["n0"].node.parts.config.revision

    def states(self, revision, waited):
        """Return the state and the steps that remain, of the drain and of the move."""
        move = {"system": "ip", "data": ["d0"], "target": "n1", "revision": revision}
        answers = (
            self.request("n0", "drain-progress", waited=waited),
            self.request("n0", "move-progress", waited=waited, **move),
        )
        return [(answer["state"], answer["steps"]) for answer in answers]

    def test_both_commands_report_every_stage(self):
        self.assertEqual({case.stage for case in CASES}, set(HandoverStage))
        for case in CASES:
            revision = self.hand_over(case)
            judged = judge_handover(self.world["n0"].node.parts, [POINT], ["n0"], ["n1"], 0)
            self.assertEqual(judged.stage, case.stage, case)
            expected = [(case.drain, case.steps), (case.move, case.steps)]
            self.assertEqual(self.states(revision, waited=3), expected, case)

    def test_only_a_move_fails_for_a_lasting_address_conflict(self):
        """A drain may still succeed on a different node."""
        revision = self.hand_over(Blocked(HandoverStage.CONFLICT, 2, defect="blocked", slow="n1"))
        self.assertEqual(self.states(revision, waited=6), [("moving", 2), ("failed", 2)])

    def test_neither_trusts_an_owner_that_has_not_responded_since_the_command(self):
        revision = self.hand_over(Blocked(HandoverStage.SERVED, 0))
        self.fault("cut n1", 0.01)
        self.assertEqual([state for state, _ in self.states(revision, waited=0)], ["moving"] * 2)

    def test_removed_data_point_only_has_to_be_released(self):
        self.hand_over(Blocked(HandoverStage.SERVED, 0))
        removed = [("ip", "gone"), ("gone", "d0")]
        judged = judge_handover(self.world["n0"].node.parts, removed, ["n0"], ["n1"], 0)
        self.assertEqual(judged.stage, HandoverStage.SERVED)
