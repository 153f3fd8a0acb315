"""A witness breaks only an exact tie, and only against a peer that is really silent."""

import copy
from itertools import product
from random import Random

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entry,
    has_key,
    is_not,
    less_than,
)
from twisted.internet.protocol import Factory, Protocol

from flip.cluster.membership.inquiry import Reaction
from flip.cluster.membership.refusals import TEXTS
from flip.config.quorum import WITNESS
from flip.errors import UnknownProtocolVersion
from flip.monitoring.reports.status import health
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.case import DETECTION, confirm, holdings, larger
from tests.simulated.steps import await_served
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import ReconfigurationCase

MARKS = [first_tier]  # safety

GATEWAY = {"witness": {"ping": ["10.0.9.9"]}}
PAIR = larger(2, 2, **GATEWAY)
ALL = {"d0", "d1"}
LONG = 8.0  # seconds; a node that starts alone serves well within this


def without_n1():
    file = copy.deepcopy(PAIR)
    file["servers"]["gone"] = file["servers"].pop("n1") | {"ip": "10.0.0.9"}
    return file


def with_n1_elsewhere():
    file = copy.deepcopy(PAIR)
    file["servers"]["n1"]["ip"] = "10.0.0.9"
    return file


def acquired(machine):
    return [datum for _, hook, datum in machine.hooks.runs if hook != "down"]


class RefusalCase(ReconfigurationCase):
    def serving(self, file=PAIR):
        """Start n0 alone with `file`, and wait until it serves everything."""
        self.world = world = self.unchecked(PAIR)
        world.agree(PAIR)
        world.agree(file, "n0")
        world.start("n0")
        await_served(world, "n0", ALL, LONG)
        return world

    def refused_by(self, file):
        world = self.serving(file)
        self.stays_passive()
        return world

    def stays_passive(self, reaction=None, named=""):
        """Start n1, and assert that it acquires nothing, casts no vote and reports only the
        refusal.
        """
        world = self.world
        world.start("n1")
        world.run(LONG)
        assert_that(acquired(world["n1"]), empty())
        assert_that(holdings(world), equal_to({"n0": ALL, "n1": set()}))
        assert_that(self.node("n1").parts.membership.roster["n0"].votes, empty())
        first, *_ = found = health(self.node("n1").parts).problems
        if reaction is not None:
            message, _ = TEXTS[reaction]
            assert_that(first.message, contains_string(message.format(peer="n0", me="n1")))
        assert_that(str(first), contains_string(named))
        assert_that([one.code for one in found], equal_to(["node-rejected"]))


class CauseTests(RefusalCase):
    """A starting node does not outvote a peer that refuses it, for whatever reason."""

    def test_node_with_an_unknown_id_stays_passive(self):
        self.serving(without_n1())
        self.stays_passive(Reaction.REJECTS)

    def test_node_with_a_wrong_key_stays_passive(self):
        self.serving(PAIR | {"key": "another"})
        self.stays_passive(Reaction.REJECTS)

    def test_node_that_lacks_the_peers_encryption_key_stays_passive(self):
        self.serving(PAIR | {"key": ["another", "secret"]})
        self.stays_passive(Reaction.ANSWERS)

    def test_node_with_a_changed_address_stays_passive(self):
        self.serving(with_n1_elsewhere())
        self.stays_passive(Reaction.ANSWERS, "servers.n1")

    def test_node_with_an_unknown_protocol_version_stays_passive(self):
        def unseal(packet, channel):
            raise UnknownProtocolVersion("(version 1)")

        self.serving()
        self.node("n0").parts.membership._seal.unseal = unseal
        self.stays_passive(Reaction.REJECTS, "protocol version")

    def test_different_node_at_the_peers_address_blocks_until_removed(self):
        self.world = world = self.unchecked(PAIR)
        stale = copy.deepcopy(PAIR)
        stale["servers"]["former"] = stale["servers"].pop("n0")
        world.agree(PAIR)
        world.agree(stale, "n1")
        world.start("n0")
        await_served(world, "n0", ALL, LONG)
        world.start("n1")
        world.run(LONG)
        assert_that(acquired(world["n1"]), empty())
        assert_that(self.alarms("n1"), has_entry("node-rejected", contains_string("of former")))
        membership = self.node("n1").parts.membership
        membership.admit(["n0"])
        membership.refusals.removed = {"n0"}  # as a revision that has removed n0 does
        await_served(world, "n1", ALL, LONG)

    def test_two_starting_nodes_do_not_outvote_two_that_serve(self):
        file = larger(4, 2, **GATEWAY)
        world = self.unchecked(file)
        world.agree(file)
        world.agree(file | {"key": "another"}, "n2", "n3")
        world.start("n0", "n1")
        world.run(LONG)
        world.start("n2", "n3")
        world.run(LONG)
        assert_that(
            holdings(world), equal_to({"n0": {"d0"}, "n1": {"d1"}, "n2": set(), "n3": set()})
        )


