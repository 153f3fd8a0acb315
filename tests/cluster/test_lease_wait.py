"""`wait_for_lease` and configuration changes."""

from hamcrest import assert_that, close_to

from tests.cluster.case import ONE, TWO, system
from tests.cluster.test_reload import ReloadTestCase


def waiting(lease):
    config = {"interface": "eth0", "kernel_lease": lease, "wait_for_lease": True}
    description = system(provider="address", config=config)
    for hook in ("alive", "down"):
        del description["cluster"]["system"]["ip"][hook]
    return description


class ChangeTests(ReloadTestCase):
    def test_lease_changes_during_the_wait(self):
        """The wait ends when the new lease has passed since the failure was detected."""
        for lease in (2000, 6000):
            world = self.running(waiting(4000))
            world["flip1"].reboot()
            world.run_until(lambda world=world: not world["flip"].state("flip1").present, 5)
            self.reload(world, waiting(lease), pause=0)
            waited = world.await_served("flip", {ONE, TWO}, 10)
            assert_that(waited, close_to(lease / 1000 + 1.1, 0.3))
