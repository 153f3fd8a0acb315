"""The states of `SharedServices` that a simulated cluster does not reach on demand."""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import Hook
from flip.reconciler.changes.shared_services import SharedServices
from flip.reconciler.local.claim_state import ClaimState
from flip.reconciler.local.holding import Cleanup, Holding
from flip.reconciler.local.hook_state import Activity, HookState
from flip.simulation.host import validated
from tests.simulated.scenarios.service_case import PROVIDER, described

KEPT, OLD, NEW = "192.0.2.30", "192.0.2.31", "192.0.2.32"
RECORD = Held("ip", OLD, Phase.HELD, ("stop",), "{}", (OLD,))


def system(*data):
    return validated(described(data=[*data], alive="start", down="stop", **PROVIDER)).systems["ip"]


class NoOrphans(frozenset):
    def left(self):
        return ()


class SharedServicesTests(SynchronousTestCase):
    def replace(self, former):
        """Replace a VIP that has this local state."""
        self.holdings = {KEPT: Holding(ClaimState(Phase.HELD)), OLD: former}
        reconciler = SimpleNamespace(
            system=system(KEPT, OLD),
            holdings=self.holdings,
            hooks={"down": Hook("stop", ("stop",))},
            claims=dict,
            expect_stop=lambda expected: None,
            mark=lambda data: None,
        )
        self.services = SharedServices({"ip": reconciler}, NoOrphans())
        reconciler.system = system(KEPT, NEW)
        self.services.switch()
        self.services.update()

    def test_memory_has_the_start_that_no_pass_has_made_due_yet(self):
        self.replace(Holding(ClaimState(Phase.RELEASING), outdated=RECORD))
        assert_that(self.services.memory().due, equal_to(()))
        del self.holdings[OLD]
        assert_that(self.services.memory().due, equal_to((("ip", KEPT),)))

    def test_new_vip_waits_for_a_cleanup_only_if_that_is_running(self):
        for activity, waits in ((Activity.IDLE, False), (Activity.DOWN, True)):
            hook = HookState(activity)
            self.replace(Holding(cleanup=Cleanup.SUPERSEDED, hook=hook, outdated=RECORD))
            assert_that(self.services.obstacle("ip", NEW) is not None, equal_to(waits))
