"""A VIP of `ip_up` that disappears comes back, whether or not the provider acts for the hook."""

import sys

from hamcrest import assert_that, contains_string, equal_to, greater_than, is_not

from flip.process.programs.hooks import OWN
from tests.real.network.host import NODE, VIP, HostTestCase
from tests.support.marks import first_tier


class RemovedVipTests(HostTestCase):
    def setUp(self):
        super().setUp()
        self.system = self.cluster.system
        del self.system["provider"]
        self.system.update(alive="ip_up", down="ip_down")

    def flip(self, command):
        return self.cluster.flip(command, "-c", str(self.cluster.write()), "--id", NODE)

    def is_provided(self):
        return self.cluster.status(NODE)["systems"]["ip"]["addresses"] is not None

    def check_returns(self):
        self.eventually(lambda: self.cluster.status(NODE)["systems"]["ip"]["held"], [VIP])
        self.ip(f"addr del {VIP}/32 dev eth0")
        self.eventually(lambda: VIP in self.addresses(), True)

    @first_tier
    def test_provider_restores_the_vip_of_the_built_in_pair(self):
        self.start()
        self.check_returns()
        assert_that(self.is_provided(), equal_to(True))
        assert_that(self.flip("check").stdout, contains_string("the address provider manages"))

    @first_tier
    def test_kept_hook_runs_again_and_health_fails_while_it_cannot_succeed(self):
        self.start(kernel_lease=False)
        self.check_returns()
        assert_that(self.is_provided(), equal_to(False))
        assert_that(self.flip("check").stdout, contains_string('config has "kernel_lease"'))
        self.host.run("ip", "link", "set", "eth0", "down")
        self.ip(f"addr del {VIP}/32 dev eth0")
        self.eventually(lambda: self.flip("health").returncode, 2)
        self.host.run("ip", "link", "set", "eth0", "up")
        self.eventually(lambda: VIP in self.addresses(), True)

    def test_verify_that_passes_does_not_hide_the_loss(self):
        self.system["verify"] = "true"
        self.start()
        self.check_returns()

    def test_own_script_that_calls_the_hook(self):
        call = f'exec {sys.executable} -IS {OWN / "ip_up"} "$@"'
        self.system["alive"] = self.cluster.hook("ip_up", call)
        self.start()
        self.cluster.await_ready(NODE)
        self.flip("status")  # so that the node has seen the VIP
        self.check_returns()
        assert_that(len(self.cluster.event_texts(NODE, "drift")), greater_than(0))

    @first_tier
    def test_own_script_that_adds_no_address_is_not_repeated(self):
        self.system["alive"] = self.cluster.hook("ip_up", "true")
        self.cluster.write()
        self.cluster.start(NODE)
        self.cluster.await_log(NODE, f"acquired {VIP}")
        assert_that(self.flip("health").stdout, is_not(contains_string("CRITICAL")))
        assert_that(self.cluster.event_texts(NODE, "drift"), equal_to([]))

    def test_alternative_name_keeps_the_hooks(self):
        self.host.run("ip", "link", "property", "add", "dev", "eth0", "altname", "lan")
        self.start(interface="lan")
        self.check_returns()
        assert_that(self.is_provided(), equal_to(False))
