"""Changes on one side of a partition, while an owner with `hold` keeps its lease on the other.

The invariant `Exclusive` fails each of these tests as soon as there are two owners.
"""

import copy

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_key,
    not_,
)

from flip.cluster.leases.lease import kept
from flip.errors import LeasesPending
from flip.monitoring.reports.status import status
from flip.simulation.faults import read
from tests.simulated.scenarios.case import confirm
from tests.simulated.steps import await_end
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    with_data,
    with_servers,
    with_system,
)

MARKS = [first_tier]  # guarantees

VIP = "192.0.2.10"
LEASE = 20
RETENTION = kept(LEASE)
VERDICT = 5  # seconds until the nodes that are cut off have been voted down
OWNER, NEIGHBOUR, HEIR = "n0", "n1", "n2"
MINORITY = [OWNER, NEIGHBOUR]
MAJORITY = [HEIR, "n3", "n4"]
NEW_HOST = {"ip": "10.0.0.9", "port": 2200}


def holding(voters):
    """Return a file with five servers, of which the first three may serve the VIP."""
    file = with_data(addresses(5), VIP)
    file = with_servers(file, n3={"systems": []}, n4={"systems": []})
    settings = {"exclusive": True, "on_isolation": "hold", "lease": 1000 * LEASE}
    return with_system(file, type="failover", voters=voters, **settings)


def renamed(file, voters=MAJORITY):
    file = copy.deepcopy(file)
    systems = file["cluster"]["system"]
    systems["web"] = systems.pop("ip") | {"voters": voters}
    for server in file["servers"].values():
        server["systems"] = ["web"] if server["systems"] else []
    return file


class HoldChangeCase(ReconfigurationCase):
    def serve(self, file=None):
        self.running(file or holding([*MINORITY, HEIR]))
        self.world.run_until(self.world[OWNER].held, 2 * RETENTION)
        self.world.run(RETENTION)

    def cut_off(self, ids):
        self.world.cut(ids, [id for id in self.world.machines if id not in ids])
        self.world.run(VERDICT)

    def reconnect(self, ids):
        network = self.world.network
        network.heal(self.world.addresses(*ids), self.world.addresses(*MAJORITY))
        network.heal(self.world.addresses(*MAJORITY), self.world.addresses(*ids))

    def commit(self, file, **options):
        answer = self.apply(file, HEIR, **options)
        assert_that(answer, has_entries(outcome="decided"))
        return answer

    def members(self):
        return sorted(self.node(HEIR).committed.members)

    def owners(self):
        return [id for id, machine in self.world.machines.items() if machine.resources.served]

    def expect_owner_to_keep_it(self):
        self.world.run(RETENTION + VERDICT)
        assert_that(self.owners(), equal_to([OWNER]))

    def await_owner(self, id):
        self.world.run_until(lambda: self.owners() == [id], 3 * RETENTION)

    def power_off_and_confirm(self, ids):
        for id in ids:
            self.world[id].reboot()
        confirm(self.world, HEIR, *ids)

    def expect_refusal_until_confirmed(self, file):
        refusals = has_item(contains_string("flip confirm-down n1"))
        preview = self.apply(file, HEIR, dry=True)
        assert_that(preview, has_entries(refusals=refusals, risks_two_owners=True))
        self.power_off_and_confirm([NEIGHBOUR])
        assert_that(self.apply(file, HEIR, dry=True)["refusals"], empty())


class RemovedVoterTests(HoldChangeCase):
    """The owner and a second voter are cut off, and are removed as the system is renamed."""

    def setUp(self):
        self.serve()
        self.cut_off(MINORITY)
        self.answer = self.commit(renamed(with_servers(self.file, n0=None, n1=None)))

    def test_they_count_until_they_have_applied_the_revision(self):
        self.expect_owner_to_keep_it()
        self.reconnect(MINORITY)
        self.await_owner(HEIR)
        self.world.run_until(lambda: self.members() == MAJORITY, RETENTION)

    def test_they_count_until_they_are_confirmed_down(self):
        self.expect_owner_to_keep_it()
        self.power_off_and_confirm(MINORITY)
        self.world.run_until(lambda: self.members() == MAJORITY, VERDICT)
        self.await_owner(HEIR)
        assert_that(self.alarms(HEIR), not_(has_key("voters-awaited")))

    def test_return_of_one_voter_ends_the_lease(self):
        self.world.cut([OWNER], [NEIGHBOUR])
        self.reconnect([NEIGHBOUR])
        self.await_owner(HEIR)
        self.world.run_until(lambda: self.members() == MAJORITY, RETENTION)

    def test_review_and_alarm_name_the_awaited_voters(self):
        assert_that(self.answer["doubts"], has_item(contains_string("flip confirm-down n0 n1")))
        self.world.run(VERDICT)
        for id in MAJORITY:
            assert_that(self.alarms(id), has_entries({"voters-awaited": contains_string("n0, n1")}))

    def test_outage_has_the_remedy_of_that_alarm(self):
        self.world.run(VERDICT)
        troubles = status(self.node(HEIR).parts)["troubles"]
        remedy = contains_string("flip confirm-down n0 n1")
        assert_that(troubles, has_item(has_entries(code="unserved", cure=remedy)))

    def test_new_host_may_not_answer_for_one_of_them(self):
        invited = with_servers(self.committed(HEIR), n1=NEW_HOST)
        self.expect_refusal_until_confirmed(invited)


