"""No file enables or disables a system by accident."""

import copy

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_key,
    none,
    not_,
)

from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.service_case import PROVIDER, VIP, described
from tests.support.marks import slow
from tests.unit.node.reconfiguration.case import renamed as as_web
from tests.unit.node.reconfiguration.case import with_data, with_system
from tests.unit.node.reconfiguration.disable_case import DisableCase

MARKS = [slow]

KEPT = contains_string("stays disabled")


class OmittedFlagTests(DisableCase):
    def setUp(self):
        super().setUp()
        self.service(PROVIDER)
        self.disable()
        self.edited = with_system(self.file, delay=70)

    def assert_disabled(self, system="ip"):
        self.world.run(4)
        assert_that((self.flag(system), self.served()), equal_to((True, [])))

    def test_old_file_is_in_force_and_not_behind(self):
        answer = self.apply(self.file)
        assert_that(answer, has_entries(outcome="in force", notes=contains_exactly(KEPT)))
        self.restart("n0")
        self.assert_disabled()
        assert_that(self.node().parts.consensus.file_note, none())
        assert_that(self.alarms("n0"), not_(has_key("config-uncommitted")))

    def test_forced_reconfiguration(self):
        self.fault("reboot n0,n2", 10)
        self.node("n1").parts.membership.confirm_down(["n0", "n2"])
        assert_that(self.apply(self.edited, "n1", force=True), has_entries(outcome="decided"))
        self.assert_disabled()

    def test_reload_of_a_file_that_loses_the_flag(self):
        self.reload("n0", with_system(self.file, disabled=True))
        assert_that(self.reload("n0", self.edited), KEPT)
        self.assert_disabled()

    def test_restart_of_all_nodes_with_an_edit(self):
        for id in self.world.machines:
            self.restart(id, self.edited)
        assert_that(self.committed(), equal_to(with_system(self.edited, disabled=True)))

    def test_lost_state(self):
        self.restart("n0", lose_state=True)
        self.reload("n0")
        self.assert_disabled()

    def test_renaming(self):
        assert_that(self.reload("n0", as_web(self.file)), KEPT)
        self.assert_disabled("web")

    def test_moving_a_resource_to_an_enabled_system_is_refused(self):
        file = copy.deepcopy(self.file)
        systems = file["cluster"]["system"]
        systems["web"] = systems["ip"] | {"data": []}
        file["servers"]["n0"]["systems"] = ["ip", "web"]
        self.apply(file)
        file = with_data(file)
        file["cluster"]["system"]["web"]["data"] = [VIP]
        assert_that(self.refused(self.apply, file), contains_string("flip enable ip"))

    def test_adding_a_role_check_is_refused(self):
        file = with_system(self.file, check=[ROLE])
        assert_that(self.refused(self.apply, file, force=True), contains_string("role check"))


class ExplicitFlagTests(DisableCase):
    def test_files_can_set_both_values(self):
        self.service(PROVIDER)
        self.apply(with_system(self.file, disabled=True))
        assert_that(self.served(), empty())
        self.apply(with_system(self.file, disabled=False))
        assert_that(self.served(), equal_to([VIP]))

    def test_stale_file_does_not_disable_again(self):
        self.service(PROVIDER)
        self.disable()
        stale = self.committed()
        self.reload("n0", stale)
        self.enable()
        self.reload("n0", with_system(stale, delay=70))
        assert_that(self.refused(self.apply, stale), contains_string("disable it again"))
        self.refused(self.reload, "n2", stale)
        for id in self.world.machines:
            self.restart(id, stale)
        assert_that(self.flag(), none())

    def test_stale_file_does_not_enable_again(self):
        self.service({**PROVIDER, "disabled": False})
        self.disable()
        assert_that(self.refused(self.apply, self.file), contains_string("enable it again"))
        self.reload("n0", with_system(self.file, delay=70))
        assert_that(self.flag(), equal_to(True))

    def test_local_reload_without_the_flag_is_refused(self):
        self.incomplete(described(**PROVIDER, disabled=True))
        message = self.refused(self.reload, "n0", described(**PROVIDER))
        assert_that(message, contains_string("flip enable ip"))
