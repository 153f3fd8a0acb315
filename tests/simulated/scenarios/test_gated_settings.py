"""A setting that the last release cannot read is refused until every server can.

The tests gate an existing setting, so that they do not depend on the contents of `ADDITIONS`.
"""

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from flip.cluster.membership import service
from flip.cluster.wire.messages import FEATURES, READS_ADDITIONS
from flip.config.changes import additions
from tests.simulated.scenarios.case import SETTLING
from tests.simulated.scenarios.unsafe_case import SERVICE, UnsafeCase, with_system
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

GATED = with_system(SERVICE, alive_attempts=7)
UNGATED = with_system(SERVICE, retry_after=7000)


class GateTests(UnsafeCase):
    def setUp(self):
        super().setUp()
        self.patch(additions, "ADDITIONS", ("cluster.system.*.alive_attempts",))
        self.launch(SERVICE)

    def downgrade(self, id):
        old = self.patch(service, "FEATURES", FEATURES & ~READS_ADDITIONS)
        self.restart(id)
        old.restore()

    def forget(self, id):
        """Power a host off, and restart both others together, so that none knows its version."""
        self.world[id].reboot()
        self.restart("n0", "n1")

    def test_new_setting_waits_for_the_last_upgrade_even_of_a_stopped_node(self):
        self.downgrade("n2")
        assert_that(self.problems("n0"), empty())
        self.expect_refused(GATED, "needs a newer flip on n2")
        self.expect_changed(UNGATED)
        self.world["n2"].reboot()
        self.world.run(SETTLING)
        self.expect_refused(GATED, "needs a newer flip on n2")
        self.restart("n2")
        self.expect_changed(GATED)

    def test_reload_is_refused_too(self):
        self.downgrade("n2")
        assert_that(self.reload_file(GATED), is_not(0))
        assert_that(" ".join(self.printed().split()), contains_string("needs a newer flip on n2"))

    def test_new_setting_waits_for_a_node_of_unknown_version_until_it_is_confirmed_down(self):
        self.expect_changed(UNGATED)
        self.downgrade("n2")
        self.forget("n2")
        self.expect_refused(GATED, "n2 may still run an older")
        self.expect_changed(SERVICE)
        assert_that(self.flip("confirm-down", "n2", "--force", "--socket", "n0"), equal_to(0))
        self.expect_changed(GATED)

    def test_unknown_version_does_not_matter_once_a_new_setting_is_in_use(self):
        self.expect_changed(GATED)
        self.forget("n2")
        self.expect_changed(with_system(GATED, retry_after=7000))
