"""What `flip status` and `flip drain` say about the nodes that should take over."""

from hamcrest import assert_that, contains_string, ends_with, equal_to, has_entries, not_

from flip.monitoring.assessment.headline import healthy_summary
from tests.simulated.scenarios.case import CHECK, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.support.marks import first_tier
from tests.unit.monitoring.statuses import ask
from tests.unit.node.reconfiguration.case import with_system

MARKS = [first_tier]


class PeerCheckTests(LogCase):
    def headline(self):
        return healthy_summary(ask(self.world, "n0"))

    def test_failing_check_is_named_but_is_no_problem(self):
        for check in (CHECK, CHECK | {"penalty": 5}):
            self.running(with_system(FILES["vip"], check=check), founded=False)
            self.inject("fail-check n2", then=8)
            assert_that(self.headline(), ends_with("; a check of ip fails on n2"))
            assert_that(ask(self.world, "n0")["troubles"], equal_to([]))
            self.inject("reboot n2", then=8)
            assert_that(self.headline(), ends_with("served"))

    def test_role_check_fails_only_without_an_answer(self):
        self.settle("role")
        assert_that(self.headline(), not_(contains_string("check")))
        self.inject("hang-check n1", then=15)
        assert_that(self.headline(), ends_with("fails on n1"))

    def test_check_of_a_disabled_system_is_no_failure(self):
        self.running(FILES["checked"])
        self.inject("disable ip", then=8)
        self.inject("fail-check n2", then=8)
        assert_that(self.headline(), ends_with("online; ip is disabled"))


class TakeoverTests(CommandLineCase):
    def output(self, line):
        before = len(self.out.getvalue())
        assert_that(self.on("n0", line), equal_to(0))
        return " ".join(self.out.getvalue()[before:].split())

    def expect_no_next_owner(self, fault, cause):
        assert_that(self.output("status d0"), contains_string("next owner: n1"))
        self.fault(fault)
        (point,) = self.request("n1", "where", what="d0")["points"]
        assert_that(point, has_entries(next=None, next_obstacle=contains_string(cause)))
        assert_that(self.output("status d0"), contains_string(cause))

    def test_next_owner_needs_quorum(self):
        self.start(1, type="failover")
        self.expect_no_next_owner("reboot n2", "no quorum")

    def test_next_owner_needs_lease_voters(self):
        voters = ["n0", "n1", "n2"]
        self.launch(with_system(larger(5, 1), type="failover", exclusive=True, voters=voters))
        self.world.run(20)
        self.expect_no_next_owner("reboot n2", "lease voters")

    def test_drain_warns_only_if_no_node_can_take_over(self):
        self.start(1, check=CHECK)
        assert_that(self.output("drain"), not_(contains_string("Warning")))
        self.output("undrain")
        self.fault("fail-check n1,n2", 10)
        assert_that(self.output("drain"), contains_string("Warning: no other node is eligible"))

    def test_drain_warns_without_quorum(self):
        self.start(1)
        self.fault("reboot n1,n2")
        assert_that(self.output("drain"), contains_string("Warning: this node has no quorum"))
