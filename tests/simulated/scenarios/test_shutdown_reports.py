"""What an operator reads while a fenced cluster shuts down."""

from hamcrest import assert_that, contains_exactly, contains_string, empty, has_item, is_not

from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.log_case import LogCase
from tests.simulated.scenarios.service_case import DB
from tests.simulated.scenarios.verdict_case import report

CAUSE = "the shutdown of n1, n2 left no majority of the lease voters"


class ShutdownReportTests(LogCase):
    def shut_down(self, *steps, stop=15):
        self.settle("fenced")
        self.inject(f"slow-stop n0/{DB}:{stop}s")
        for ids in steps:
            self.inject(f"leave {ids}", then=1.5)

    def test_shutdown_of_all_nodes_is_quiet_in_any_order(self):
        for steps in (["n0,n1,n2"], ["n2", "n1", "n0"], ["n0", "n1", "n2"]):
            self.shut_down(*steps)
            self.world.run(20)
            self.world.start()
            self.world.run(3)
            mails = [mail for id in self.world.machines for mail in self.mails(id)]
            assert_that([*self.warnings(), *mails], empty(), str(steps))

    def test_shutdown_during_a_move_is_quiet(self):
        self.shut_down()
        self.inject("drain n0", then=6)
        self.inject("leave n0,n1,n2", then=20)
        assert_that(self.warnings(), empty())

    def test_first_host_to_return_is_quiet_during_its_cleanup(self):
        self.shut_down("n0,n1,n2", stop=0.1)
        self.world["n1"].hooks.duration = Uniform(3, 3)
        self.world.start("n1")
        self.world.run(5)
        assert_that(self.warnings(), empty())

    def test_owner_that_stays_reports_the_outage_and_names_the_voters(self):
        for stop in (15, 0.1):
            self.shut_down("n1", "n2", stop=stop)
            self.world.run(20)
            assert_that(self.warnings(), contains_exactly(contains_string(CAUSE)))
            assert_that([mail["kind"] for mail in self.mails("n0")], has_item("unserved"))
            assert_that(self.events("n0", "released"), contains_exactly(contains_string(CAUSE)))
            assert_that(self.critical("n0"), has_item("unserved"))

    def test_voter_that_waits_is_not_said_to_refuse_grants(self):
        self.shut_down("n1", "n2")
        text = report(self.world, "n0", "unserved")
        assert_that(text, is_not(contains_string("no grant")))
        assert_that(text, contains_string("Start flip on n1, n2 again"))
