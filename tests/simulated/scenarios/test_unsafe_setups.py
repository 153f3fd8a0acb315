"""A cluster refuses a new unsafe set-up, and keeps running one that it has."""

import copy
import json
from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not

from flip.config.unsafe import UnsafeKind
from flip.errors import ConfigError
from flip.monitoring import unsafe_watch
from flip.monitoring.alerts import problem_history
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import SETTLING
from tests.simulated.scenarios.role_case import ROLE, describe
from tests.simulated.scenarios.service_case import DB, MOUNT, UNITS
from tests.simulated.scenarios.unsafe_case import SERVICE, UnsafeCase, silent_systemd, with_system
from tests.support.marks import first_tier
from tests.unit.monitoring.alerts.case import AlertCase, codes

MARKS = [first_tier]  # guarantees

ACCEPTED = describe(check=ROLE)
UNSAFE = copy.deepcopy(ACCEPTED)
del UNSAFE["cluster"]["system"]["ip"]["accept_unsafe"]
SAFE = copy.deepcopy(UNSAFE)
SAFE["cluster"]["system"]["ip"]["check"] |= {"expect": "role:master", "standby": "role:slave"}


class FoundingTests(UnsafeCase):
    def test_new_cluster_serves_nothing_and_names_the_safe_line_and_the_command(self):
        self.launch(UNSAFE)
        assert_that(self.owners(), empty())
        refusal = self.problems("n0")["start-refused"]
        assert_that(refusal["text"], contains_string('"standby": "role:slave"'))
        assert_that(refusal["cure"], contains_string("flip force-start"))

    def test_restart_does_not_get_around_the_refusal(self):
        self.launch(UNSAFE)
        self.restart("n0", "n1", "n2")
        assert_that(self.owners(), empty())

    def test_one_command_starts_all_nodes_with_the_alarm(self):
        self.launch(UNSAFE)
        assert_that(self.on("n2", "force-start"), equal_to(0))
        self.world.run(SETTLING)
        assert_that(self.owners(), equal_to(["n0"]))
        for id in self.world.machines:
            assert_that([*self.problems(id)], equal_to(["unsafe-setup"]), id)
        assert_that(self.on("n2", "force-start"), is_not(0))

    def test_correction_starts_the_cluster(self):
        self.launch(UNSAFE)
        self.expect_changed(SAFE)
        assert_that((self.owners(), self.problems("n0")), equal_to((["n0"], {})))

    def test_restart_with_a_corrected_file_starts_the_cluster(self):
        self.launch(UNSAFE)
        self.world.agree(SAFE)
        self.restart("n0", "n1", "n2")
        assert_that((self.owners(), self.problems("n0")), equal_to((["n0"], {})))

    def test_accepted_kind_starts_without_an_alarm(self):
        self.launch(ACCEPTED)
        assert_that((self.owners(), self.problems("n0")), equal_to((["n0"], {})))

    def test_accepting_one_kind_accepts_no_other(self):
        self.launch(describe(check=ROLE, accept_unsafe=["unfenced-disk"]))
        assert_that(self.owners(), empty())

    def test_unsafe_unit_never_starts_even_if_systemd_is_silent_at_first(self):
        self.unsafe_units = {DB: UnsafeKind.WRAPPER_WITHOUT_VERIFY}
        silence = self.patch(SimulatedHost, "unsafe_units", silent_systemd)
        self.launch(SERVICE)
        silence.restore()
        self.world.run(SETTLING)
        assert_that(self.problems("n0"), has_item("start-refused"))
        assert_that({event for _, event, _ in self.hooks_since(0)}, is_not(has_item("alive")))


