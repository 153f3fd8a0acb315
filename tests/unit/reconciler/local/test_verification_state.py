"""Each finding of verification ends with its own event."""

from hamcrest import assert_that, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.verification_state import VerificationState


class RelapseTests(SynchronousTestCase):
    def setUp(self):
        """A service was lost, and `alive` has repaired it."""
        self.state = VerificationState()
        self.state.lose("first")
        self.state.found_missing()
        self.state.hook_succeeded()

    def test_one_loss_is_no_relapse(self):
        assert_that(self.state, has_properties(missing=False, relapse=None))

    def test_second_loss_in_a_row_is_one(self):
        self.state.lose("second")
        assert_that(self.state, has_properties(relapse="second"))

    def test_loss_after_a_passed_verification_is_none(self):
        self.state.forget_loss()
        self.state.lose("second")
        assert_that(self.state, has_properties(relapse=None))