class SilenceTests(RefusalCase):
    """A refusal ends when the peer's daemon stops responding."""

    def fails_over_after(self, fault):
        world = self.refused_by(without_n1())
        fault(world["n0"])
        await_served(world, "n1", ALL, 2 * DETECTION + 0.5)
        assert_that(self.alarms("n1"), is_not(has_key("node-rejected")))

    def test_refused_node_takes_over_when_the_peer_is_killed(self):
        self.fails_over_after(lambda machine: machine.kill())

    def test_refused_node_takes_over_when_the_peer_stalls(self):
        self.fails_over_after(lambda machine: machine.freeze())

    def test_votes_of_the_refusing_peer_do_not_delay_the_takeover(self):
        """The peer's votes do not make the refused node slow, or a flapping node."""
        world = self.refused_by(with_n1_elsewhere())
        world.run(20)
        world["n0"].kill()
        await_served(world, "n1", ALL, 2 * DETECTION + 0.5)

    def test_refused_node_takes_over_when_the_peer_loses_power(self):
        def power_off(machine):
            machine.reboot()
            self.world.cut(["n0"], ["n1"])

        self.fails_over_after(power_off)

    def test_peer_that_is_already_stalled_does_not_count_as_refusing(self):
        """Neither a connection that the kernel accepts nor its timeout is a refusal."""
        world = self.serving(without_n1())
        world["n0"].freeze()
        world.start("n1")
        await_served(world, "n1", ALL, LONG)
        world.run(15)
        assert_that(self.alarms("n1"), is_not(has_key("node-rejected")))

    def test_other_program_on_the_peers_port_does_not_block_failover(self):
        """Examples are a proxy without a backend and an unrelated server."""

        class Closes(Protocol):
            def connectionMade(self):
                self.transport.loseConnection()

        class ReadsAndCloses(Protocol):
            def dataReceived(self, data):
                self.transport.abortConnection()

        class Echoes(Protocol):
            def dataReceived(self, data):
                self.transport.write(data)

        class ComplainsLate(Protocol):
            def dataReceived(self, data):
                if len(data) == 1:
                    self.transport.write(b"?")
                    self.transport.loseConnection()

        for program in (Closes, ReadsAndCloses, Echoes, ComplainsLate):
            world = self.unchecked(PAIR)
            reactor = world["n0"].processes.spawn("program")
            reactor.listenTCP(2200, Factory.forProtocol(program), interface=world["n0"].address)
            world.start("n1")
            await_served(world, "n1", ALL, LONG)

    def test_inquiries_are_rare_and_end_once_the_node_is_ready(self):
        world = self.refused_by(without_n1())
        inquiries, ask = [], self.node("n1").parts.membership.refusals._ask
        self.node("n1").parts.membership.refusals._ask = lambda peer: inquiries.append(ask(peer))
        world.run(6)
        assert_that(len(inquiries), less_than(6))
        world["n0"].kill()
        await_served(world, "n1", ALL, LONG)
        inquiries.clear()
        world.run(3)
        assert_that(inquiries, empty())


