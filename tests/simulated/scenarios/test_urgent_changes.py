"""A pair changes its configuration while one host is away, in the way that the refusal names."""

import re

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_not

from flip.cluster.consensus.revision import shared
from tests.simulated.scenarios import witness_pair
from tests.simulated.scenarios.case import SETTLING
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data

NEW = "192.0.2.11"
VIPS = sorted({*witness_pair.VIPS, NEW})


class UrgentChangeScenarios:
    def lose_a(self):
        """Power off both hosts, and boot only b."""
        file = witness_pair.described() | {"key": "not from the manual"}
        del file["cluster"]["system"]["ip"]["config"]["kernel_lease"]
        self.running(file, founded=self.founded)
        for machine in self.world.machines.values():
            machine.reboot()
        self.world.start("b")
        self.world.run(2 * SETTLING)
        assert self.node("b").parts.membership.has_quorum
        return with_data(self.file, *VIPS)

    def follow_advice(self, file):
        refusal = self.refused(self.change, file)
        assert_that(refusal, is_not(contains_string("no quorum")))
        (absent,) = re.findall(r"'flip confirm-down (\w+)'", refusal)
        self.node("b").parts.membership.confirmations.confirm([absent])
        self.change(file)
        self.world.run(SETTLING)

    def assert_pair_is_whole(self, file):
        self.world.start("a")
        self.world.run(2 * SETTLING)
        for id in "ab":
            assert_that((self.committed(id), self.alarms(id)), equal_to((shared(file), {})))
        assert_that(self.served(), equal_to(VIPS))
        assert_that(self.apply(file | {"ping_timeout": 1600}, "a")["outcome"], equal_to("decided"))
        self.world["b"].reboot()
        self.world.run(SETTLING)
        assert_that(self.served(), equal_to(VIPS))

    def test_vips_still_expire_when_the_remaining_daemon_hangs(self):
        self.follow_advice(self.lose_a())
        self.world["b"].freeze()
        self.world.run(5)
        assert_that(self.served(), empty())

    def test_peer_returns_with_its_former_file(self):
        edited = self.lose_a()
        self.follow_advice(edited)
        assert_that(self.served(), equal_to(VIPS))
        self.assert_pair_is_whole(edited)

    def test_peer_returns_with_the_new_file(self):
        edited = self.lose_a()
        self.follow_advice(edited)
        self.world["a"].file = edited
        self.assert_pair_is_whole(edited)

    def test_second_change_and_a_reboot_precede_the_return(self):
        edited = self.lose_a()
        self.follow_advice(with_data(self.file, NEW))
        self.restart("b")
        self.world.run(SETTLING)
        self.change(edited)
        self.assert_pair_is_whole(edited)

    def test_peer_returns_with_a_new_disk(self):
        edited = self.lose_a()
        self.follow_advice(edited)
        self.world["a"].lose_disk()
        self.world["a"].file = edited
        self.assert_pair_is_whole(edited)


class NeverChangedTests(UrgentChangeScenarios, ReconfigurationCase):
    founded = False

    def change(self, file):
        self.apply(file, "b")

    def test_reload_needs_no_command_and_the_peer_follows_with_its_own(self):
        edited = self.lose_a()
        assert_that(self.reload("b", edited), is_not(contains_string("confirm-down")))
        self.world.start("a")
        self.world.run(2 * SETTLING)
        assert_that(self.served(), equal_to(VIPS))
        assert_that(self.alarms("b"), has_key("config-mismatch"))
        self.reload("a", edited)
        self.world.run(SETTLING)
        assert_that((self.served(), self.alarms("a"), self.alarms("b")), equal_to((VIPS, {}, {})))


class ChangedBeforeTests(UrgentChangeScenarios, ReconfigurationCase):
    founded = True

    def change(self, file):
        self.reload("b", file)
