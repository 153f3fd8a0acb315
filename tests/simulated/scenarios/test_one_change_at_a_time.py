"""While a change is stopping a fenced resource, its system's voters and resources stay (E15)."""

import copy
import math

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_properties,
    instance_of,
    is_in,
    less_than,
    not_,
)

from flip.config.changes.server_references import restricted
from flip.control.postponement import Postponement
from flip.errors import LeasesPending, StopInProgress
from flip.simulation.distributions import Uniform
from flip.simulation.hook_runs import HOOK_TIME
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ONE, TWO, system
from tests.simulated.scenarios.fence_case import FAILOVER, FENCED, HEIR, OWNER, FenceTestCase
from tests.simulated.scenarios.verdict_case import report
from tests.support.marks import first_tier

ARBITER = "flip2"
STOP = 50  # seconds
UNFENCED = {key: FENCED[key] for key in ("exclusive", "type", "data", "order")}


def systems(file):
    return file["cluster"]["system"]


def settings(file):
    """Return the fenced system under its present name."""
    return next(value for name, value in systems(file).items() if name.startswith("ip"))


def rename(file, prefix="ip"):
    old = next(name for name in systems(file) if name.startswith(prefix))
    systems(file)[f"{old}x"] = systems(file).pop(old)
    for server in file["servers"].values():
        listed = server.get("systems", [])
        server["systems"] = [f"{old}x" if name == old else name for name in listed]


def regroup(file):
    settings(file)["data"] = [{"id": "web", "members": [ONE]}]


def add_data(file):
    settings(file)["data"].append(TWO)


def drop_voter(file):
    settings(file)["voters"] = [OWNER, HEIR]


def drop_fence(file):
    del settings(file)["fence"]
    settings(file)["hook_timeout"] = 2000


def unlist_owner(file):
    file["servers"][OWNER]["systems"] = []
    settings(file)["order"] = [HEIR]


def remove(id):
    def edit(file):
        del file["servers"][id]
        file.update(restricted(file, file["servers"]))

    return edit


class StoppingCase(FenceTestCase):
    def begin_stop(self, *edits, file=None, **more):
        self.start(file, **more)
        self.world.run(FAILOVER)
        self.slow(STOP)
        self.commit(*edits, through=OWNER)
        self.world.run(2)
        self.owner.hooks.duration = HOOK_TIME

    def edited(self, *edits):
        file = copy.deepcopy(self.file)
        for edit in edits:
            edit(file)
        return file

    def attempt(self, *edits, through=HEIR, **options):
        return changes.apply(self.world, through, self.edited(*edits), **options)

    def commit(self, *edits, **options):
        assert_that(self.attempt(*edits, **options), has_entries(outcome="decided"))
        self.file = self.edited(*edits)
        self.world.agree(self.file)

    @property
    def revision(self):
        return self.heir.node.parts.consensus.revision

    def expect_wait(self, *edits, **options):
        waits = has_properties(awaited=contains_string(f"{OWNER} to stop"), patience=math.inf)
        assert_that(self.attempt(*edits, **options), all_of(instance_of(StopInProgress), waits))

    def expect_wait_and_commit(self, *edits):
        """Run a change as the control socket does."""
        self.expect_wait(*edits)
        file = self.edited(*edits)
        node = self.heir.node
        answers = []
        postponement = Postponement(node.parts.clock, lambda text: None)
        postponement.run(lambda: node.parts.config_commands.apply({"file": file})).addBoth(
            answers.append
        )
        self.world.run_until(lambda: answers, 2 * STOP)
        assert_that(answers[0], has_entries(outcome="decided"))
        self.world.agree(file)
        self.world.run(2 * FAILOVER)
        assert_that([*self.owner.resources.served, *self.heir.resources.served], not_(empty()))
        assert_that(self.resets.machines, empty())


