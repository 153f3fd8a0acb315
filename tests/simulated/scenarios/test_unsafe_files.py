"""The unsafe set-ups of keys, VIPs and witnesses in a running cluster."""

import copy
import json

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not

from flip.monitoring import unsafe_watch
from flip.monitoring.reports.status import status
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, larger
from tests.simulated.scenarios.unsafe_case import SERVICE, UnsafeCase, silent_systemd, with_system
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

WEAK_KEY = "tulips"
STRONG_KEY = "q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeRf9OiVt4KxWn8="
WEAK = larger(3, 1, key=WEAK_KEY)
STRONG = WEAK | {"key": STRONG_KEY}
WITNESS = {"witness": {"ping": ["10.0.0.254"]}}


def accepting(description, *kinds):
    return description | {"cluster": description["cluster"] | {"accept_unsafe": [*kinds]}}


class KeyCase(UnsafeCase):
    has_readable_key = False

    def cluster(self, description, seed=1):
        world = super().cluster(description, seed)
        for machine in world.machines.values():
            machine.faults.guards_key = True
            machine.faults.has_readable_key = self.has_readable_key
        return world

    def expect_serving(self, *alarms):
        assert_that((len(self.owners()), [*self.problems("n0")]), equal_to((1, [*alarms])))


class WeakKeyTests(KeyCase):
    def test_new_cluster_serves_nothing_and_discloses_nothing(self):
        self.launch(WEAK)
        assert_that(self.owners(), empty())
        assert_that(self.problems("n0")["start-refused"]["text"], contains_string("flip keygen"))
        report = json.dumps(status(self.world["n0"].running_node.parts))
        assert_that(report, is_not(contains_string(WEAK_KEY)))

    def test_new_node_serves_nothing_while_its_examination_has_no_result(self):
        self.patch(SimulatedHost, "unsafe_units", silent_systemd)
        description = copy.deepcopy(SERVICE) | {"key": WEAK_KEY}
        description["cluster"]["system"]["vip"] = ADDRESSES | {"data": ["192.0.2.77"]}
        description["servers"]["n0"]["systems"] = ["ip", "vip"]
        self.launch(description)
        assert_that(self.problems("n0"), has_item("start-refused"))
        assert_that(self.hooks_since(0), is_not(has_item(has_item("alive"))))

    def test_change_to_a_new_key_names_the_remaining_step(self):
        self.launch(WEAK)
        self.expect_changed(STRONG)
        assert_that(
            " ".join(self.printed().split()), contains_string("the weak key stays accepted")
        )

    def test_restart_with_a_new_key_starts_the_cluster(self):
        self.launch(WEAK)
        self.world.agree(STRONG)
        self.restart("n0", "n1", "n2")
        self.expect_serving()

    def test_new_key_in_every_file_and_a_reload_start_the_cluster(self):
        self.launch(WEAK)
        self.world.agree(STRONG)
        assert_that(self.on("n0", "reload"), equal_to(0), self.printed())
        self.world.run(SETTLING)
        self.expect_serving()
        self.drop()

    def test_previous_key_fails_health_but_does_not_stop_a_deployment(self):
        self.existing(WEAK)
        self.rotate()
        self.printed()
        self.on("n0", "status --json")
        report = json.loads(self.printed())
        assert_that(report["troubles"], empty())
        assert_that(json.dumps(report["active_alarms"]), contains_string("previous-key-accepted"))
        assert_that(self.on("n0", "health"), equal_to(1))
        assert_that(self.printed(), contains_string("n0, n1, n2"))

    def rotate(self):
        assert_that(self.on("n0", "key --rotate --yes"), equal_to(0), self.printed())
        self.world.run(SETTLING)

    def drop(self):
        assert_that(self.on("n0", "key --drop --yes"), equal_to(0), self.printed())
        self.world.run(SETTLING)

    def test_rotation_starts_a_refused_cluster(self):
        self.launch(WEAK)
        self.rotate()
        assert_that(self.owners(), empty())
        self.drop()
        self.expect_serving()

    def test_alarm_lasts_until_the_weak_key_is_dropped(self):
        self.existing(WEAK)
        began = self.world.now
        self.rotate()
        text = self.problems("n0")["unsafe-setup"]["text"]
        assert_that(text, contains_string("--drop"))
        assert_that(text, is_not(contains_string("--rotate")))
        self.drop()
        self.expect_serving()
        assert_that(self.hooks_since(began), empty())

    def test_servers_can_be_added_and_removed_during_a_rotation(self):
        self.existing(WEAK)
        self.rotate()
        for change in ("add n3 10.0.9.9", "remove n3"):
            assert_that(self.on("n0", f"server {change} --yes"), equal_to(0), self.printed())
            self.world.run(5)

    def test_rotation_by_lists_of_keys_commits(self):
        self.existing(WEAK)
        for keys in ([WEAK_KEY, STRONG_KEY], [STRONG_KEY, WEAK_KEY], STRONG_KEY):
            self.expect_changed(WEAK | {"key": keys})
        self.drop()
        self.expect_serving()

    def test_unrelated_change_commits_but_a_different_weak_key_does_not(self):
        self.existing(WEAK)
        self.expect_changed(with_system(WEAK, retry_after=7000))
        self.expect_refused(WEAK | {"key": "roses"}, "key: unsafe:")

    def test_weak_key_cannot_be_added(self):
        self.launch(STRONG)
        self.expect_refused(STRONG | {"key": [STRONG_KEY, WEAK_KEY]}, "key: unsafe:")