class LimitTests(RefusalCase):
    """The peers that the rule does not protect, and the nodes that it does not restrain."""

    def test_serving_node_stays_ready_when_a_refusing_peer_starts(self):
        """This also holds across a graceful restart."""
        world = self.refused_by(PAIR | {"key": "another"})
        assert_that(self.node("n0").parts.membership.ready, equal_to(True))
        before = self.node("n0")
        schedule_faults(world, [read(f"upgrade n0@{world.now + 0.01:.3f}")])
        world.run(LONG)
        assert_that(self.node("n0"), is_not(before))
        assert_that(self.node("n0").parts.membership.ready, equal_to(True))
        assert_that(holdings(world), equal_to({"n0": ALL, "n1": set()}))

    def test_node_joins_without_a_restart_once_its_peer_accepts_it(self):
        world = self.refused_by(PAIR | {"key": "another"})
        self.restart("n0", PAIR, lose_state=True)
        self.await_holdings(world, {"n0": {"d0"}, "n1": {"d1"}})
        assert_that(self.alarms("n1"), is_not(has_key("node-rejected")))

    def test_confirm_down_overrides_a_refusal(self):
        world = self.refused_by(without_n1())
        confirm(world, "n1", "n0")
        await_served(world, "n1", ALL, LONG)
        world.run(1)
        assert_that(self.alarms("n1"), is_not(has_key("node-rejected")))

    def revoke(self):
        self.begin(self.unchecked(PAIR), PAIR)
        self.result(
            self.node().parts.config_commands.apply({"file": PAIR | {"key": "the second key"}})
        )
        self.drop_key()
        self.world.run(1)

    def test_peer_with_a_revoked_key_is_outvoted(self):
        self.revoke()
        self.world["n0"].reboot()
        self.restart("n1", PAIR, lose_state=True)
        self.world.start("n0")
        await_served(self.world, "n0", ALL, LONG)

    def test_peer_that_has_revoked_the_same_key_is_not_outvoted(self):
        """Its notice about that key does not mean that it uses the key."""
        self.revoke()
        self.world["n1"].reboot()
        self.world["n1"].hooks.runs.clear()
        await_served(self.world, "n0", ALL, LONG)
        self.world["n1"].file = PAIR | {"key": self.committed()["key"]}
        self.node("n0").parts.membership._seal.switch([bytes(32)], ["n0", "n1"])
        self.stays_passive(Reaction.REJECTS)

    def test_peer_whose_removal_is_committed_is_outvoted(self):
        """Such a peer is still a member until a later revision."""
        self.begin(self.unchecked(PAIR), PAIR)
        world, alone = self.world, copy.deepcopy(PAIR)
        del alone["servers"]["n1"]
        self.node().parts.config_commands.apply({"file": alone})
        world.run_until(lambda: self.node().committed and self.node().committed.leaving, LONG)
        world["n1"].reboot()
        world.run(1)
        world["n0"].reboot()
        self.restart("n1", PAIR | {"key": "another"}, lose_state=True)
        world.start("n0")
        await_served(world, "n0", ALL, LONG)
        assert_that(self.node().config.servers, has_key("n1"))


