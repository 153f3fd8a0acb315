"""Tests for the verdict, in states that a running cluster passes only briefly."""

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.steps import at_once
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.cluster.wire.impairments import Impairments
from flip.cluster.wire.messages import Record, Status
from flip.config.build import Layout
from flip.monitoring.assessment.cluster_model import ServerView
from flip.monitoring.assessment.data_problems import _unserved
from flip.monitoring.assessment.transitions import Transitions
from flip.monitoring.assessment.verdict import verdict
from flip.simulation.host import validated
from tests.simulated.scenarios.case import larger

HOLDS = {"ip": {"d0": Phase.HELD}}
OWNER, DOWN = ServerView(claims=HOLDS), ServerView("is down")
WITNESS = {"ping": ["10.0.0.254"]}


def judge(*views, transitions=Transitions(), system=None, **settings):  # noqa: B008
    """Return the data status and the risk codes of a cluster with one data point on n0."""
    description = larger(len(views), 1, **settings)
    described = description["cluster"]["system"]["ip"]
    described |= system or {}
    if "provider" in described:
        del described["alive"], described["down"]
    config = validated(description)
    hosts = {f"n{number}": view for number, view in enumerate(views)}
    found = at_once(
        verdict(config, Layout(config.servers, config.systems), hosts, {"ip": transitions})
    )
    return found.data["ip"], [alarm.code for alarm in found.risks]


def partitioned_from(*peers, **fields):
    return ServerView(impairments=Impairments(indirect=frozenset(peers)), **fields)


def excluded(id, cause):
    state = bytes([cause.advertised, cause])
    return Record(id, 1, 1, Status.ACTIVE, 1, 1, b"", ineligible=("ip",), standings=state)


class VerdictTests(SynchronousTestCase):
    def test_absent_arbiter_is_no_standby(self):
        description = larger(3, 1)
        description["servers"]["n2"]["systems"] = []
        written = validated(description)
        del description["servers"]["n2"]
        hosts = {"n0": OWNER, "n1": DOWN, "n2": ServerView("is absent")}
        found = at_once(
            verdict(validated(description), Layout(written.servers, written.systems), hosts, {})
        )
        assert_that(found.risks[0].message.rpartition(": ")[2], equal_to("n1 is down"))

    def test_unhealthy_node_is_no_standby(self):
        state = bytes([EligibilityState.UNFIT])
        record = Record("n1", 1, 1, Status.ACTIVE, 1, 1, b"", ineligible=("ip",), standings=state)
        risks = judge(OWNER, ServerView(record=record), witness=WITNESS)[1]
        assert_that(risks, equal_to(["no-standby"]))

    def test_node_excluded_by_a_host_setting_is_no_standby(self):
        standby = ServerView(record=excluded("n1", ExclusionCause.SETTING))
        assert_that(judge(OWNER, standby, witness=WITNESS)[1], equal_to(["no-standby"]))

    def test_vip_on_an_excluded_owner_is_unserved_unless_it_still_answers(self):
        """A VIP whose interface is no longer detected stays there, and answers."""
        system = {"provider": "address", "data": ["10.0.0.9"], "config": {"interface": "eth0"}}
        for name, dead in (("UNDETECTED", []), ("LINK", ["10.0.0.9"]), ("SETTING", ["10.0.0.9"])):
            claims = {"ip": {"10.0.0.9": Phase.HELD}}
            owner = ServerView(record=excluded("n0", ExclusionCause[name]), claims=claims)
            assert_that(judge(owner, system=system)[0]["unserved"], equal_to(dead), name)
        data = judge(owner, system=system)[0] | {"unserved": ["10.0.0.8", "10.0.0.9"]}
        alarm = _unserved("ip", data, {"systems": {}}, alarms=())
        expected = "ip: no node serves 10.0.0.8; n0 holds 10.0.0.9, but a missing route or"
        assert_that(alarm.message[: len(expected)], equal_to(expected))

    def test_node_confirmed_down_casts_no_vote(self):
        """The survivor would have quorum, but could not vote the owner down."""
        risks = judge(OWNER, ServerView(), DOWN._replace(confirmed=True))[1]
        assert_that(risks, equal_to(["quorum-at-risk"]))

    def test_next_owner_without_quorum_puts_quorum_at_risk(self):
        """The others could vote the owner down, but its successor reaches only the owner."""
        views = OWNER, partitioned_from("n2", "n3", "n4"), ServerView(), ServerView(), ServerView()
        assert_that(judge(*views, system={"type": "failover"})[1], equal_to(["quorum-at-risk"]))

    def test_voter_that_the_next_owner_cannot_reach_does_not_count(self):
        """Without n0, the next owner n1 needs the grant of n2, the only other voter."""
        system = {"type": "failover", "exclusive": True, "voters": ["n0", "n1", "n2"]}
        others = [ServerView()] * 3
        assert_that(judge(OWNER, ServerView(), *others, system=system)[1], empty())
        risks = judge(OWNER, partitioned_from("n2"), *others, system=system)[1]
        assert_that(risks, equal_to(["voters-at-risk"]))

    def test_halves_that_could_vote_each_other_down_put_quorum_at_risk(self):
        """With a low quorum, the loss of the only bridge leaves two owners."""
        views = (
            OWNER,
            partitioned_from("n3", "n4"),
            partitioned_from("n3", "n4"),
            ServerView(),
            ServerView(),
        )
        assert_that(judge(*views, quorum=2)[1], equal_to(["quorum-at-risk"]))

    def test_replicas_need_quorum_only_if_they_release_on_isolation(self):
        for on_isolation, risks in (("hold", []), ("release", ["quorum-at-risk"])):
            system = {"type": "replicate", "on_isolation": on_isolation}
            assert_that(judge(OWNER, OWNER, quorum=2, system=system)[1], equal_to(risks))

    def test_data_point_of_an_unresponsive_owner_is_unserved(self):
        silent = OWNER._replace(absence="is unreachable", responds=False)
        assert_that(judge(silent, ServerView(), ServerView())[0]["unserved"], equal_to(["d0"]))

    def test_handover_that_cannot_complete_counts_as_unserved(self):
        moving, idle = Transitions({"d0": None}), ServerView()
        assert_that(judge(DOWN, idle, idle, transitions=moving)[0]["unserved"], empty())
        assert_that(judge(DOWN, DOWN, idle, transitions=moving)[0]["unserved"], equal_to(["d0"]))

    def test_data_point_that_its_owner_is_restoring_is_unserved(self):
        data = judge(*[ServerView()] * 3, transitions=Transitions({"d0": "n0"}))[0]
        assert_that(data["unserved"], equal_to(["d0"]))

    def test_surplus_replica_after_a_type_change_is_not_split_brain(self):
        views = OWNER, ServerView(claims={"ip": {"d0": Phase.RELEASING}}), ServerView()
        assert_that(judge(*views)[0]["twice"], equal_to(["d0"]))
        assert_that(judge(*views, transitions=Transitions(narrowed=True))[0]["twice"], empty())

    def test_claim_that_overtook_the_release_is_not_split_brain(self):
        views, overtaken = (OWNER, OWNER, ServerView()), Transitions(overtaken=frozenset({"d0"}))
        assert_that(judge(*views)[0]["twice"], equal_to(["d0"]))
        assert_that(judge(*views, transitions=overtaken)[0]["twice"], empty())
