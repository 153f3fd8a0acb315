"""The old owner notices the connections from a VIP that cannot open while it drains."""

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.kernel.draining import handshakes
from tests.real.network.draining.case import (
    CLIENT,
    LIMIT,
    V4,
    V6,
    VIPS,
    DrainingKernelCase,
    Pair,
    family,
)
from tests.support.marks import first_tier
from tests.support.waiting import wait_until

MARKS = [first_tier]  # guarantees

SNAT = f"""table inet nat {{ chain out {{
    type nat hook postrouting priority 100
    tcp dport 80 snat ip to {V4}
    tcp dport 80 snat ip6 to {V6}
}}; }}"""


def own_ips(machine):
    return machine.host.address, machine.host.address6


class HandshakeTests(DrainingKernelCase):
    spares = 1

    def setUp(self):
        super().setUp()
        self.listen(self.client)
        self.watch(VIPS)
        self.move(self.a, self.b)

    def watch(self, ips):
        self.a.call(self.a.draining.watch_handshakes, ips)

    def unanswered(self):
        return self.a.call(self.a.draining.unanswered_handshakes)

    def dial(self, machine, targets, *, binds=True):
        """Begin to connect from each VIP, and return the sockets."""
        sockets = [machine.socket(family(vip)) for vip in VIPS]
        for sock, vip, target in zip(sockets, VIPS, targets, strict=True):
            if binds:
                sock.bind((vip, 0))
            sock.setblocking(False)
            sock.connect_ex((target, 80))
        return sockets

    def assert_noticed(self, targets):
        expected = dict(zip(VIPS, targets, strict=True))
        wait_until(lambda: self.unanswered() == expected, "the handshakes are noticed", LIMIT)

    def assert_none_noticed(self):
        self.patch(handshakes, "PATIENCE", 0)
        assert_that(self.unanswered(), empty())

    def test_socket_bound_to_the_vip_is_noticed_even_after_it_has_given_up(self):
        for sock in self.dial(self.a, CLIENT):
            sock.close()
        self.assert_noticed(CLIENT)

    def test_translation_to_the_vip_is_noticed(self):
        self.a.nft(SNAT)
        self.dial(self.a, CLIENT, binds=False)
        self.assert_noticed(CLIENT)

    def test_connection_to_the_new_owner_is_noticed(self):
        self.dial(self.a, own_ips(self.b))
        self.assert_noticed(own_ips(self.b))

    def test_connection_from_the_new_owner_is_noticed(self):
        self.connect(self.a, own_ips(self.a), origin=self.b)  # resolves the MAC address
        self.dial(self.b, own_ips(self.a))
        self.assert_noticed(own_ips(self.a))

    def test_recent_handshake_may_still_be_answered(self):
        self.patch(handshakes, "PATIENCE", 2 * LIMIT)
        self.dial(self.a, CLIENT)
        assert_that(self.unanswered(), empty())

    def test_connections_to_the_host_itself_do_not_count_even_without_an_answer(self):
        self.a.nft("table inet t { chain c { type filter hook input priority 0; iif lo drop; }; }")
        self.dial(self.a, own_ips(self.a))
        self.assert_none_noticed()

    def test_answered_connections_to_a_container_do_not_count(self):
        (container,) = self.others
        self.put_behind(self.a, container, 79)
        self.listen(container)
        self.a.nft(SNAT)
        self.connect(container, ["10.79.0.1", "fd79::1"], origin=self.a)
        self.assert_none_noticed()

    def test_clients_and_connections_from_other_addresses_do_not_count(self):
        self.dial(self.a, ["10.78.0.77", "fd78::77"], binds=False)
        self.point_at(self.a.mac)
        pairs = self.connect(self.a)
        for _, server in pairs:
            server.close()
        self.client.nft(
            "table inet t { chain c { type filter hook input priority 0; tcp sport 80 drop; }; }"
        )
        self.dial(self.client, VIPS, binds=False)
        wait_until(lambda: self.a.run("ss", "-tn", "state", "syn-recv").count("\n") == 3, "SYNs")
        self.assert_none_noticed()

    def test_new_owner_connects_from_the_vip(self):
        for vip, target in zip(VIPS, CLIENT, strict=True):
            outgoing = self.b.socket(family(vip))
            outgoing.bind((vip, 0))
            outgoing.connect((target, 80))
            self.assert_working([Pair(outgoing, self.accept(self.client))])
        self.assert_none_noticed()

    def test_next_drain_of_a_vip_starts_afresh(self):
        sockets = self.dial(self.a, CLIENT)
        self.assert_noticed(CLIENT)
        for sock in sockets:
            sock.close()
        self.watch([V6])
        assert_that(list(self.unanswered()), equal_to([V6]))
        self.watch(VIPS)
        assert_that(list(self.unanswered()), equal_to([V6]))

    def test_table_can_be_listed_and_goes_with_the_last_vip(self):
        self.dial(self.a, CLIENT)
        listed = self.a.nft("list ruleset")
        assert_that(listed, contains_string("delete @"))
        self.router.run("nft", "--check", listed)
        self.watch([])
        assert_that(self.a.nft("list tables"), empty())
        assert_that(self.unanswered(), empty())
        self.watch(VIPS)
        self.a.draining.close()
        assert_that(self.a.nft("list tables"), empty())