@first_tier  # guarantees
class WaitingTests(StoppingCase):
    def test_changes_of_voters_resources_and_servers_wait_even_if_forced(self):
        self.begin_stop(rename)
        for edit in (rename, regroup, add_data, drop_voter, remove(ARBITER), remove(OWNER)):
            self.expect_wait(edit, force=True)

    def test_change_of_voters_also_waits_for_the_leases_after_the_stop(self):
        self.begin_stop(regroup)
        self.expect_wait_and_commit(drop_voter)

    def test_running_voters_that_lack_the_last_revision_do_not_end_the_wait(self):
        self.start()
        self.owner.faults.cannot_switch = True
        self.world[ARBITER].faults.cannot_switch = True
        self.commit(add_data)
        assert_that(self.attempt(drop_voter, force=True), instance_of(LeasesPending))

    def test_rename_waits_for_a_removed_owner(self):
        self.begin_stop(remove(OWNER), voters=[OWNER, HEIR, ARBITER])
        self.world.run(FAILOVER)
        self.expect_wait_and_commit(rename)

    def test_rename_waits_for_an_unlisted_owner_that_is_no_voter(self):
        self.begin_stop(unlist_owner, voters=[HEIR, ARBITER])
        self.expect_wait_and_commit(rename)

    def test_rename_waits_after_the_removal_of_the_fence(self):
        self.begin_stop(drop_fence)
        self.expect_wait_and_commit(rename)

    def test_preview_warns_of_the_wait_and_refuses_nothing(self):
        self.begin_stop(drop_fence)
        warning = contains_exactly(contains_string(f"{OWNER} to stop"))
        assert_that(self.attempt(rename, dry=True), has_entries(doubts=warning, refusals=empty()))

    def test_node_that_starts_a_different_data_point_is_not_awaited(self):
        self.begin_stop(
            lambda file: settings(file).update(data=[ONE]), data=[ONE, TWO], hook_concurrency=2
        )
        self.heir.hooks.duration = Uniform(STOP, STOP)
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(self.heir.node.parts.reconciler.claims, FAILOVER)
        assert_that(self.attempt(add_data), has_properties(awaited=f"{OWNER} to stop ip"))

    def test_reload_waits(self):
        self.begin_stop(unlist_owner)
        refusal = changes.reload(self.world, HEIR, self.edited(regroup))
        assert_that(refusal, instance_of(StopInProgress))

    def test_removed_voter_stays_a_member_until_the_stop_has_ended(self):
        self.begin_stop(rename, remove(ARBITER), voters=[OWNER, HEIR, ARBITER])
        self.world.run(STOP - 5)
        assert_that(ARBITER, is_in(self.revision.members))
        self.world.run_until(lambda: ARBITER not in self.revision.members, 2 * FAILOVER)
        assert_that(self.resets.machines, empty())

    def test_owner_that_has_not_applied_the_change_keeps_the_barrier(self):
        self.start()
        self.owner.faults.cannot_switch = True
        self.commit(unlist_owner)
        self.world.run(5)
        assert_that(self.attempt(regroup), instance_of(StopInProgress))

    def test_stop_that_outlasts_its_timeout_ends_the_wait_with_advice(self):
        self.begin_stop(rename, hook_timeout=10_000)
        self.slow(STOP)
        self.world.run(FAILOVER)
        refusal = self.attempt(regroup)
        assert_that(refusal, has_properties(patience=0))
        advice = contains_string(f"'flip status' on {OWNER}")
        assert_that(str(refusal), all_of(advice, not_(contains_string("--force"))))


class UnaffectedTests(StoppingCase):
    def test_hooks_and_timeouts_can_be_repaired(self):
        self.begin_stop(rename)
        self.commit(lambda file: settings(file).update(hook_timeout=90_000, down="ip_up"))

    def test_longer_timeout_lets_the_stop_under_the_former_name_succeed(self):
        self.begin_stop(rename, hook_timeout=10_000)
        self.slow(20)
        self.world.run(FAILOVER)
        self.commit(lambda file: settings(file).update(hook_timeout=40_000))
        self.world.run_until(lambda: not self.revision.fences, STOP)
        assert_that(self.resets.machines, empty())

    def test_key_can_be_revoked(self):
        self.begin_stop(rename, remove(ARBITER))
        self.commit(lambda file: file.update(key="a new key that is long enough"))
        dropping = self.heir.node.parts.key_command.drop_key({"force": True})
        assert_that(changes.outcome(self.world, dropping), has_entries(outcome="decided"))
        assert_that(self.revision.fences, not_(empty()))

    def test_other_system_is_renamed_and_served_again_during_the_stop(self):
        file = system(**FENCED)
        systems(file)["db"] = settings(file) | {"data": [TWO], "order": [HEIR, OWNER]}
        for id in (OWNER, HEIR):
            file["servers"][id]["systems"] = ["ip", "db"]
        self.begin_stop(rename, file=file)
        self.commit(lambda file: rename(file, "db"))
        self.world.run_until(lambda: self.heir.resources.whole(("dbx", TWO)), 5)
        self.expect_wait(regroup)

    def test_server_that_is_confirmed_down_can_be_removed(self):
        self.begin_stop(rename)
        self.inject(f"kill {ARBITER}@T")
        self.world.run(FAILOVER)
        self.expect_wait(remove(ARBITER))
        self.heir.node.parts.membership.confirm_down([ARBITER])
        self.commit(remove(ARBITER))
        self.world.run_until(lambda: ARBITER not in self.revision.members, FAILOVER)

    def test_forced_reconfiguration_does_not_wait(self):
        self.begin_stop(rename)
        self.inject(f"kill {OWNER},{ARBITER}@T")
        self.world.run(8)
        assert_that(self.attempt(regroup), has_properties(patience=less_than(math.inf)))
        self.heir.node.parts.membership.confirm_down([OWNER, ARBITER])
        self.commit(remove(OWNER), regroup, lambda file: file.pop("quorum", None))
        self.world.run(1)
        self.commit(remove(ARBITER))
        self.world.run_until(lambda: self.heir.resources.served, 3 * FAILOVER)

    def test_confirmation_ends_the_wait_for_lost_voters(self):
        file = system(**FENCED, voters=[OWNER, HEIR, ARBITER])
        file["servers"] |= {f"flip{n}": {"ip": f"10.9.9.{n}", "port": 2200} for n in (3, 4)}
        self.begin_stop(rename, file=file | {"quorum": 3})
        self.inject(f"kill {OWNER},{ARBITER}@T")
        self.world.run(3 * FAILOVER)
        refusal = self.attempt(regroup)
        assert_that(refusal.patience, less_than(math.inf))
        assert_that(str(refusal), contains_string(f"flip confirm-down {OWNER} {ARBITER}"))
        self.heir.node.parts.membership.confirm_down([OWNER, ARBITER])
        confirmed_at = self.world.now
        self.world.run_until(lambda: not self.revision.fences, 2 * FAILOVER)
        assert_that(self.heir.config.systems["ipx"].lease, less_than(self.world.now - confirmed_at))

    def test_step_that_has_to_wait_does_not_delay_the_end_of_a_barrier(self):
        """The removed server stays for the long lease of a system in which it still votes."""
        file = system(**FENCED, voters=[OWNER, HEIR])
        systems(file)["db"] = FENCED | {"alive": "ip_up", "down": "ip_down", "data": [TWO]}
        systems(file)["db"]["lease"] = 17_000
        for id in (OWNER, HEIR):
            file["servers"][id]["systems"] = ["ip", "db"]
        self.start(file)
        self.slow(4)
        self.commit(rename, remove(ARBITER))
        self.world.run_until(lambda: not self.revision.fences, 10)
        assert_that(ARBITER, is_in(self.revision.members))

    def test_system_without_a_fence_changes_again_at_once(self):
        self.start(system(exclusive=True, type="failover", data=[ONE], order=[OWNER, HEIR]))
        self.commit(rename)
        self.commit(regroup)
        assert_that(self.revision.file, equal_to(self.file))