class ExistingClusterTests(UnsafeCase):
    def test_nodes_with_state_start(self):
        self.existing(UNSAFE)
        self.restart("n0", "n1", "n2")
        assert_that(self.owners(), equal_to(["n0"]))
        assert_that(self.problems("n0")["unsafe-setup"]["severity"], equal_to("warning"))

    def test_node_without_state_joins_peers_that_run_the_setup(self):
        self.unsafe_units = {DB: UnsafeKind.STARTS_AT_BOOT}
        self.existing(SERVICE)
        self.restart("n0", stateless=True)
        assert_that(self.owners(), equal_to(["n0"]))
        assert_that([*self.problems("n0")], equal_to(["unsafe-setup"]))

    def test_node_without_state_does_not_bring_a_setup_that_its_peers_lack(self):
        self.launch(SERVICE)
        self.world["n0"].faults.unsafe_units[DB] = UnsafeKind.STARTS_AT_BOOT
        self.restart("n0", stateless=True)
        assert_that(self.owners(), equal_to(["n1"]))
        self.world["n0"].faults.unsafe_units.clear()
        self.world.run(2 * SETTLING)
        assert_that((self.owners(), self.problems("n0")), equal_to((["n0"], {})))

    def test_setup_that_appears_on_a_host_raises_the_alarm_and_stops_nothing(self):
        self.launch(SERVICE)
        began = self.world.now
        self.world["n0"].faults.unsafe_units[DB] = UnsafeKind.STARTS_AT_BOOT
        self.world.run(unsafe_watch.PERIOD)
        assert_that([*self.problems("n0")], equal_to(["unsafe-setup"]))
        assert_that(self.hooks_since(began), empty())

    def test_json_status_has_no_trouble_at_which_a_deployment_would_stop(self):
        self.existing(UNSAFE)
        self.printed()
        assert_that(self.on("n0", "status --json"), equal_to(0))
        printed = json.loads(self.printed())
        assert_that(printed["troubles"], empty())
        assert_that([one["code"] for one in printed["active_alarms"]], equal_to(["unsafe-setup"]))