class TieBreakTests(RefusalCase):
    """Two starting nodes accept each other over TCP, but get no answers over UDP."""

    BOTH = (("n0", "n1"), ("n1", "n0"))

    def blocked(self, udp=BOTH, file=PAIR):
        self.world = world = self.unchecked(file)
        world.agree(file)
        for source, target in udp:
            world.network.hold_up(world.addresses(source), world.addresses(target))
        return world

    def block_connections(self, id):
        """Drop the connections that are opened to a node, but not those that it opens."""
        network, address = self.world.network, self.world[id].address
        listener = network.listener
        network.listener = lambda to: None if to[0] == address else listener(to)

    def expect_sole_owner(self, id=None):
        """Assert that one node serves everything, and that the other never acquired anything."""
        world = self.world
        world.run_until(lambda: ALL in holdings(world).values(), 2 * LONG)
        world.run(2 * DETECTION)
        (owner,) = (one for one in world.machines if acquired(world[one]))
        assert_that((owner, holdings(world)[owner]), equal_to((id or owner, ALL)))

    def test_lower_id_serves_alone_until_udp_works(self):
        """The other node's alarm names the cause."""
        world = self.blocked()
        world.start()
        self.expect_sole_owner("n0")
        assert_that(self.alarms("n1"), has_entry("node-rejected", contains_string("UDP")))
        world.network.let_through()
        self.await_holdings(world, {"n0": {"d0"}, "n1": {"d1"}})

    def test_one_node_serves_in_any_start_order_and_block_direction(self):
        for seed in range(10):
            rng = Random(seed)
            world = self.blocked(rng.sample(self.BOTH, rng.choice([1, 2])))
            first, second = rng.sample(["n0", "n1"], 2)
            world.start(first)
            world.run(rng.uniform(0, 4))
            world.start(second)
            self.expect_sole_owner()

    def test_lower_id_does_not_win_against_a_ready_peer(self):
        world = self.blocked()
        world.start("n1")
        await_served(world, "n1", ALL, LONG)
        world.start("n0")
        self.expect_sole_owner("n1")

    def test_node_that_cannot_connect_to_its_peer_does_not_yield(self):
        """A starting node that finds its peer silent is going to serve."""
        for unreachable, owner in self.BOTH:
            world = self.blocked()
            self.block_connections(unreachable)
            world.start()
            self.expect_sole_owner(owner)

    def test_lower_id_yields_if_it_reaches_no_witness(self):
        for (first, second), delay in product(self.BOTH, (0.1, 0.6)):
            world = self.blocked()
            world.network.cut(world.addresses("n0"), GATEWAY["witness"]["ping"])
            world.start(first)
            world.run(delay)
            world.start(second)
            self.expect_sole_owner("n1")

    def test_only_one_node_serves_when_the_witness_returns(self):
        """Both may yield for a moment when the lower ID reaches its witness again."""
        for step in range(10):
            world = self.blocked()
            world.network.cut(world.addresses("n0"), GATEWAY["witness"]["ping"])
            world.start()
            world.run(0.4 * step)
            world.network.heal()
            self.expect_sole_owner()

    def test_waiting_node_takes_over_after_a_crash_but_not_a_restart(self):
        world = self.blocked()
        world.start()
        self.expect_sole_owner("n0")
        for seconds in (2, 6):
            schedule_faults(world, [read(f"upgrade n0@{world.now:.3f}-{world.now + seconds:.3f}")])
            world.run(seconds + LONG)
            self.expect_sole_owner("n0")
        world["n0"].kill()
        await_served(world, "n1", ALL, LONG)

    def test_peer_counts_as_yielding_only_if_it_says_so(self):
        world = self.blocked()
        world.start()
        self.node("n1").parts.membership.sync.yields = lambda peer: False
        world.run(LONG)
        assert_that(acquired(world["n0"]), empty())

    def test_halves_of_four_nodes_do_not_break_the_tie(self):
        """One node cannot yield for its half, which may not reach the same opponents."""
        udp = [("n0", "n2"), ("n0", "n3"), ("n1", "n2"), ("n1", "n3")]
        world = self.blocked(udp, larger(4, 2, **GATEWAY))
        world.start()
        world.run(LONG)
        assert_that([one for one in world.machines if acquired(world[one])], empty())


class ThirdNodeTests(ReconfigurationCase):
    def test_witness_gives_no_quorum_or_vote_once_a_third_node_joins(self):
        three = larger(3, 3, **GATEWAY)
        world = self.running(larger(2, 3, **GATEWAY), founded=False)
        self.apply(three)
        world.install("n2", world.configure(three))
        world.agree(three, "n2")
        world["n2"].retired = False
        world.start("n2")
        world.run_until(lambda: all(len(one) == 1 for one in holdings(world).values()), 20)
        world.run(2)
        before = holdings(world)["n2"]
        world.cut(["n2"], ["n0", "n1"])
        world.run(LONG)
        assert_that(holdings(world)["n2"], equal_to(before))
        assert_that(self.node("n2").parts.membership.has_quorum, equal_to(False))
        votes = self.node("n0").parts.membership.roster["n2"].votes
        assert_that((votes, WITNESS in votes), equal_to(({"n0", "n1"}, False)))
        world.network.cut(world.addresses("n0"), GATEWAY["witness"]["ping"])
        world.run(4)
        assert_that(self.alarms("n0")["witness-unreachable"], contains_string("needs none"))