class ReadableKeyTests(KeyCase):
    has_readable_key = True

    def chmod(self):
        for machine in self.world.machines.values():
            machine.faults.has_readable_key = False

    def test_chmod_admits_a_refused_node(self):
        self.launch(STRONG)
        assert_that(self.owners(), empty())
        assert_that(self.problems("n0")["start-refused"]["text"], contains_string("chmod o-r"))
        self.chmod()
        self.world.run(SETTLING)
        self.expect_serving()

    def test_unrelated_change_commits_and_chmod_clears_the_alarm(self):
        self.existing(STRONG)
        self.expect_changed(with_system(STRONG, retry_after=7000))
        self.expect_serving("unsafe-setup")
        self.chmod()
        self.world.run(unsafe_watch.PERIOD + unsafe_watch.WAITING_PERIOD)
        self.expect_serving()

    def test_cluster_can_accept_it_but_not_forget_that(self):
        self.existing(STRONG)
        self.expect_changed(accepting(STRONG, "readable-key"))
        assert_that(self.printed(), contains_string("accept_unsafe"))
        self.expect_serving()
        self.expect_refused(STRONG, '"accept_unsafe": ["readable-key"] to "cluster"')

    def test_accepting_it_does_not_accept_a_weak_key(self):
        self.launch(accepting(WEAK, "readable-key"))
        assert_that(self.owners(), empty())


class ExposedKeyTests(KeyCase):
    """The key becomes readable while the node runs."""

    edited = with_system(STRONG, retry_after=7000)

    def setUp(self):
        super().setUp()
        self.launch(STRONG)
        self.world["n0"].faults.has_readable_key = True

    def test_reload_is_refused_until_the_chmod_also_after_the_alarm(self):
        for pause in (0, 2 * unsafe_watch.PERIOD):
            self.world.run(pause)
            assert_that(self.reload_file(self.edited), is_not(0))
            assert_that(self.printed(), contains_string("chmod o-r"))
        assert_that((self.stored().number, len(self.owners())), equal_to((0, 1)))
        assert_that(self.problems("n0"), has_item("unsafe-setup"))
        self.world["n0"].faults.has_readable_key = False
        assert_that(self.reload_file(self.edited), equal_to(0), self.printed())

    def test_other_changes_commit(self):
        self.expect_changed(self.edited)

    def test_reload_can_accept_it(self):
        assert_that(self.reload_file(accepting(STRONG, "readable-key")), equal_to(0))

    def test_file_need_not_repeat_a_committed_acceptance(self):
        self.expect_changed(accepting(STRONG, "readable-key"))
        assert_that(self.reload_file(STRONG), equal_to(0), self.printed())

    def test_restarted_node_serves_and_reloads(self):
        self.restart("n0", "n1", "n2")
        self.expect_serving("unsafe-setup")
        assert_that(self.reload_file(self.edited), equal_to(0), self.printed())