class ChangeTests(UnsafeCase):
    def test_change_that_introduces_a_setup_is_refused(self):
        self.launch(SAFE)
        self.expect_refused(UNSAFE, '"standby": "role:slave"')
        self.expect_changed(ACCEPTED)
        self.expect_refused(UNSAFE, '"accept_unsafe": ["role-without-standby"]')

    def test_restart_of_all_nodes_does_not_introduce_a_setup(self):
        self.launch(SAFE)
        self.world.agree(UNSAFE)
        self.restart("n0", "n1", "n2")
        assert_that(self.world["n0"].running_node.config.unsafe, empty())
        assert_that(self.owners(), equal_to(["n0"]))

    def test_file_that_a_node_applies_by_itself_does_not_introduce_a_setup(self):
        self.launch(SAFE)
        for id in ("n1", "n2"):
            self.world[id].reboot()
        self.world.agree(UNSAFE)
        self.restart("n0", "n1")
        self.world.run(30)
        assert_that(self.world["n0"].running_node.config.unsafe, empty())

    def test_refusal_predicts_no_outage_that_a_forced_change_would_not_have(self):
        self.launch(SAFE)
        assert_that(self.change(UNSAFE), is_not(0))
        assert_that(self.printed(), is_not(contains_string("no node")))

    def test_reload_of_one_node_alone_does_not_introduce_a_setup(self):
        self.launch(SAFE)
        node = self.world["n0"].running_node
        unsafe = replace(node.config, unsafe=self.cluster(UNSAFE)["n0"].config.unsafe)
        error = self.assertRaises(ConfigError, node.reload, unsafe)
        assert_that(str(error), contains_string("unsafe: the"))

    def test_unrelated_change_commits_but_a_further_unsafe_unit_does_not(self):
        self.unsafe_units = dict.fromkeys((DB, "b.service"), UnsafeKind.WRAPPER_WITHOUT_VERIFY)
        self.existing(SERVICE)
        self.expect_changed(with_system(SERVICE, retry_after=7000))
        further = with_system(SERVICE, units=[*UNITS["units"], "b.service"])
        self.expect_refused(further, "unsafe: b.service")

    def test_renamed_system_keeps_its_setup(self):
        self.existing(UNSAFE)
        renamed = copy.deepcopy(UNSAFE)
        renamed["cluster"]["system"] = {"db": UNSAFE["cluster"]["system"]["ip"]}
        for id in ("n0", "n1"):
            renamed["servers"][id]["systems"] = ["db"]
        self.expect_changed(renamed)

    def launch_one_server_with_a_disk(self):
        self.unsafe_units = {MOUNT: UnsafeKind.UNFENCED_DISK}
        one_server = copy.deepcopy(SERVICE)
        for id in ("n1", "n2"):
            one_server["servers"][id]["systems"] = []
        self.launch(one_server)
        assert_that(self.owners(), equal_to(["n0"]))

    def test_disk_needs_a_fence_only_once_a_second_server_can_mount_it(self):
        self.launch_one_server_with_a_disk()
        self.expect_refused(SERVICE, f"unsafe: {MOUNT}")

    def test_second_server_of_a_disk_is_refused_before_it_joins(self):
        self.launch_one_server_with_a_disk()
        addition = "server add n3 10.0.9.9 --systems ip --yes"
        assert_that(self.on("n2", addition), is_not(0))
        assert_that(self.printed(), contains_string(f"unsafe: {MOUNT}"))
        assert_that(self.on("n2", f"{addition} --force"), equal_to(0), self.printed())
        self.world.run(5)
        assert_that(self.on("n2", "server add n4 10.0.9.8 --systems ip --yes"), equal_to(0))

    def test_system_is_refused_before_its_servers_join(self):
        self.launch(SAFE)
        further = copy.deepcopy(SAFE)
        system = UNSAFE["cluster"]["system"]["ip"] | {"data": ["192.0.2.77"]}
        further["cluster"]["system"]["db"] = system
        further["servers"]["n3"] = {"ip": "10.0.9.9", "systems": ["db"]}
        self.expect_refused(further, '"standby": "role:slave"')

    def test_unfenced_disk_must_not_lose_exclusive_too(self):
        self.unsafe_units = {MOUNT: UnsafeKind.UNFENCED_DISK}
        self.existing(SERVICE)
        self.expect_changed(with_system(SERVICE, exclusive=True))
        self.expect_refused(SERVICE, f"unsafe: {MOUNT}")

    def test_preview_gives_nothing_to_a_node_that_still_refuses_its_start(self):
        self.launch(UNSAFE)
        self.expect_changed(with_system(UNSAFE, retry_after=7000))
        assert_that(self.printed(), is_not(contains_string("to n0")))
        self.expect_changed(ACCEPTED)
        printed = self.printed()
        assert_that(printed, contains_string("to n0"))
        assert_that(printed, contains_string('["role-without-standby"]'))

    def test_further_server_may_share_a_setup_but_not_have_one_of_its_own(self):
        self.unsafe_units = {DB: UnsafeKind.WRAPPER_WITHOUT_VERIFY}
        two_servers = copy.deepcopy(SERVICE)
        two_servers["servers"]["n2"]["systems"] = []
        self.existing(two_servers)
        self.world["n2"].faults.unsafe_units = {DB: UnsafeKind.STARTS_AT_BOOT}
        self.expect_refused(SERVICE, f"unsafe: {DB}")
        self.world["n2"].faults.unsafe_units = dict(self.unsafe_units)
        self.expect_changed(SERVICE)


class AlertTests(AlertCase):
    def test_cluster_alerts_once(self):
        self.patch(problem_history, "REMINDER", 120.0)
        self.start(UNSAFE)
        self.world.run(200)
        for id in ("n1", "n2"):
            self.world[id].leave()
            self.world.run(5)
            self.world.start(id)
            self.world.run(60)
        (report,) = self.expect_severities("warning")
        assert_that(codes(report.problems), equal_to(["unsafe-setup"]))
