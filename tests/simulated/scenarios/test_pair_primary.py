"""The primary of a pair waits for a peer that may have replaced it (R11)."""

import re

from hamcrest import assert_that, equal_to, has_entries, has_item, not_

from flip.reconciler.candidacy.peer_waits import MOMENT, MOMENT_ALONE
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.role_case import QUIET, ROLE, RoleCase, describe
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

WITNESS = {"witness": {"ping": ["10.0.0.254"]}}
CHECK = ROLE | {"expect": "master", "standby": "slave"}
LATER = 15  # seconds after which any reaction is complete


class PairCase(RoleCase):
    def begin(self, settings=WITNESS, **system):
        description = describe(check=CHECK, **system) | settings
        del description["servers"]["n2"]
        self.launch(description)
        self.expect_owners("n0")

    def boot(self, id):
        self.world.start(id)
        self.world.run(LATER)

    def expect_wait(self, id="n0"):
        self.expect_owners()
        assert_that(self.problems(id), has_entries({"primary-barred": "critical"}))

    def power_cut(self):
        """Let only n0 return from a power cut, while nothing else has happened."""
        self.do("reboot n0,n1", seconds=0)
        self.boot("n0")


class WaitTests(PairCase):
    def test_replaced_primary_that_boots_first_leaves_the_vip_to_its_successor(self):
        for settings in (WITNESS, {"quorum": 1}):
            self.begin(settings)
            self.fail_over()
            self.do("reboot n1")
            self.boot("n0")
            self.expect_wait()
            self.boot("n1")
            self.expect_owners("n1")

    def test_latest_primary_serves_when_its_standby_returns(self):
        self.begin()
        self.power_cut()
        self.expect_wait()
        self.boot("n1")
        self.expect_owners("n0")
        assert_that(self.problems("n0"), equal_to({}))

    def test_command_in_the_alarm_ends_the_wait(self):
        for settings in (WITNESS, {"quorum": 1}):
            self.begin(settings)
            self.power_cut()
            self.on("n0", "health")
            shown = " ".join(self.out.getvalue().split())
            (command,) = set(re.findall(r"'flip (confirm-down \w+)' on n0", shown))
            assert_that(self.on("n0", f"{command} --force"), equal_to(0), self.err.getvalue())
            self.world.run(QUIET)
            self.expect_owners("n0")
            assert_that(self.problems("n0"), not_(has_item("primary-barred")))

    def test_move_ends_the_wait_where_a_majority_can_commit_it(self):
        self.launch(describe(check=CHECK) | {"quorum": 1})
        self.do("reboot n0,n1", seconds=0)
        self.boot("n0")
        self.expect_wait()
        assert_that(self.on("n0", "move ip n0"), equal_to(0), self.err.getvalue())
        self.expect_owners("n0")

    def test_half_of_a_larger_cluster_waits_for_a_node_of_the_other_half(self):
        description = larger(4, 1) | WITNESS
        description["cluster"] = describe(check=CHECK)["cluster"]
        self.launch(description)
        self.do("reboot n0,n1,n2,n3", seconds=0)
        self.world.start("n2")
        self.boot("n0")
        self.expect_wait()
        self.boot("n3")
        self.expect_owners("n0")

    def test_restarts_of_flip_do_not_end_the_wait(self):
        self.begin()
        self.power_cut()
        self.do("upgrade n0", seconds=LATER)
        self.expect_wait()
        self.do("kill n0", seconds=0)
        self.boot("n0")
        self.expect_wait()

    def test_former_owner_that_starts_as_a_standby_and_is_promoted_waits(self):
        """Sentinel and Patroni do that by themselves."""
        self.begin()
        self.fail_over()
        self.do("reboot n1", "demote n0")
        self.boot("n0")
        self.do("promote n0")
        self.expect_wait()

    def test_standby_that_boots_as_a_primary_waits(self):
        self.begin()
        self.do("reboot n0,n1", "promote n1")
        self.boot("n1")
        self.expect_wait("n1")

    def test_primary_that_returns_from_an_outage_of_flip_or_its_network_waits(self):
        for faults in (["kill n0"], ["cut n0", "no-witness n0"]):
            self.begin()
            self.do(*faults, "promote n1", seconds=LATER + MOMENT)
            self.do("reboot n1", seconds=0)
            self.world.heal()
            if self.world["n0"].node is None:
                self.world.start("n0")
            self.world.run(LATER)
            self.expect_wait()

    def test_last_node_waits_after_a_long_stop_of_flip(self):
        self.begin()
        self.do("reboot n1", seconds=LATER)
        self.do("leave n0", seconds=MOMENT_ALONE + QUIET)
        self.boot("n0")
        self.expect_wait()


class NoWaitTests(PairCase):
    def test_last_node_serves_again_after_a_restart_of_flip(self):
        for fault in ("kill n0", "leave n0"):
            self.begin()
            self.do("reboot n1", seconds=2 * MOMENT_ALONE)
            self.do(fault, seconds=MOMENT_ALONE / 2)
            self.boot("n0")
            self.expect_owners("n0")

    def test_pass_outlasts_a_start_with_long_timeouts(self):
        self.begin(WITNESS | {"ping_timeout": 20_000})
        self.do("reboot n1", seconds=2 * MOMENT_ALONE)
        self.do("kill n0")
        self.world.start("n0")
        self.world.run(2 * MOMENT_ALONE)
        self.expect_owners("n0")

    def test_graceful_restart_needs_no_pass(self):
        """The stored one may have been lost."""
        self.begin()
        self.do("reboot n1", seconds=LATER)
        began = self.world.now
        self.world["n0"].primary_exemptions.load = bytes
        self.do("upgrade n0", seconds=LATER)
        self.expect_owners("n0")
        assert_that([hook for _, hook, _ in self.hooks_since(began)], not_(has_item("down")))

    def test_last_node_serves_again_when_its_witness_returns(self):
        self.begin()
        self.do("reboot n1", seconds=LATER)
        self.do("no-witness n0", seconds=MOMENT_ALONE + LATER)
        self.world.heal()
        self.world.run(LATER)
        self.expect_owners("n0")

    def test_owner_serves_again_if_flip_crashes_just_as_its_peer_fails(self):
        self.begin()
        self.world.run(MOMENT_ALONE)
        self.do("reboot n1", "kill n0", seconds=2)
        self.boot("n0")
        self.expect_owners("n0")

    def test_standby_that_starts_alone_serves_when_it_is_promoted(self):
        self.begin()
        self.do("reboot n0,n1")
        self.boot("n1")
        assert_that(self.problems("n1"), not_(has_item("primary-barred")))
        self.do("promote n1")
        self.expect_owners("n1")

    def test_only_server_of_a_system_has_no_rival_to_wait_for(self):
        description = describe() | WITNESS
        del description["servers"]["n1"]
        self.launch(description)
        self.do("reboot n0,n2")
        self.boot("n0")
        self.expect_owners("n0")
