"""A voter keeps each promise for the lease that was requested, and no longer (E3, E4)."""

from hamcrest import assert_that, close_to, equal_to, greater_than_or_equal_to, has_length
from hypothesis import given
from hypothesis import strategies as st

from flip.cluster.leases.lease import claims_hash, kept, voters_hash
from flip.cluster.wire.messages import GrantRenewal
from tests.support.configuration import system
from tests.support.samples import examples
from tests.unit.cluster.leases.voter_case import ONE, VOTERS, Disk, VoterTestCase

LONG, SHORT = 5.0, 2.0
POINT = "ip", "a"
COVERED = kept(LONG) - kept(SHORT) + 0.001  # from then on, a short promise outlasts a long one
STEPS = st.tuples(
    st.sampled_from([0.0, 0.5, 2.0, 4.0]),
    st.sampled_from(["request", "renewal", "renewal", "restart"]),
    st.sampled_from([1.0, SHORT, LONG]),
)


class LoweredLeaseTestCase(VoterTestCase):
    def setUp(self):
        super().setUp()
        self.began = self.now
        self.request("flip1", ONE, lease=LONG)

    def by_name(self, lease):
        return bool(self.request("flip1", ONE, lease=lease).granted)

    def by_hash(self, lease):
        claims = claims_hash({"a": ONE})
        renewal = GrantRenewal(0, 0, 1, "ip", voters_hash(VOTERS), int(lease * 1000), claims)
        return self.voter.renew("flip1", renewal, self.now)

    def stored(self):
        return self.disk.kept[POINT].lease / 1000

    def expect_expiry(self, time):
        self.now = time - 0.001
        assert_that(self.granted("flip2", ONE), equal_to(False))
        self.now = time + 0.001
        assert_that(self.granted("flip2", ONE), equal_to(True))


class Renewals:
    """The rules that hold for both kinds of renewal."""

    def test_shorter_renewal_neither_shortens_nor_extends_the_longer_promise(self):
        self.now += 1
        assert_that(self.renew(SHORT), equal_to(True))
        self.expect_expiry(self.began + kept(LONG))

    def test_shorter_lease_applies_once_it_outlasts_the_longer_promise(self):
        self.now += COVERED
        self.renew(SHORT)
        self.expect_expiry(self.now + kept(SHORT))

    def test_restart_keeps_the_longer_promise(self):
        self.now += COVERED - 0.002
        self.renew(SHORT)
        self.start(Disk(self.disk.kept))
        self.expect_expiry(self.now + kept(LONG))

    def test_restart_does_not_bring_the_longer_lease_back(self):
        for _ in range(2):
            self.now += COVERED / 2
            self.renew(SHORT)
        self.start(Disk(self.disk.kept))
        self.expect_expiry(self.now + kept(SHORT))

    def test_stored_lease_counts_from_the_last_longer_renewal(self):
        self.renew(SHORT)
        self.now += COVERED
        self.by_hash(LONG)
        self.renew(SHORT)
        assert_that(self.stored(), equal_to(LONG))

    def test_longer_lease_must_be_stored_again(self):
        self.by_hash(LONG)
        self.now += COVERED
        self.renew(SHORT)
        assert_that(self.by_hash(LONG), equal_to(False))
        assert_that(self.ask("flip1", ONE, lease=LONG).awards, has_length(1))

    def test_full_disk_does_not_interrupt_renewals(self):
        self.disk.full = True
        for _ in range(3):
            self.now += COVERED
            assert_that(self.renew(SHORT), equal_to(True))


class RequestTests(Renewals, LoweredLeaseTestCase):
    renew = LoweredLeaseTestCase.by_name


class BatchTests(Renewals, LoweredLeaseTestCase):
    renew = LoweredLeaseTestCase.by_hash


class LongerLeaseLeftTests(LoweredLeaseTestCase):
    """E14: how long a change of voters or resources must wait."""

    def left(self, lease=SHORT):
        lowered = system(data="abc", exclusive=True, lease=lease, voters=VOTERS)
        return self.voter.longer_lease_left(lowered, self.now)

    def test_only_a_longer_lease_counts(self):
        assert_that(self.left(), close_to(kept(LONG), 1e-9))
        assert_that(self.left(LONG), equal_to(0.0))

    def test_promise_counts_until_it_ends_although_the_stored_lease_is_lower(self):
        self.now += COVERED
        self.by_hash(SHORT)
        assert_that(self.left(), close_to(self.began + kept(LONG) - self.now, 0.01))
        self.now += kept(SHORT)
        self.by_hash(SHORT)
        assert_that(self.left(), equal_to(0.0))

    def test_pending_grant_counts_in_full(self):
        self.now += 1
        self.disk.grant(self.ask("flip1", ONE, "b").awards)
        assert_that(self.left(), close_to(kept(LONG), 1e-9))


class SequenceTests(LoweredLeaseTestCase):
    @examples(300)
    @given(st.lists(STEPS, max_size=12))
    def test_memory_and_store_cover_every_promise(self, steps):
        """Every release starts from the stored lease, so this also covers a downgrade."""
        self.start(Disk())
        self.by_name(LONG)
        promised = self.now + kept(LONG)
        for pause, action, lease in steps:
            self.now += pause
            if action == "restart":
                self.start(Disk(self.disk.kept))
                promised = self.now + kept(self.stored())
            elif self.by_name(lease) if action == "request" else self.by_hash(lease):
                promised = max(promised, self.now + kept(lease))
            assert_that(self.now + kept(self.stored()), greater_than_or_equal_to(promised))
        assert_that(self.voter.expiry(POINT), close_to(promised, 1e-9))
