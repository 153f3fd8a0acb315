"""The quorum rule, for every size, `quorum` setting and partition of a small cluster."""

from itertools import product
from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import State
from flip.cluster.membership.quorum import QuorumTracker, can_vote_down, has_quorum
from flip.cluster.membership.roster import Roster
from flip.config.quorum import OPERATOR, WITNESS

CLUSTERS = [(servers, quorum) for servers in range(1, 9) for quorum in range(1, servers + 1)]
BOTH = (False, True)


def ids(servers):
    return [f"n{n}" for n in range(servers)]


def config(servers, quorum):
    return SimpleNamespace(servers=ids(servers), quorum=quorum, witness=object())


def side_has_quorum(servers, quorum, side, confirmed, witnessed):
    """Return whether a tracker has quorum in a group of `side` running nodes."""
    members = ids(servers)
    roster = Roster("n0", members, quorum, {})
    tracker = QuorumTracker(roster, 1.0, lambda: 0.0, lambda since: witnessed)
    for id in members[1:side]:
        tracker.acked(id, 0.0)
    for id in members[side:]:
        tracker.missed(id, 0.0)
    for id in members[side : side + confirmed]:
        roster.accuse(id, 0, (OPERATOR,))
    tracker.judge()
    return tracker.has_quorum


def is_down(servers, quorum, voters):
    roster = Roster("n0", ids(servers), quorum, {})
    roster.accuse(ids(servers)[-1], 0, voters)
    return roster.state(ids(servers)[-1]) is State.DOWN


class QuorumRuleTests(SynchronousTestCase):
    def test_disjoint_groups_both_have_quorum_only_in_a_witnessed_tie(self):
        for (servers, quorum), witnessed in product(CLUSTERS, product(BOTH, BOTH)):
            for one in range(1, servers):
                for two in range(1, servers - one + 1):
                    both = side_has_quorum(
                        servers, quorum, one, 0, witnessed[0]
                    ) and side_has_quorum(servers, quorum, two, 0, witnessed[1])
                    tie = 2 * one == 2 * two == servers and all(witnessed) and quorum <= one + 1
                    assert_that(both, equal_to(tie), f"{one} and {two} of {servers}, {quorum}")

    def test_witness_decides_only_for_exactly_half_of_the_running_nodes(self):
        """`has_quorum` predicts the same result as the tracker."""
        for servers, quorum in CLUSTERS:
            for side, confirmed in product(range(1, servers + 1), range(3)):
                if side + confirmed > servers:
                    continue
                case = f"{side} and {confirmed} confirmed of {servers}, {quorum}"
                found = [side_has_quorum(servers, quorum, side, confirmed, one) for one in BOTH]
                if found[0] != found[1]:
                    assert_that((found[1], 2 * side), equal_to((True, servers - confirmed)), case)
                asked = config(servers, quorum), side + confirmed
                predicted = [has_quorum(*asked, witnessed=one, confirmed=confirmed) for one in BOTH]
                assert_that(predicted, equal_to(found), case)

    def test_witness_vote_counts_only_with_half_of_the_servers(self):
        for servers, quorum in CLUSTERS:
            for count in range(1, servers):
                case, voters = f"{count} of {servers}, {quorum}", ids(count)
                down = is_down(servers, quorum, [*voters, WITNESS])
                tie = 2 * count == servers and count + 1 == quorum
                assert_that(down, equal_to(count >= quorum or tie), case)
                if 2 * quorum > servers:
                    predicted = can_vote_down(config(servers, quorum), count, witnessed=True)
                    assert_that(predicted, equal_to(down), case)
