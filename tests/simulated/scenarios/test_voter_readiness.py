"""A change of voters does not make the owner depend on a voter that cannot renew its lease yet."""

from copy import deepcopy

from hamcrest import assert_that, empty, has_item, has_length, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.observer import WorldObserver
from flip.simulation.schedules import Schedule
from tests.simulated.campaign.fenced_changes import fenced_cluster
from tests.simulated.campaign.generator import generate
from tests.simulated.oracles.play import play
from tests.support.marks import first_tier
from tests.support.phrases import awaits_leases

MARKS = [first_tier]  # safety

CHANGE = 21  # seconds; shortly after a voter has returned


class Effects(WorldObserver):
    def __init__(self):
        self.stopped = []
        self.refusals = []

    def served_changed(self, machine, point, serves):
        if not serves and machine.world.now > CHANGE:
            self.stopped.append(machine.id)

    def refused(self, machine, reason):
        self.refusals.append(reason)


def effects_of(schedule):
    effects = Effects()
    play(schedule, lambda world: world.observe(effects))
    return effects


def raise_timeout(file):
    file["cluster"]["system"]["s"]["hook_timeout"] += 1


def remove_last_voter(file):
    file["cluster"]["system"]["s"]["voters"].pop()


def play_change(file, edit, *faults):
    """Return the effects of an edit at `CHANGE`, in a cluster that already has a revision."""
    first = deepcopy(file)
    raise_timeout(first)
    second = deepcopy(first)
    edit(second)
    faults = ("apply first@6", *faults, f"apply second@{CHANGE}")
    return effects_of(Schedule(file, 1, 28, faults, files={"first": first, "second": second}))


def change_after(*faults, edit=remove_last_voter, voters=("n1", "n2", "n3")):
    file = fenced_cluster(5)
    file["cluster"]["system"]["s"] |= {"voters": list(voters), "failback": "manual"}
    return play_change(file, edit, *faults)


MISSED_FAILOVER = "reboot n0@8-28", "reboot n2@8-20"


class VoterReadinessTests(SynchronousTestCase):
    def assert_waited(self, effects):
        assert_that(effects.stopped, empty())
        assert_that(list(filter(awaits_leases, effects.refusals)), has_length(1))

    def test_change_waits_for_a_former_owner_that_reserves_its_own_lease(self):
        assert_that(effects_of(generate(9100719)).stopped, not_(has_item("n1")))

    def test_change_waits_for_a_voter_that_missed_a_failover(self):
        self.assert_waited(change_after(*MISSED_FAILOVER))

    def test_change_waits_for_a_voter_that_lost_its_state(self):
        self.assert_waited(change_after("restart-empty n2@19.5"))

    def test_removal_of_a_default_voter_waits_too(self):
        file = fenced_cluster(3)
        del file["cluster"]["system"]["s"]["voters"]
        effects = play_change(file, lambda file: file["servers"].pop("n2"), "restart-empty n1@19.5")
        self.assert_waited(effects)

    def test_voter_that_reserves_the_lease_of_the_owner_does_not_object(self):
        assert_that(change_after("reboot n2@19-20").refusals, empty())

    def test_removed_voter_does_not_object(self):
        assert_that(change_after(*MISSED_FAILOVER, voters=("n1", "n3", "n2")).refusals, empty())

    def test_other_changes_do_not_wait(self):
        assert_that(change_after(*MISSED_FAILOVER, edit=raise_timeout).refusals, empty())
