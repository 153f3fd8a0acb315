"""A change of `connection_draining` on a running cluster disturbs no VIP."""

from hamcrest import assert_that, empty, equal_to, has_entries

from flip.kernel.interface import RemoveAddress
from tests.unit.node.reconfiguration.case import ReconfigurationCase, addresses, with_system

CHANGES = [*({"connection_draining": value} for value in (5000, 60_000, False, 1000)), {}]


class ChangeTests(ReconfigurationCase):
    def record_disturbances(self):
        """Return a list that collects every change of an address, except for renewals."""
        disturbances = []

        def record(change):
            if isinstance(change, RemoveAddress) or change.valid is None:
                disturbances.append(change)
            return False

        for machine in self.world.machines.values():
            machine.stack.refuses = record
            self.patch(machine.stack, "lapsing", disturbances.append)
        return disturbances

    def observe(self):
        machines = self.world.machines.values()
        plan = self.result(self.node().parts.plan_command.plan({"scenarios": [[]]}))
        return plan["outcomes"], [
            (set(machine.resources.served), list(machine.hooks.runs)) for machine in machines
        ]

    def assert_undisturbed(self, config, **settings):
        self.running(with_system(addresses(), config=config, **settings))
        self.world.run(10)
        before = self.observe()
        disturbances = self.record_disturbances()
        for change in CHANGES:
            file = with_system(self.file, config=config | change)
            assert_that(self.apply(file, dry=True), has_entries(releases=empty()))
            assert_that(self.apply(file), has_entries(outcome="decided"))
            self.world.run(5)
            seconds = change.get("connection_draining", 0) / 1000
            for id in self.world.machines:
                addressing = self.node(id).config.systems["ip"].addressing
                assert_that(addressing.connection_draining, equal_to(seconds))
            assert_that(disturbances, empty())
            assert_that(self.observe(), equal_to(before))

    def test_plain_vips_stay(self):
        self.assert_undisturbed({"interface": "eth0"}, data=["192.0.2.10", "fd00::10"])

    def test_vips_with_a_kernel_lease_and_a_virtual_mac_stay(self):
        config = {"interface": "eth0", "kernel_lease": 3000, "virtual_mac": "00:00:5e:00:01:33"}
        self.assert_undisturbed(config, type="failover")

    def test_vips_stay_although_programs_receive_the_config(self):
        programs = {"check": {"run": "check"}, "on_acquire": "acquired", "on_release": "released"}
        self.assert_undisturbed({"interface": "eth0"}, **programs)
