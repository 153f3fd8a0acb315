"""The checker of `make chaos`, on timelines with connection draining."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.chaos.case import A_RELEASES, B_SERVES, TimelineCase
from tests.labs.chaos.clusters import TRIO, VIPS
from tests.labs.chaos.stories import DRAINING_PROGRAMME

RELEASE = {9: "+a runs 1-drain", 10: f"+a drains R, {A_RELEASES}"}
MOVE = {**RELEASE, 10.1: f"+b forwards, {B_SERVES}"}
END = "-a drains R, -b forwards"


class DrainingTests(TimelineCase):
    resource = VIPS[0]._replace(drains=True)
    cluster = f"{TimelineCase.cluster}, +a accepts R, +b accepts R"

    def test_copy_ends_at_the_deadline(self):
        self.expect({**MOVE, 18.9: END})
        self.expect({**MOVE, 19.1: END}, "copy remains")

    def test_copy_of_a_dead_daemon_expires(self):
        self.expect({**MOVE, 12: "+a down, -b forwards", 22.6: END})
        self.expect({**MOVE, 12: "+a down, -b forwards", 22.8: END}, "copy remains")

    def test_only_an_owner_makes_a_copy(self):
        self.expect({10: "+b drains R", 11: "-b drains R"}, "stray copy")

    def test_copy_requires_the_setting(self):
        self.resource = VIPS[0]
        self.expect({**MOVE, 12: END}, "stray copy")

    def test_copy_does_not_count_as_service(self):
        self.expect({**RELEASE, 10.01: "+a answers R", 12: B_SERVES, 15: END}, "slow handover")

    def test_copy_does_not_excuse_an_overlap(self):
        self.expect({**MOVE, 10: "+a drains R", 11: A_RELEASES, 15: END}, "overlap")

    def test_table_ends_in_time_after_the_last_acquisition(self):
        ended = {**MOVE, 18: "-a drains R"}
        self.expect({**ended, 21.5: END})
        self.expect({**ended, 21.7: END}, "table remains")
        self.expect({**ended, 15: "+b holds other", 26: END})
        self.expect({**ended, 15: "+c holds other", 26: END}, "table remains")

    def test_owner_accepts_new_connections(self):
        self.expect({10: "-a accepts R", 11: "+a accepts R"})
        self.expect({10: "-a accepts R", 12: "+a accepts R"}, "no new connections")


class ProgrammeTests(SynchronousTestCase):
    def test_only_ordinary_vips_drain(self):
        draining = [resource.name for resource in TRIO.with_draining().resources if resource.drains]
        assert_that(draining, equal_to([vip.name for vip in VIPS]))

    def test_every_round_of_the_draining_programme_can_have_the_setting(self):
        for cluster, _ in DRAINING_PROGRAMME:
            assert_that(cluster.with_draining().drains)
