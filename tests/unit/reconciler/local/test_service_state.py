"""A service's condition follows the table in the docstring of its module."""

from functools import partial

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local import service_state
from flip.reconciler.local.service_state import Condition, ServiceRepair, ServiceState

COLUMNS = (
    (ServiceState.started, ServiceState.stopped),
    (ServiceState.begin_stop,),
    (ServiceState.found_missing,),
    (partial(ServiceState.begin_start, fresh=False),),
)


class ServiceTests(SynchronousTestCase):
    def test_table(self):
        lines = filter(None, map(str.split, service_state.__doc__.splitlines()))
        rows = {first: rest for first, *rest in lines}
        for before in Condition:
            for events, after in zip(COLUMNS, rows[before.name], strict=True):
                for event in events:
                    service = ServiceState(before)
                    event(service)
                    assert_that(service.condition.name, equal_to(after), f"{before}, {event}")

    def test_first_start_lasts_until_one_succeeds(self):
        service = ServiceState()
        service.begin_start(fresh=True)
        service.begin_start(fresh=False)
        service.stopped()
        assert_that(service.first_start, equal_to(True))
        service.started()
        assert_that(service.first_start, equal_to(False))

    def test_new_program_does_not_weaken_a_repair(self):
        for before, after in (
            (ServiceRepair.NONE, ServiceRepair.START),
            (ServiceRepair.RESTART, ServiceRepair.RESTART),
        ):
            service = ServiceState(repair=before)
            service.alive_replaced()
            assert_that(service.repair, equal_to(after))
