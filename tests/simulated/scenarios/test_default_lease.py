"""The VIPs of a file without `kernel_lease` expire when their daemon hangs, unless exempt."""

from hamcrest import assert_that, empty, equal_to, has_entries, less_than

from flip.simulation.kernel import StackClient
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

VIP = "10.1.0.1"
SINGLE, LINK_LOCAL, PREFIXED = "2001:db8::1", "fe80::1/64", "2001:db8::2/64"


def described(data, top=None, **config):
    file = larger(3, 0, **top or {})
    system = {**ADDRESSES, "type": "failover", "data": data}
    file["cluster"]["system"]["ip"] = system | {"config": {"interface": "eth0", **config}}
    return file


def with_hooks(file):
    system = file["cluster"]["system"]["ip"]
    del system["provider"]
    system |= {"alive": "ip_up", "down": "ip_down"}
    return file


class DefaultLeaseTests(ClusterTestCase):
    def start(self, file):
        self.world = world = self.cluster(file)
        world.store_first_revision({})
        world.start()
        self.owner = world["n0"]
        self.data = set(file["cluster"]["system"]["ip"]["data"])
        world.run_until(lambda: self.owner.held() == self.data, SETTLING)
        world.run(3)

    def left_by_hung_owner(self):
        self.owner.freeze()
        self.world.run(8)
        assert_that(self.world["n1"].held(), equal_to(self.data))
        return self.owner.held()

    def test_no_vip_outlives_the_daemon(self):
        self.start(described([VIP, SINGLE, LINK_LOCAL, PREFIXED]))
        assert_that(self.left_by_hung_owner(), empty())

    def test_vips_of_the_built_in_hooks_expire_too(self):
        self.start(with_hooks(described([VIP, PREFIXED])))
        assert_that(self.left_by_hung_owner(), empty())

    def test_vip_of_those_hooks_has_no_lifetime_on_a_link_that_cannot_be_probed(self):
        self.start(with_hooks(described([VIP])))
        assert_that(self.leased(), equal_to({VIP}))
        stack = self.owner.stack
        stack.put_link(stack.links["eth0"]._replace(announces=False))
        self.world.run(1.1)
        assert_that((self.leased(), self.owner.held()), equal_to((set(), {VIP})))

    def test_routed_vip_of_those_hooks_has_no_lifetime_if_a_program_reroutes_it(self):
        self.patch(StackClient, "subnets_on", lambda kernel, interface: frozenset())
        file = with_hooks(described([VIP, PREFIXED]))
        file["cluster"]["system"]["ip"]["on_acquire"] = "route"
        self.start(file)
        assert_that(self.leased(), equal_to({"2001:db8::2"}))

    def test_false_keeps_every_vip(self):
        self.start(described([VIP, SINGLE], kernel_lease=False))
        assert_that(self.left_by_hung_owner(), equal_to(self.data))

    def test_explicit_lease_has_no_exemptions(self):
        self.patch(StackClient, "has_own_ipv4", lambda kernel, interface: False)
        self.start(described([VIP, PREFIXED], kernel_lease=3000))
        assert_that(self.left_by_hung_owner(), empty())

    def lifetimes(self):
        return {address.ip: one.until for address, one in self.owner.stack.dump().items()}

    def leased(self):
        return {ip for ip, until in self.lifetimes().items() if until is not None}

    def test_ipv4_vip_has_a_lifetime_only_beside_an_address_of_the_host(self):
        numbered = set()
        self.patch(StackClient, "has_own_ipv4", lambda kernel, interface: interface in numbered)
        self.start(described([VIP, SINGLE]))
        assert_that(self.leased(), equal_to({SINGLE}))
        numbered.add("eth0")
        self.world.run(5)
        assert_that(self.leased(), equal_to({VIP, SINGLE}))
        numbered.clear()
        self.world.run(1.1)
        assert_that(self.leased(), equal_to({SINGLE}))
        self.world.run(10)
        assert_that((self.leased(), self.owner.held()), equal_to(({SINGLE}, self.data)))

    def test_exempt_vip_never_has_a_lifetime(self):
        self.patch(StackClient, "has_own_ipv4", lambda kernel, interface: False)
        self.world = world = self.cluster(described([VIP]))
        self.owner = world["n0"]
        world.start()
        world.run_until(self.owner.held, SETTLING)
        assert_that(self.leased(), empty())

    def test_shorter_default_takes_effect_at_the_next_renewal(self):
        self.start(described([VIP], top={"ping_timeout": 5000}))
        file = described([VIP])
        assert_that(changes.apply(self.world, "n1", file), has_entries(outcome="decided"))
        self.world.agree(file)
        self.world.run(1.5)
        assert_that(self.lifetimes()[VIP] - self.owner.clock.seconds(), less_than(4.1))