class NewAddressTests(HoldChangeCase):
    def test_new_host_may_not_answer_for_a_voter_that_may_be_renewing(self):
        self.serve()
        self.cut_off(MINORITY)
        self.expect_refusal_until_confirmed(with_servers(self.file, n1=NEW_HOST))

    def test_voter_that_has_stopped_may_have_started_again_behind_the_partition(self):
        self.serve()
        self.world[NEIGHBOUR].leave()
        await_end(self.world, self.world[NEIGHBOUR], VERDICT)
        self.cut_off(MINORITY)
        self.world[NEIGHBOUR].start()
        self.expect_refusal_until_confirmed(with_servers(self.file, n1=NEW_HOST))

    def test_single_absent_voter_may_get_a_new_address(self):
        self.serve()
        self.cut_off([NEIGHBOUR])
        preview = self.apply(with_servers(self.file, n1=NEW_HOST), HEIR, dry=True)
        assert_that(preview["refusals"], empty())


class BarrierTests(HoldChangeCase):
    def test_removed_owner_keeps_its_lease_through_a_later_rename(self):
        """No server of the barrier holds anything, which must not pass for a release."""
        self.serve()
        self.cut_off([OWNER])
        file = with_system(with_servers(self.file, n0=None), voters=[NEIGHBOUR, HEIR])
        self.commit(file)
        self.world.run_until(lambda: OWNER not in self.members(), VERDICT)
        self.commit(renamed(file, voters=[NEIGHBOUR, HEIR]))
        assert_that(self.owners(), equal_to([OWNER]))
        assert_that(self.alarms(HEIR), not_(has_key("voters-awaited")))
        self.await_owner(NEIGHBOUR)

    def test_system_whose_servers_are_all_replaced(self):
        """The members run no such system until a new server joins, so no voters are compared."""
        self.serve(with_servers(holding([*MINORITY, HEIR]), n2={"systems": []}))
        self.cut_off(MINORITY)
        newcomer = NEW_HOST | {"systems": ["ip"]}
        file = with_system(with_servers(self.file, n0=None, n1=None, n5=newcomer), voters=MAJORITY)
        self.commit(file)
        self.world.install("n5", self.world.configure(file))
        self.world.cut(MINORITY, ["n5"])
        self.world["n5"].retired = False
        self.restart("n5", file)
        self.expect_owner_to_keep_it()
        self.power_off_and_confirm(MINORITY)
        self.await_owner("n5")

    def test_voters_that_are_confirmed_down_need_not_be_removed(self):
        self.serve()
        self.cut_off(MINORITY)
        self.commit(renamed(self.file))
        self.power_off_and_confirm(MINORITY)
        self.await_owner(HEIR)

    def test_outage_names_no_voter_if_several_changes_wait(self):
        self.serve()
        self.cut_off(MINORITY)
        self.commit(renamed(self.file, voters=[NEIGHBOUR]))
        self.commit(with_system(self.file, voters=MAJORITY))
        self.world.run(VERDICT)
        troubles = status(self.node(HEIR).parts)["troubles"]
        remedy = contains_string("each 'voters-awaited'")
        assert_that(troubles, has_item(has_entries(code="unserved", cure=remedy)))

    def test_rename_in_a_healthy_cluster_waits_for_no_lease(self):
        """The owner's own report is enough, even if a voter has missed its release."""
        self.serve()
        self.patch(self.node(HEIR).parts.lease_server.voter, "release", lambda *arguments: [])
        answer = self.commit(renamed(self.file, voters=[*MINORITY, HEIR]))
        assert_that(answer["doubts"], empty())
        self.world.run_until(lambda: self.world[OWNER].resources.whole(("web", VIP)), LEASE / 4)


class MissedVoterChangeTests(HoldChangeCase):
    """The owner and a second voter miss the addition of a fourth, and keep the list of three."""

    def setUp(self):
        self.serve()
        for id in MINORITY:
            self.world[id].faults.cannot_switch = True
        self.commit(with_system(self.file, voters=[*MINORITY, HEIR, "n3"]), force=True)
        self.cut_off(MINORITY)

    def test_half_of_the_voters_do_not_end_a_barrier(self):
        self.commit(renamed(self.file))
        self.expect_owner_to_keep_it()

    def expect_wait_after_return(self):
        """The voter has the revision before its peers see it, so they notice no mismatch."""
        self.world.cut([OWNER], [NEIGHBOUR])
        self.world[NEIGHBOUR].faults.cannot_switch = False
        self.world.run(2)
        self.reconnect([NEIGHBOUR])
        roster = self.node(HEIR).parts.membership.roster
        self.world.run_until(lambda: roster.present(NEIGHBOUR), VERDICT)
        file = with_system(self.file, voters=[NEIGHBOUR, HEIR, "n3"])
        self.assertRaises(LeasesPending, self.commit, file, force=True)
        self.world.run(RETENTION + 1)
        self.commit(file)

    def test_next_change_of_voters_waits_a_lease_from_the_return_of_a_voter(self):
        self.expect_owner_to_keep_it()
        self.expect_wait_after_return()

    def test_graceful_restart_does_not_end_that_wait(self):
        previous_run = self.node(HEIR)
        read(f"upgrade {HEIR}@0").impose(self.world)
        self.world.run_until(lambda: self.world[HEIR].node not in (None, previous_run), VERDICT)
        self.expect_owner_to_keep_it()
        self.expect_wait_after_return()


class PlanTests(HoldChangeCase):
    def planned_owners(self, *down):
        plan = self.result(self.node().parts.plan_command.plan({"scenarios": [[*down]]}))
        return plan["outcomes"][0]["owners"]["ip"]

    def test_owner_without_quorum_serves_as_long_as_it_has_the_voters(self):
        self.serve()
        assert_that(self.planned_owners(*MAJORITY), equal_to({OWNER: [VIP]}))
        assert_that(self.planned_owners(NEIGHBOUR, HEIR, "n3"), empty())
