"""A refusal suggests ``--force`` only where that cannot give an exclusive resource two owners."""

from hamcrest import all_of, assert_that, contains_string, equal_to, not_

from tests.simulated.laws import changes
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.command_line_case import CommandLineCase


class ForceAdviceTests(CommandLineCase):
    def setUp(self):
        super().setUp()
        self.start()
        self.fault("kill n2")
        self.description = larger(3, 6)

    def refusals(self):
        """Return the errors of ``flip apply`` and of a reload."""
        status = self.on("n0", f"apply {self.write()} --yes")
        assert_that(status, equal_to(1))
        return self.err.getvalue(), str(changes.reload(self.world, "n0", self.description))

    def test_outage_may_be_forced(self):
        self.description["quorum"] = 3
        for refusal in self.refusals():
            assert_that(refusal, contains_string("--force"))

    def test_unseen_owner_is_not_to_be_forced(self):
        self.description["cluster"]["system"]["ip"]["exclusive"] = True
        warns = all_of(contains_string("two owners"), not_(contains_string("--force")))
        for refusal in self.refusals():
            assert_that(refusal, warns)
