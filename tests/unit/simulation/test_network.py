"""The effects of network faults on datagrams and streams."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to, has_length
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.error import CannotListenError

from flip.simulation.distributions import Uniform
from flip.simulation.reactor import BACKLOG
from tests.support.marks import quick
from tests.unit.simulation.hosts import PORT, HostsTestCase, Receiver, RecordingFactory
from tests.unit.simulation.log_normal import LogNormal

MARKS = [quick]


class DatagramTests(HostsTestCase):
    """Datagrams from a to b."""

    def setUp(self) -> None:
        super().setUp()
        self.receiver = self.listen(self.b)

    def arrived(self) -> list[bytes]:
        """Let packets in flight arrive, and return those that b has received."""
        self.run_for(1)
        return [packet for _, packet in self.receiver.received]

    def test_datagram_arrives_after_the_latency(self) -> None:
        self.network.latency = Uniform(0.25, 0.25)
        self.send()
        self.run_for(1)
        assert_that(self.receiver.received[0][0], close_to(0.25, 1e-9))

    def test_long_tailed_latency_reorders_without_loss(self) -> None:
        self.network.latency = LogNormal(0.001, 1.0, 0.5)
        for _ in range(50):
            self.send(20)
            self.run_for(0.01)
        arrived = self.arrived()
        assert_that(arrived, has_length(1000))
        assert_that(arrived == sorted(arrived), equal_to(False))

    def test_constant_latency_preserves_order(self) -> None:
        self.network.latency = Uniform(0.001, 0.001)
        self.send(100)
        assert_that(self.arrived(), equal_to([bytes([n]) for n in range(100)]))

    def test_reordering_delays_the_given_share_without_loss(self) -> None:
        self.network.latency = Uniform(0.001, 0.001)
        self.network.reordering = 0.2
        self.send(100)
        arrived = self.arrived()
        assert_that(sorted(arrived), equal_to([bytes([n]) for n in range(100)]))
        in_time = [at for at, _ in self.receiver.received if at < 0.0012]
        assert_that(len(in_time), close_to(80, 15))

    def test_loss_drops_the_given_share(self) -> None:
        self.network.loss = 0.2
        self.send(1000)
        assert_that(len(self.arrived()), close_to(800, 50))

    def test_duplication_repeats_the_given_share(self) -> None:
        self.network.duplication = 0.1
        self.send(1000)
        assert_that(len(self.arrived()), close_to(1100, 40))

    def test_one_way_partition_passes_the_reverse_direction(self) -> None:
        sender = self.listen(self.a)
        self.network.cut(["a"], ["b"])
        self.send()
        self.network.send_datagram(("b", PORT), b"back", ("a", PORT))
        assert_that(self.arrived(), empty())
        assert_that([packet for _, packet in sender.received], equal_to([b"back"]))
        self.network.heal(["a"], ["b"])
        self.send()
        assert_that(self.arrived(), equal_to([b"\0"]))

    def test_held_datagram_arrives_when_released(self) -> None:
        self.network.hold_up(["a"], ["b"])
        self.send()
        assert_that(self.arrived(), empty())
        self.network.let_through()
        assert_that(self.arrived(), equal_to([b"\0"]))

    def test_lost_datagrams_are_still_counted_and_observed(self) -> None:
        seen: list[bytes] = []
        self.network.watch(lambda source, packet, target: seen.append(packet))
        self.network.loss = 1.0
        self.send(3)
        assert_that((self.network.sent["a"], self.network.sent_bytes["a"]), equal_to((3, 3)))
        assert_that(seen, equal_to([b"\0", b"\1", b"\2"]))

    def test_frozen_process_buffers_at_most_the_backlog(self) -> None:
        self.b.freeze()
        self.send(BACKLOG + 10)
        self.run_for(1)
        self.b.thaw(sockets_first=True)
        assert_that(self.arrived(), has_length(BACKLOG))

    def test_binding_a_used_or_foreign_address_fails(self) -> None:
        for address in ("b", "a"):
            with self.assertRaises(CannotListenError):
                self.b.listenUDP(PORT, Receiver(self.b), interface=address)


class StreamTests(HostsTestCase):
    """A TCP connection from a to b."""

    @given(pieces=st.lists(st.binary(min_size=1, max_size=50), max_size=20), loss=st.floats(0, 0.5))
    def test_stream_is_reliable_and_ordered_despite_loss(
        self, pieces: list[bytes], loss: float
    ) -> None:
        HostsTestCase.setUp(self)
        client, server = self.connected()
        assert client.transport is not None
        self.network.latency = LogNormal(0.002, 1.5, 1.0)
        self.network.loss = loss
        for piece in pieces:
            client.transport.write(piece)
            self.run_for(0.003)
        self.network.loss = 0.0
        self.run_for(120)
        assert_that(server.received, equal_to(b"".join(pieces)))

    def test_data_written_in_a_partition_arrives_after_it_heals(self) -> None:
        client, server = self.connected()
        assert client.transport is not None
        self.network.cut(["b"], ["a"])  # no acknowledgement comes back
        client.transport.write(b"news")
        self.run_for(3)
        assert_that((server.received, server.ended), equal_to((b"", None)))
        self.network.heal()
        self.run_for(4)
        assert_that(server.received, equal_to(b"news"))

    def test_close_delivers_pending_data_and_ends_both_sides_cleanly(self) -> None:
        client, server = self.connected()
        assert client.transport is not None
        client.transport.write(b"news")
        client.transport.loseConnection()
        self.run_for(1)
        assert_that(server.received, equal_to(b"news"))
        assert_that((client.ended, server.ended), equal_to(("ConnectionDone", "ConnectionDone")))

    def test_peer_of_a_killed_process_loses_the_connection(self) -> None:
        client, server = self.connected()
        self.b.die()
        self.run_for(1)
        assert_that((client.ended, server.ended), equal_to(("ConnectionLost", None)))

    def test_peer_notices_a_power_failure_only_when_it_writes(self) -> None:
        client, _ = self.connected()
        assert client.transport is not None
        self.b.die(silently=True)
        self.run_for(1)
        assert_that(client.ended, equal_to(None))
        client.transport.write(b"news")
        self.run_for(1)
        assert_that(client.ended, equal_to("ConnectionLost"))

    def test_connection_to_a_closed_port_is_refused(self) -> None:
        clients = RecordingFactory()
        self.a.connectTCP("b", PORT, clients, timeout=10)
        self.run_for(0.1)
        assert_that(clients.failures, equal_to(["ConnectionRefusedError"]))

    def test_connection_through_a_firewall_times_out(self) -> None:
        self.network.udp_only = True
        clients, servers = self.connect(timeout=5)
        self.run_for(4.9)
        assert_that(clients.failures, empty())
        self.run_for(0.2)
        assert_that((clients.failures, servers.made), equal_to((["TimeoutError"], [])))

    def test_lost_connection_request_is_retransmitted(self) -> None:
        self.network.cut(["a"], ["b"])
        clients, _ = self.connect(timeout=5)
        self.run_for(0.5)
        self.network.heal()
        self.run_for(1)
        assert_that((len(clients.made), clients.failures), equal_to((1, [])))

    def test_frozen_process_reads_buffered_data_when_it_thaws(self) -> None:
        client, server = self.connected()
        assert client.transport is not None
        self.b.freeze()
        for _ in range(3):
            client.transport.write(b"x")
            self.run_for(1)
        assert_that(server.received, equal_to(b""))
        self.b.thaw(sockets_first=True)
        self.run_for(1)
        assert_that(server.received, equal_to(b"xxx"))
