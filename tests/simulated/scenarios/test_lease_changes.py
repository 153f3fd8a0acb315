"""A lowered lease takes effect once every longer one has ended, and no sooner."""

from hamcrest import assert_that, contains_string, equal_to, instance_of, not_

from flip.cluster.leases.lease import kept
from flip.errors import FlipError
from tests.simulated.laws import changes
from tests.simulated.laws.campaign import check
from tests.simulated.scenarios import lease_changes
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.lease_changes import DATA, HOOKS, SERVERS, configuration
from tests.support.marks import first_tier
from tests.support.samples import sampled

LONG, SHORT = 30, 5


class SequenceTests(ClusterTestCase):
    @sampled(range(22), small=(4, 12))
    def test_random_changes_keep_one_owner_and_shorten_the_failover(self, seeds):
        """Seed 4 needs the lower lease on disk, and seed 12 the longer promise."""
        check(lease_changes.play, seeds)


def leasing(lease, name="ip", voters=("n0", "n2", "n3")):
    """Return a cluster in which n1 does not vote."""
    file = configuration(4, HOOKS | {"voters": list(voters)}, lease)
    file["cluster"]["system"] = {name: file["cluster"]["system"]["ip"]}
    for id in SERVERS:
        file["servers"][id]["systems"] = [name]
    return file


@first_tier  # safety
class LaterChangeTests(ClusterTestCase):
    """The owner freezes, and its watchdog lets it serve for the lease that is then lowered."""

    def setUp(self):
        self.world = world = self.cluster(leasing(LONG))
        world.store_first_revision({})
        world.start()
        world.run_until(lambda: world["n0"].held() == DATA, 2 * LONG)
        world["n0"].freeze()
        world.run(3)
        self.expect_commit("n1", leasing(SHORT))
        world.run(kept(SHORT) + 2)

    def expect_commit(self, id, file):
        assert_that(changes.apply(self.world, id, file), instance_of(dict))

    def expect_wait(self, id, file, **options):
        refusal = changes.apply(self.world, id, file, **options)
        assert_that(refusal, instance_of(FlipError))
        assert_that(str(refusal), contains_string("longer lease"))
        assert_that(str(refusal), not_(contains_string("--force")))
        self.world.run(LONG - kept(SHORT))
        self.expect_commit(id, file)
        self.world.run_until(self.world["n1"].held, LONG)

    def test_voters_object_to_a_rename_until_the_longer_lease_has_ended(self):
        self.expect_wait("n1", leasing(SHORT, name="db"))

    def test_regrouping_waits_too(self):
        regrouped = leasing(SHORT)
        regrouped["cluster"]["system"]["ip"]["data"] = [sorted(DATA)]
        self.expect_wait("n1", regrouped)

    def test_voter_refuses_even_a_forced_change_of_voters(self):
        self.expect_wait("n2", leasing(SHORT, voters=("n0", "n1", "n2", "n3")), force=True)

    def test_other_changes_do_not_wait(self):
        self.expect_commit("n2", leasing(SHORT + 1))
        assert_that(self.world["n0"].held(), equal_to(DATA))
