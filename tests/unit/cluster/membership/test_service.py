"""Tests for `service`: several nodes on one clock and an in-memory network."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable, Iterable
from typing import Any

import msgspec
from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    greater_than,
    has_item,
    has_length,
    is_,
    less_than,
    none,
)
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IDelayedCall

from flip.cluster.membership import dissemination as push
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.member import State
from flip.cluster.membership.own_record import LEAP
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase, claims_hash
from flip.cluster.wire.messages import Ack, Datagram, Ping, Status, Update, decode_datagram
from flip.cluster.wire.seal import Seal, Transport
from flip.config import Config
from flip.errors import CannotListen
from flip.simulation.network import Address, Network
from flip.simulation.streams import Connector
from tests.support.configuration import config, system
from tests.support.matchers import only_contains
from tests.unit.cluster.membership.samples import ClockTestCase, votes

KEY = b"k" * 32
INTERVAL, TIMEOUT = 1.0, 1.5
ONE = {"ip": {"a": Phase.HELD}}


class Host:
    """The reactor of one member: the test's clock, and its own address in the network."""

    dead = False

    def __init__(self, test: ServiceTestCase, address: str) -> None:
        self.address = address
        self.refused: set[str] = set()
        self.streams: dict[Any, None] = {}
        self._test = test

    def seconds(self) -> float:
        return self._test.clock.seconds()

    def callLater(self, delay: float, call: Callable[..., Any], *args: Any) -> IDelayedCall:
        return self._test.clock.callLater(delay, call, *args)

    def receive(self, arrival: Callable[[], object]) -> bool:
        self.deliver(arrival)
        return True

    def deliver(self, arrival: Callable[[], object]) -> None:
        arrival()

    def listenUDP(self, port: int, protocol: Any, interface: str, **options: Any) -> Any:
        self._check("UDP", interface, port)
        opened = self._test.network.open_udp(self, (interface, port), protocol)
        protocol.makeConnection(opened)
        return opened

    def listenTCP(self, port: int, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        self._check("TCP", interface, port)
        return self._test.network.open_tcp(self, (interface, port), factory)

    def connectTCP(self, host: str, port: int, factory: Any, timeout: float, **rest: Any) -> Any:
        return Connector(self._test.network, self, factory, (host, port), timeout)

    error = OSError("address in use")

    def _check(self, kind: str, interface: str, port: int) -> None:
        if kind in self.refused:
            raise CannotListenError(interface, port, self.error)


class ServiceTestCase(ClockTestCase):
    """Stops all nodes at the end of the test; they must leave no timers."""

    def setUp(self) -> None:
        super().setUp()
        self.rng = random.Random(1)
        self.network = Network(self.schedule, self.rng)
        self.members: dict[str, Membership] = {}
        self.running: list[Membership] = []
        self.addCleanup(self.stop_all)

    def schedule(self, delay: float, call: Callable[[], object]) -> IDelayedCall:
        return self.clock.callLater(delay, call)

    def make(self, config: Config, birth: int = 1000, host: Host | None = None) -> Membership:
        boot = self.rng.getrandbits(63)
        member = Membership(
            config,
            host or Host(self, config.me.ip),
            random.Random(self.rng.getrandbits(64)),
            Seal((KEY,), config.id, boot, config.servers),
            birth=birth,
            boot=boot,
            raised=lambda incarnation: None,
        )
        self.members[config.id] = member
        return member

    def start(
        self,
        id: str,
        birth: int = 1000,
        *,
        servers: Iterable[str] = "abc",
        data: Iterable[str] = ("a", "b"),
    ) -> Membership:
        """Start an active member that listens and probes."""
        member = self.make(config(system(data=data), id=id, servers=servers), birth)
        member.listen()
        member.startService()
        member.own.amend(status=Status.ACTIVE)
        self.running.append(member)
        return member

    def start_all(self, *ids: str, **settings: Any) -> list[Membership]:
        """Start members and let them converge."""
        members = [self.start(id, **settings) for id in ids]
        self.run_for(3)
        return members

    def stop(self, member: Membership) -> None:
        self.running.remove(member)
        self.successResultOf(member.stopService())

    def stop_all(self) -> None:
        for member in list(self.running):
            self.stop(member)
        self.clock.pump([30, 1])  # deliver the packets in flight, and their replies

    def isolate(self, *ids: str) -> None:
        """Drop all traffic to and from these members."""
        for id in ids:
            address = self.members[id].config.me.ip
            everywhere = {server.ip for server in self.members[id].config.servers.values()}
            self.network.cut([address], everywhere - {address})
            self.network.cut(everywhere - {address}, [address])


class StartupTests(ServiceTestCase):
    """Members find each other, converge and become ready."""

    def test_three_nodes_are_ready_and_agree_within_100_ms(self) -> None:
        members = [self.start(id) for id in "abc"]
        self.run_for(0.1)
        for member in members:
            assert_that((member.has_quorum, member.ready), equal_to((True, True)))
        digests = {member.roster.digest for member in members}
        assert_that(digests, has_length(1))

    def test_lone_node_has_no_quorum_and_casts_no_votes(self) -> None:
        member = self.start("a")
        self.run_for(20, 0.05)
        assert_that((member.has_quorum, member.roster.state("b")), equal_to((False, State.ALIVE)))

    def test_two_of_three_are_ready_once_the_third_times_out(self) -> None:
        members = [self.start(id) for id in "ab"]
        self.run_for(TIMEOUT)
        assert_that([member.ready for member in members], equal_to([False, False]))
        self.run_for(2 * TIMEOUT + INTERVAL)
        assert_that([member.ready for member in members], equal_to([True, True]))
        assert_that(members[0].roster.state("c"), is_(State.DOWN))

    def test_observers_are_notified_of_quorum_changes(self) -> None:
        member = self.start("a")
        seen: list[tuple[bool, bool]] = []
        member.on_quorum_change(lambda: seen.append((member.has_quorum, member.ready)))
        self.start("b")
        self.start("c")
        self.run_for(0.2)
        assert_that(seen[-1], equal_to((True, True)))
        self.isolate("a")
        self.run_for(6, 0.05)
        assert_that(seen[-1], equal_to((False, False)))

    def test_idle_cluster_sends_only_empty_pings_and_acks(self) -> None:
        self.start_all("a", "b", "c")
        receiver = Seal((KEY,), "c", 1, ("a", "b", "c"))
        messages: list[Datagram] = []
        send = self.network.send_datagram

        def listen(source: Address, packet: bytes, target: Address) -> None:
            if source[0] == "10.0.0.1":
                messages.append(decode_datagram(receiver.unseal(packet, Transport.UDP).payload))
            send(source, packet, target)

        self.run_for(60, 0.05)
        self.patch(self.network, "send_datagram", listen)
        self.run_for(10, 0.05)
        assert_that({type(message) for message in messages}, equal_to({Ping, Ack}))
        assert_that(len(messages), less_than(10 * 4 + 8))
        assert_that([message.updates for message in messages], only_contains(()))


class FailureTests(ServiceTestCase):
    """A member falls silent."""

    def test_all_peers_declare_a_stopped_member_down_in_time(self) -> None:
        """The limit is an interval and a timeout, plus a third of a timeout for the helper."""
        a, b, c = self.start_all("a", "b", "c")
        self.stop(c)
        self.seconds_until(
            lambda: not a.roster.present("c") and not b.roster.present("c"),
            INTERVAL + TIMEOUT + TIMEOUT / 3 + 0.1,
        )
        assert_that(a.has_quorum and b.has_quorum and a.ready, is_(True))

    def test_restarted_member_is_alive_for_all_peers_immediately(self) -> None:
        a, b, c = self.start_all("a", "b", "c")
        self.stop(c)
        self.run_for(4)
        self.start("c", birth=2000)
        self.run_for(0.05)
        for member in (a, b):
            assert_that(member.roster.state("c"), is_(State.ALIVE))

    def test_restart_with_the_clock_set_back_leaps_above_the_last_run(self) -> None:
        """Rule D8."""
        a, b, c = self.start_all("a", "b", "c")
        c.own.amend(status=Status.LEFT)
        c.push_to_all()
        self.run_for(0.1)
        self.stop(c)
        assert_that(a.roster.state("c"), is_(State.LEFT))
        again = self.start("c", birth=3)
        self.run_for(2)
        assert_that([m.roster.state("c") for m in (a, b, again)], equal_to([State.ALIVE] * 3))
        assert_that(again.own.record.incarnation, greater_than(LEAP))
        assert_that(again.ready, is_(True))

    def test_node_learns_once_after_a_partition_that_it_was_declared_down(self) -> None:
        a, b, c = self.start_all("a", "b", "c")
        found: list[int] = []
        c.on_voted_down(lambda: found.append(1))
        self.isolate("c")
        self.run_for(10, 0.05)
        assert_that(a.roster.state("c"), is_(State.DOWN))
        self.network.heal()
        self.run_for(5)
        assert_that(found, equal_to([1]))
        assert_that([m.roster.state("c") for m in (a, b)], equal_to([State.ALIVE] * 2))
        assert_that(c.health.score, equal_to(0))

    def test_long_stall_drops_quorum_until_peers_ack_again(self) -> None:
        a, _, _ = self.start_all("a", "b", "c")
        seen: list[bool] = []
        a.on_quorum_change(lambda: seen.append(a.has_quorum))
        self.clock.rightNow += 2 * TIMEOUT
        a.check_stall()
        assert_that((a.has_quorum, a.ready, seen), equal_to((False, False, [False])))
        assert_that(a.health.score, equal_to(1))
        self.run_for(0.1)
        assert_that((a.has_quorum, a.ready), equal_to((True, True)))

    def test_short_stall_only_worsens_local_health(self) -> None:
        a, _, _ = self.start_all("a", "b", "c")
        self.clock.rightNow += TIMEOUT / 2
        a.check_stall()
        assert_that((a.has_quorum, a.health.score), equal_to((True, 1)))


class PushTests(ServiceTestCase):
    """Changes are sent without waiting for the next interval."""

    def pushed_to(self, member: Membership) -> list[str]:
        """Return a list that collects the recipients of a member's gossip."""
        peers: list[str] = []
        gossip = member.protocol.gossip

        def spy(peer: str, *args: Any, **rest: Any) -> Any:
            peers.append(peer)
            return gossip(peer, *args, **rest)

        member.push._gossip = spy
        return peers

    def test_change_reaches_a_small_cluster_immediately(self) -> None:
        a, b, c = self.start_all("a", "b", "c")
        self.run_for(0.25)
        a.own.amend(claims=ONE)
        self.run_for(0.01, 0.001)
        for member in (b, c):
            assert_that(member.roster["a"].claims, equal_to(ONE))

    def test_large_cluster_pushes_to_affected_and_a_few_other_peers(self) -> None:
        servers = tuple("abcdefghijkl")
        assert_that(len(servers) - 1, greater_than(SMALL))
        a = self.start("a", servers=servers)
        peers = self.pushed_to(a)
        a.own.amend(claims=ONE, concerns=frozenset(("k",)))
        self.clock.advance(0)
        assert_that(peers, has_item("k"))
        assert_that(len(set(peers)), less_than(1 + 3 + 1))

    def test_vote_is_pushed_to_the_suspect_and_refuted_immediately(self) -> None:
        a, b, c = self.start_all("a", "b", "c")
        incarnation = c.own.record.incarnation
        a.roster.accuse("c", incarnation, ("a",))
        self.run_for(0.02, 0.001)
        assert_that(c.own.record.incarnation, equal_to(incarnation + 1))
        assert_that([m.roster.state("c") for m in (a, b)], equal_to([State.ALIVE] * 2))

    def test_only_the_first_and_the_deciding_vote_are_relayed_to_the_suspect(self) -> None:
        servers = tuple("abcdefghijkl")
        a = self.start("a", servers=servers)
        a.roster.witness("b", 5)
        self.patch(push, "FANOUT", 0)
        peers = self.pushed_to(a)
        pushed_to = []
        for voter in "cdefghij":
            update = Update("b", accused=5, voters=(voter,))
            a.roster.merge((update,), voter)
            self.clock.advance(0.1)
            pushed_to.append("b" in peers)
            peers.clear()
        assert_that(pushed_to, equal_to([True, *[False] * 5, True, False]))

    def test_departed_member_gets_no_push(self) -> None:
        a, b, _ = self.start_all("a", "b", "c")
        b.own.amend(status=Status.LEFT)
        b.push_to_all()
        self.run_for(0.3)
        peers = self.pushed_to(a)
        a.own.amend(claims=ONE)
        self.run_for(0.1)
        assert_that(set(peers), equal_to({"c"}))

    def test_nothing_is_sent_after_stop(self) -> None:
        a, _, _ = self.start_all("a", "b", "c")
        a.own.amend(claims=ONE)
        before = a.protocol.traffic["sent"]
        self.stop(a)
        a.own.amend(claims={})
        self.run_for(1)
        assert_that(a.protocol.traffic["sent"], equal_to(before))


class AntiEntropyTests(ServiceTestCase):
    """The TCP sync delivers what gossip does not."""

    def test_claims_too_large_for_a_datagram_are_fetched_immediately(self) -> None:
        data = [f"d{n}" for n in range(40_000)]
        a, b, c = self.start_all("a", "b", "c", data=data)
        claims = {"ip": dict.fromkeys(data[::3], Phase.HELD)}
        a.own.amend(claims=claims)
        self.run_for(0.2)
        for member in (b, c):
            assert_that(member.roster["a"].claims, equal_to(claims))

    def test_lost_change_arrives_after_about_two_intervals(self) -> None:
        a, b, c = self.start_all("a", "b", "c")
        self.isolate("a")
        a.own.amend(claims=ONE)
        self.run_for(0.3)
        a.protocol._dissemination._times_sent.clear()
        self.network.heal()
        self.run_for(2 * INTERVAL + 1)
        for member in (b, c):
            assert_that(member.roster["a"].claims, equal_to(ONE))

    def test_small_cluster_becomes_ready_without_tcp(self) -> None:
        self.network.udp_only = True
        members = self.start_all("a", "b", "c")
        for member in members:
            assert_that((member.has_quorum, member.ready), equal_to((True, True)))

    def test_unreadable_claims_cost_one_sync_per_interval(self) -> None:
        a, b, _ = self.start_all("a", "b", "c")
        begun: list[str] = []
        begin = b.sync.begin

        def observed(peer: str) -> None:
            begun.append(peer)
            begin(peer)

        self.patch(b.sync, "begin", observed)
        a.own._body = b"\xc1"
        a.own.record = msgspec.structs.replace(
            a.own.record, version=a.own.record.version + 1, claims_hash=claims_hash(b"\xc1")
        )
        a.own._declare(frozenset())
        self.run_for(10, 0.05)
        assert_that(b.roster["a"].claims, none())
        assert_that(len(begun), less_than(13))


class ConsultingTests(ServiceTestCase):
    """`consult` waits until a peer has this node's current record."""

    def test_consult_fires_once_the_peer_has_the_current_record(self) -> None:
        a, b, _ = self.start_all("a", "b", "c")
        a.own.amend(claims=ONE)
        answer = a.consult("b")
        self.run_for(0.1)
        self.successResultOf(answer)
        assert_that(b.roster["a"].claims, equal_to(ONE))

    def test_consult_gives_up_on_a_silent_peer_after_a_fifth_of_the_timeout(self) -> None:
        a, _, _ = self.start_all("a", "b", "c")
        self.isolate("b")
        answer = a.consult("b")
        self.run_for(TIMEOUT / 5 - 0.05)
        self.assertNoResult(answer)
        self.run_for(0.1)
        self.successResultOf(answer)

    def test_consult_ends_when_the_peer_is_removed(self) -> None:
        a, _, _ = self.start_all("a", "b", "c")
        self.isolate("b")
        answer = a.consult("b")
        a.switch(config(system(), id="a", servers="ac"), (KEY,), None)
        a.switched()
        self.successResultOf(answer)
        self.run_for(TIMEOUT)


class DuplicateIdTests(ServiceTestCase):
    """Two processes with the same node ID."""

    def test_both_processes_are_notified_and_the_younger_is_muted(self) -> None:
        a = self.start("a", birth=1000)
        self.start("b")
        self.run_for(1)
        older: list[bool] = []
        a.on_duplicate(older.append)
        other_host = config(id="a", servers="abc", bind="10.0.0.9")
        duplicate = self.make(other_host, birth=5000, host=Host(self, "10.0.0.9"))
        younger: list[bool] = []
        duplicate.on_duplicate(younger.append)
        duplicate.listen()
        duplicate.startService()
        self.running.append(duplicate)
        self.run_for(30, 0.05)
        assert_that((older, younger), equal_to(([False], [True])))
        assert_that(duplicate.protocol.mute, is_(True))
        b = self.members["b"]
        assert_that(b.roster["a"].record, equal_to(a.own.record))


class ListenTests(ServiceTestCase):
    """The sockets."""

    def test_listen_failure_names_the_address_setting(self) -> None:
        for kind in ("UDP", "TCP"):
            host = Host(self, "10.0.0.1")
            host.refused.add(kind)
            member = self.make(config(id="a", servers="abc"), host=host)
            with self.assertRaises(CannotListen) as raised:
                member.listen()
            assert_that(str(raised.exception), contains_string("servers.a.ip"))
            self.successResultOf(member.stopService())

    def test_missing_address_gets_its_usual_causes(self) -> None:
        for servers, number, causes in (
            ("ab", errno.EADDRNOTAVAIL, ["DHCP", "direct cable"]),
            ("abc", errno.EADDRNOTAVAIL, ["DHCP"]),
            ("ab", errno.EADDRINUSE, []),
        ):
            host = Host(self, "10.0.0.1")
            host.refused.add("UDP")
            host.error = OSError(number, "")
            member = self.make(config(id="a", servers=servers), host=host)
            message = str(self.assertRaises(CannotListen, member.listen))
            named = [cause for cause in ("DHCP", "direct cable") if cause in message]
            assert_that(named, equal_to(causes))
            self.successResultOf(member.stopService())

    def test_stop_frees_both_ports(self) -> None:
        a = self.start("a")
        self.stop(a)
        self.stop(self.start("a"))

    def test_start_beyond_the_maximum_incarnation_still_reaches_quorum(self) -> None:
        """A faulty peer may have driven the stored incarnation to the maximum."""
        a = self.start("a", birth=2**62 + 5)
        b = self.start("b")
        self.run_for(1)
        assert_that((a.has_quorum, b.has_quorum), equal_to((True, True)))
        b.roster.merge((votes("a", 2**62 - 1, "c"),), "c")
        self.run_for(1)
        assert_that((a.has_quorum, b.has_quorum), equal_to((True, True)))