class MostVotersLostTests(StoppingCase):
    """The manual's recovery when most servers remain, so that no reconfiguration is forced."""

    SETTINGS = FENCED

    def setUp(self):
        super().setUp()
        file = system(**self.SETTINGS, voters=[OWNER, HEIR, ARBITER])
        file["servers"] |= {f"flip{n}": {"ip": f"10.9.9.{n}", "port": 2200} for n in (3, 4)}
        del file["quorum"]
        self.start(file)
        self.owner.reboot()
        self.world[ARBITER].reboot()
        self.world.run(FAILOVER)
        self.heir.node.parts.membership.confirm_down([OWNER, ARBITER])

    def test_refusal_names_the_recovery(self):
        refusal = str(self.attempt(remove(OWNER)))
        assert_that(refusal, contains_string("replace their hosts"))
        assert_that(refusal, contains_string("rename the system"))

    def test_preview_of_a_rename_says_that_lost_voters_prolong_the_outage(self):
        warnings = "\n".join(self.attempt(rename, dry=True)["doubts"])
        assert_that(warnings, contains_string("confirm them down"))

    def test_one_new_host_restores_the_service(self):
        self.world[ARBITER].lose_disk()
        self.world[ARBITER].start(self.world.configuration_of(ARBITER))
        self.world.run_until(lambda: self.heir.resources.served, 3 * FAILOVER)
        self.world.run(FAILOVER)
        self.commit(remove(OWNER))

    def test_renamed_system_can_have_new_voters(self):
        def replace_voters(file):
            settings(file)["voters"] = [HEIR, "flip3", "flip4"]

        self.commit(rename, replace_voters, remove(OWNER), remove(ARBITER))
        self.world.run_until(lambda: self.heir.resources.served, 3 * FAILOVER)


class MostVotersLostWithoutFenceTests(MostVotersLostTests):
    SETTINGS = UNFENCED


class ReportTests(StoppingCase):
    def alarm_after_reload(self, edit):
        changes.reload(self.world, HEIR, self.edited(edit))
        return report(self.world, HEIR, "config-uncommitted")

    def test_reload_that_waits_for_a_stop_is_not_reported_as_failed(self):
        self.begin_stop(unlist_owner)
        alarm = self.alarm_after_reload(regroup)
        assert_that(alarm, all_of(contains_string("to stop ip"), contains_string("by itself")))
        assert_that(alarm, not_(contains_string("Nothing was changed")))

    def test_reload_that_waits_for_leases_is_not_reported_as_failed(self):
        self.start()
        self.commit(add_data)
        assert_that(self.alarm_after_reload(drop_voter), contains_string("by itself"))

    def test_reload_after_a_failed_stop_keeps_its_advice(self):
        self.begin_stop(unlist_owner, hook_timeout=10_000)
        self.slow(50)
        self.world.run(FAILOVER)
        assert_that(self.alarm_after_reload(regroup), contains_string("flip retry"))

    def test_outage_is_blamed_on_the_stop_and_not_on_an_invited_server(self):
        self.begin_stop(rename, remove(OWNER))
        invited = {"ip": "10.9.9.3", "port": 2200, "systems": ["ipx"]}
        answer = self.attempt(lambda file: file["servers"].update(flip3=invited))
        assert_that(answer, has_entries(outcome="decided"))
        alarm = report(self.world, HEIR, "unserved")
        assert_that(alarm, all_of(contains_string("stop"), not_(contains_string("flip3"))))
