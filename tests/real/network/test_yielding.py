"""A witness pair without gossip on a real LAN (R12), as a client experiences it."""

from __future__ import annotations

from hamcrest import assert_that, has_entries

from tests.real.network.address_case import AddressTestCase
from tests.real.network.lans import ARBITER, NEW, OLD, VIPS, PassiveLan
from tests.support.marks import first_tier
from tests.support.required import require
from tests.support.waiting import LIMIT


class PairLan(PassiveLan):
    """Two nodes with an IPv4 and an IPv6 VIP; the client is their witness."""

    def __init__(self):
        # A single announcement leaves the owner as quiet as it otherwise is after a minute.
        super().__init__(kernel_lease=5000, announce={"count": 1})
        del self.servers[ARBITER]
        self.configuration["witness"] = {"ping": [self.client.address]}

    def boot(self):
        self.client.pin_neighbours()
        self.start(OLD, NEW)
        self.wait(lambda: self.problems(NEW) == set(), LIMIT, "the pair is healthy")
        self.await_on(OLD, set(VIPS), LIMIT)

    def problems(self, id):
        status = self.status(id)
        return status and {problem["code"] for problem in status["troubles"]}

    def await_client_at(self, id):
        mac = self.hosts[id].mac()
        self.wait(lambda: {*map(self.client.neighbour, VIPS)} == {mac}, LIMIT, f"{id} is used")


class YieldingTests(AddressTestCase):
    """The real frames and socket filters, for both IP versions."""

    @first_tier  # guarantees
    def test_standby_gives_way_until_the_owner_is_killed(self):
        require("nft", "ping")
        with PairLan() as pair:
            for ip in VIPS:
                pair.resolve(ip)
            pair.block_gossip(NEW)
            pair.wait(lambda: "address-yielded" in (pair.problems(NEW) or ()), LIMIT, "it yields")
            pair.await_on(NEW, set(), LIMIT)
            pair.await_client_at(OLD)
            pair.kill(OLD)
            pair.await_on(NEW, set(VIPS), LIMIT)
            pair.await_client_at(NEW)

    def test_host_without_the_servers_address_gives_way_and_does_not_start_serving(self):
        """The host still reaches the witness from a different address, like a copy of it."""
        require("ping")
        with PairLan() as pair:
            host = pair.hosts[OLD]
            own = f"{host.address}/24", "dev", host.interface
            for setting in ("ip_nonlocal_bind", "conf/all/promote_secondaries"):
                host.run("sh", "-c", f"echo 1 > /proc/sys/net/ipv4/{setting}")
            host.run("ip", "addr", "add", "10.77.0.9/24", "dev", host.interface)
            host.run("ip", "addr", "del", *own)
            pair.await_on(OLD, set(), LIMIT)
            pair.await_on(NEW, set(VIPS), LIMIT)
            pair.kill(OLD)
            pair.start(OLD)
            pair.await_log(OLD, "contacts no peer", LIMIT)
            pair.wait(lambda: pair.status(OLD)["witness"]["reached"], LIMIT, "the witness answers")
            assert_that(pair.status(OLD), has_entries(in_touch=False))
            host.run("ip", "addr", "add", *own)
            pair.await_on(OLD, set(VIPS), LIMIT)
