"""``flip init`` refuses a VIP for which a host outside the new cluster answers."""

from hamcrest import assert_that, contains_string, equal_to

from flip.cluster.consensus.host import LocalHost
from flip.errors import AddressError
from tests.unit.cli.init_case import PAIR, THREE, InitCommandCase

MAC = "02:00:00:00:00:99"
CLUSTER = f"{THREE} --interface eth0"


class UsedVipTests(InitCommandCase):
    def setUp(self):
        super().setUp()
        self.neighbours["192.0.2.10"] = MAC

    def succeed(self, options):
        assert_that(self.init(options), equal_to(0), self.err.getvalue())
        return self.err.getvalue()

    def test_refusal_names_the_host_and_the_option_that_overrides_it(self):
        self.assert_refused(CLUSTER, f"192.0.2.10 ({MAC} on eth0)")
        assert_that(self.err.getvalue(), contains_string("add --take-over"))
        assert_that(self.succeed(f"{CLUSTER} --take-over"), contains_string("warning: a host"))

    def test_arbiter_refuses_it_too(self):
        self.move_to("192.0.2.3")
        self.assert_refused(f"{PAIR} --arbiter c=192.0.2.3 --interface eth0", "--take-over")

    def test_repeated_command_and_further_hosts_do_not_probe(self):
        self.succeed(f"{CLUSTER} --take-over")
        self.succeed(CLUSTER)
        line = self.out.getvalue().strip().removeprefix("flip init ")
        self.move_to("192.0.2.2")
        self.succeed(line)

    def test_host_that_cannot_probe_only_warns(self):
        def denied(host, addresses):
            raise AddressError("Cannot open a packet socket: Operation not permitted.")

        self.patch(LocalHost, "responders", denied)
        assert_that(self.succeed(CLUSTER), contains_string("not all new VIPs could be probed"))