class NewerKindTests(UnsafeCase):
    """The kinds that 0.5.0 allowed."""

    def test_nodes_without_state_serve_and_warn(self):
        self.launch(larger(3, 1, quorum=1))
        for machine in self.world.machines.values():
            machine.faults.has_readable_secret = True
        self.restart("n0", "n1", "n2", stateless=True)
        alarms = self.world["n0"].running_node.parts.alarms.active()
        kinds = [alarm.detail.partition("/")[0] for alarm in alarms]
        assert_that(kinds, equal_to(["minority-quorum", "readable-secret"]))
        assert_that((len(self.owners()), [*self.problems("n0")]), equal_to((1, ["unsafe-setup"])))

    def test_reload_is_refused_once_a_secret_has_become_readable(self):
        self.launch(STRONG)
        self.world["n0"].faults.has_readable_secret = True
        assert_that(self.reload_file(with_system(STRONG, retry_after=7000)), is_not(0))
        assert_that(self.printed(), contains_string("chmod o-r"))

    def test_review_refuses_a_minority_quorum_unless_it_is_accepted(self):
        self.launch(larger(4, 1))
        minority = larger(4, 1, quorum=2)
        self.expect_refused(minority, "quorum: unsafe: 2 of 4")
        self.expect_changed(accepting(minority, "minority-quorum"))


def with_vips(**data):
    description = larger(3, 1)
    systems = {name: ADDRESSES | {"data": vips} for name, vips in data.items()}
    description["cluster"]["system"] = systems
    for server in description["servers"].values():
        server["systems"] = [*systems]
    return description


class SharedVipTests(UnsafeCase):
    def test_data_add_is_refused(self):
        self.launch(with_vips(mail=["192.0.2.11"], web=["192.0.2.10"]))
        assert_that(self.on("n0", "data add mail 192.0.2.10/24 --yes"), is_not(0))
        printed = self.printed()
        assert_that(printed, contains_string("system.mail.data: unsafe: this system shares"))
        assert_that(printed, is_not(contains_string("system.web.data: unsafe")))

    def test_each_pair_of_systems_has_one_alarm(self):
        first, second = ["192.0.2.10"], ["192.0.2.11"]
        self.existing(with_vips(a=first, b=first, c=second, d=second))
        alarms = status(self.world["n0"].running_node.parts)["active_alarms"]
        subjects = [alarm["subject"] for alarm in alarms if alarm["code"] == "unsafe-setup"]
        assert_that(sorted(subjects), equal_to(["a/vip-in-two-systems", "c/vip-in-two-systems"]))

    def test_shared_vip_survives_a_rename_but_allows_no_further_one(self):
        both = ["192.0.2.10", "192.0.2.11"]
        self.existing(with_vips(a=both, b=both[:1]))
        self.expect_changed(with_vips(z=both, b=both[:1]))
        self.expect_refused(with_vips(z=both, b=both), "unsafe: this system shares")
        self.expect_refused(with_vips(z=both, b=both[:1], c=both[:1]), "unsafe: this system shares")
        self.expect_changed(with_vips(z=both[1:], b=both[:1]))


class WitnessTests(UnsafeCase):
    def test_fourth_server_is_refused(self):
        self.launch(larger(3, 1) | WITNESS)
        assert_that(self.on("n0", "server add n3 10.0.9.9 --yes"), is_not(0))
        assert_that(self.printed(), contains_string("witness: unsafe:"))

    def test_removal_of_the_fifth_server_is_refused(self):
        self.launch(larger(5, 1) | WITNESS)
        assert_that(self.on("n0", "server remove n4 --yes"), is_not(0))
        assert_that(self.printed(), contains_string("witness: unsafe:"))

    def test_reload_cannot_add_it_but_a_restart_serves(self):
        self.launch(larger(4, 1))
        assert_that(self.reload_file(larger(4, 1) | WITNESS), is_not(0))
        assert_that(self.printed(), contains_string("witness: unsafe:"))
        assert_that(self.stored().lacks_witness, equal_to(True))
        self.restart("n0", "n1", "n2", "n3")
        assert_that((len(self.owners()), [*self.problems("n0")]), equal_to((1, ["unsafe-setup"])))
        assert_that(self.stored().lacks_witness, equal_to(False))

    def test_reload_cannot_bring_it_back(self):
        self.existing(larger(4, 1) | WITNESS)
        assert_that(self.reload_file(larger(4, 1)), equal_to(0), self.printed())
        assert_that(self.stored().lacks_witness, equal_to(True))
        assert_that(self.reload_file(larger(4, 1) | WITNESS), is_not(0))

    def test_existing_cluster_can_change_and_shrink(self):
        self.existing(larger(4, 1) | WITNESS)
        self.expect_changed(with_system(larger(4, 1), retry_after=7000))
        assert_that(self.on("n0", "server remove n3 --yes"), equal_to(0), self.printed())
        self.world.run(SETTLING)
        assert_that(self.problems("n0"), empty())
