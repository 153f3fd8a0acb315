"""An outdated node serves what is unchanged while no up-to-date server can (R7)."""

from copy import deepcopy
from itertools import count, product

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_item,
    has_key,
    not_,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership import service
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase
from flip.monitoring.movement import handovers
from flip.reconciler.cluster import summary_exchange
from flip.reconciler.cluster.mismatch import ROLLOUT
from flip.simulation.distributions import Uniform
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import generate
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import SETTLING, holdings, larger
from tests.simulated.scenarios.lagging import CHECK, LaggingCase
from tests.simulated.steps import await_served
from tests.support.marks import first_tier, quick
from tests.unit.node.reconfiguration.case import renamed, with_data, with_system
from tests.unit.simulation.violations import violation_of

DATA = {"d0", "d1", "d2", "d3"}
SHARES = {"n0": {"d0", "d2"}, "n1": {"d1", "d3"}, "n2": set()}


def two_servers(**settings):
    """Return a file with the servers n0 and n1, and the arbiter n2."""
    file = with_system(larger(3, len(DATA)), **settings)
    file["servers"]["n2"]["systems"] = []
    return file


def later(file, version=1):
    """Return a file that prevails, and has one more data point."""
    data = file["cluster"]["system"]["ip"]["data"]
    return with_data(file, *data, f"new{version}") | {"config_version": version}


def with_server(file, id, **settings):
    file = deepcopy(file)
    file["servers"].setdefault(id, {}).update(settings)
    return file


class FilesCase(LaggingCase):
    """Nodes that run different files, without TCP."""

    def prepare(self, **files):
        self.world = self.cluster(files["n0"])
        self.world.network.udp_only = True
        self.files = files

    def start_nodes(self, *ids):
        for id in ids:
            base = self.world.configure(self.files[id])
            self.world[id].start(self.world.configuration_of(id, base))

    def run_files(self, **files):
        self.prepare(**files)
        self.start_nodes(*files)
        self.world.run(SETTLING)

    def served(self):
        return set().union(*holdings(self.world).values())

    def claims(self, id):
        return self.world[id].running_node.parts.reconciler.claims().get("ip", {})

    def alarm(self, id):
        return self.world[id].running_node.parts.reconciler.config_mismatch.alarm

    def expect_rest(self):
        began = self.world.now
        self.world.run(SETTLING)
        assert_that(self.hooks_since(began), empty())


@quick
class SuccessorTests(FilesCase):
    """The newer file of n0 has the resource of d1, which n1 runs, in a different form."""

    def run_older(self, **settings):
        file = two_servers(check=[CHECK], **settings)
        self.run_files(n0=file, n1=file, n2=file)
        self.world.network.udp_only = False
        return file

    def restart(self, id, file):
        self.world[id].reboot()
        self.files[id] = file
        self.start_nodes(id)

    def regrouped(self, file):
        group = {"id": "group", "members": ["d1"]}
        return with_data(file, "d0", group, "d2", "d3") | {"config_version": 1}

    def test_leftover_is_released_for_its_successor(self):
        file = self.run_older()
        self.restart("n0", self.regrouped(file))
        self.restart("n1", file)
        await_served(self.world, "n0", {"d0", "group", "d2", "d3"}, SETTLING)

    def test_only_a_broken_holder_releases_for_the_successor(self):
        file = self.run_older()
        self.restart("n0", self.regrouped(file))
        self.world.run(SETTLING)
        assert_that(holdings(self.world), has_entries(n1={"d1", "d3"}))
        self.fault("fail-check n1")
        assert_that(holdings(self.world), has_entries(n0={"d0", "group", "d2", "d3"}))

    def return_beside_a_broken_server(self):
        file = self.run_older()
        self.world["n1"].kill()
        self.restart("n0", self.regrouped(file))
        self.world["n0"].faults.checks.fails.add("ip")
        self.world["n2"].kill()
        self.world.run(SETTLING)
        self.start_nodes("n1")

    def test_waiting_claim_with_a_pending_cleanup_causes_no_busy_loop(self):
        self.return_beside_a_broken_server()
        end, steps = self.world.now + SETTLING, count()
        self.world.run_until(lambda: next(steps) > 3000 or self.world.now > end, 2 * SETTLING)
        assert_that(self.world.now, greater_than(end))

    def test_leftover_stays_while_no_up_to_date_server_can_serve(self):
        self.return_beside_a_broken_server()
        self.world.run(SETTLING)
        assert_that(holdings(self.world)["n1"], has_item("d1"))

    def test_leftover_of_a_single_owner_is_released_for_the_replicas(self):
        file = self.run_older()
        self.world["n1"].reboot()
        self.world.run(0.1)
        replicated = with_system(file, type="replicate") | {"config_version": 1}
        self.world.reload("n0", self.world.configure(replicated))
        self.start_nodes("n1")
        await_served(self.world, "n0", DATA, SETTLING)

    def test_leftover_replica_is_released_for_a_single_owner(self):
        file = self.run_older(type="replicate")
        self.restart("n0", with_system(file, type="failover") | {"config_version": 1})
        self.restart("n1", file)
        await_served(self.world, "n0", DATA, SETTLING)


class NewerArbiterTests(FilesCase):
    def beside_arbiter(self, change=lambda file: file, **settings):
        file = two_servers(**settings)
        self.run_files(n0=file, n1=file, n2=later(change(file)))

    def test_servers_share_and_fail_over_as_usual(self):
        self.beside_arbiter()
        assert_that(holdings(self.world), equal_to(SHARES))
        self.expect_rest()
        self.fault("reboot n0")
        assert_that(holdings(self.world), has_entries(n1=DATA))
        self.start_nodes("n0")
        self.await_holdings(self.world, SHARES)

    def test_exclusive_and_replicated_systems_are_served(self):
        self.beside_arbiter(exclusive=True)
        assert_that(holdings(self.world), equal_to(SHARES))
        self.beside_arbiter(type="replicate")
        assert_that(holdings(self.world), has_entries(n0=DATA, n1=DATA))

    def test_lower_lease_blocks_only_where_the_up_to_date_voters_are_needed(self):
        self.beside_arbiter(lambda file: with_system(file, lease=6000), exclusive=True, lease=7000)
        assert_that(holdings(self.world), equal_to(SHARES))
        self.fault("leave n0")
        assert_that(set(self.claims("n1")) - SHARES["n1"], empty())

    def test_drain_hands_over_to_a_partner(self):
        self.beside_arbiter()
        self.world["n0"].hooks.duration = Uniform(2, 2)
        self.world["n0"].node.parts.reconciler.failback.drain()
        self.world.run(1)
        progress = self.request("n0", "drain-progress", waited=1)
        assert_that(progress, has_entries(state="moving"))
        self.await_holdings(self.world, {"n0": set(), "n1": DATA, "n2": set()})

    def test_failback_policy_is_followed(self):
        self.beside_arbiter(failback="manual")
        self.fault("reboot n0")
        self.start_nodes("n0")
        self.world.run(SETTLING)
        assert_that(holdings(self.world), has_entries(n1=DATA))

    def test_caretaker_that_returned_first_keeps_its_share(self):
        self.beside_arbiter(failback="manual", check=[CHECK], all_unfit="release")
        self.during("fail-check n0,n1", 3)
        self.expect_rest()
        for id in ("n0", "n1"):
            state = self.world[id].node.parts.reconciler.failback.states["ip"]
            assert_that(state.stage.name, not_(equal_to("RETURNING")))
        assert_that(self.served(), equal_to(DATA))

    def test_only_unchanged_data_points_are_acquired(self):
        changed = {"id": "d2", "config": {"port": 1}}
        self.beside_arbiter(lambda file: with_data(file, "d0", "d1", changed))
        assert_that(self.served(), equal_to({"d0", "d1"}))
        assert_that(self.problems("n0")["unserved"], contains_string("d2, d3"))

    def test_change_that_the_digest_omits_is_noticed(self):
        self.beside_arbiter(lambda file: with_system(file, config={"interface": "eth1"}))
        assert_that(self.served(), empty())

    def test_server_that_may_not_serve_is_passed_over(self):
        for settings in ({"systems": []}, {"config": {"interface": "eth1"}}):
            self.beside_arbiter(lambda file, found=settings: with_server(file, "n0", **found))
            assert_that(holdings(self.world), has_entries(n0=set(), n1=DATA))
            self.expect_rest()

    @first_tier  # guarantees
    def test_no_node_is_a_caretaker_beside_an_older_build(self):
        """That may keep what it holds, and the caretaker would not yield to it either."""
        file = two_servers(check=[CHECK])
        self.prepare(n0=later(file), n1=file, n2=later(file))
        older = self.patch(service, "FEATURES", 511)
        self.start_nodes("n0")
        older.restore()
        self.start_nodes("n1", "n2")
        self.world.run(SETTLING)
        self.fault("fail-check n0", seconds=3)  # `Served` would then demand a handover
        assert_that(self.claims("n1"), empty())
        assert_that(self.alarm("n1"), contains_string("flip on n0 is too old"))

    def test_holder_that_may_not_acquire_gives_way_when_it_breaks(self):
        file = two_servers(check=[CHECK])
        self.run_files(n0=file, n1=file, n2=file)
        self.files["n2"] = later(with_server(file, "n0", systems=[]))
        self.world["n2"].kill()
        self.start_nodes("n2")
        self.world.run(SETTLING)
        assert_that(holdings(self.world), equal_to(SHARES))
        self.fault("fail-check n0")
        assert_that(holdings(self.world), has_entries(n0=set(), n1=DATA))

    def test_failover_system_stays_together_on_a_holder_that_has_a_removed_part(self):
        file = two_servers(check=[CHECK], type="failover")
        self.run_files(n0=file, n1=file, n2=file)
        self.world.reload("n2", self.world.configure(later(with_data(file, "d0", "d1"))))
        self.fault("drain n0")
        assert_that(holdings(self.world), has_entries(n0=DATA))
        self.expect_rest()
        self.fault("fail-check n0")
        assert_that(holdings(self.world), has_entries(n0=set(), n1={"d0", "d1"}))

    def test_renamed_system_is_kept_if_no_up_to_date_server_has_it(self):
        """n1 serves a different system, so it cannot have taken these data points."""
        file = with_server(two_servers(), "n1", systems=["other"])
        file["cluster"]["system"]["other"] = file["cluster"]["system"]["ip"] | {"data": ["x"]}
        self.run_files(n0=file, n1=file, n2=file)
        for id in ("n1", "n2"):
            self.world.reload(id, self.world.configure(renamed(file) | {"config_version": 1}))
        self.during("freeze n0", 5)
        assert_that(holdings(self.world), has_entries(n0=DATA))

    def test_unknown_server_may_hold_anything(self):
        added = {"ip": "10.0.0.4", "port": 2200, "systems": ["ip"]}
        file = two_servers()
        self.prepare(n0=file, n1=file, n2=later(with_server(file, "n3", **added)))
        self.world.network.udp_only = False
        self.start_nodes("n0", "n1", "n2")
        self.world.run(SETTLING)
        assert_that(self.served(), empty())
        assert_that(self.alarm("n0"), contains_string("does not know n3"))

    def test_arbiter_that_restarts_with_other_hooks_is_asked_again(self):
        self.beside_arbiter()
        self.files["n2"] = with_system(self.files["n2"], config={"interface": "eth1"})
        self.world["n2"].kill()
        self.start_nodes("n2")
        self.world.run(1)
        self.fault("reboot n0")
        assert_that(holdings(self.world), has_entries(n1=SHARES["n1"]))

    def test_summary_of_a_superseded_configuration_does_not_count(self):
        self.beside_arbiter()
        self.world["n2"].node.parts.membership.protocol.answers.pop(summary_exchange.SummaryRequest)
        self.world.reload("n2", self.world.configure(later(with_data(self.files["n2"], "d1"), 2)))
        self.fault("reboot n0")
        assert_that(holdings(self.world), has_entries(n1=SHARES["n1"]))
        assert_that(self.alarm("n1"), contains_string("n2 does not answer"))

    def test_summary_arrives_in_parts_despite_loss(self):
        self.patch(summary_exchange, "LARGEST_PART", 8)
        file = two_servers()
        self.prepare(n0=file, n1=file, n2=later(file))
        self.fault("loss 20%", 0)
        self.start_nodes(*self.files)
        self.await_holdings(self.world, SHARES, 60)

    def test_summary_beyond_the_limit_is_refused(self):
        self.patch(summary_exchange, "LARGEST_SUMMARY", 10)
        file = two_servers()
        self.prepare(n0=file, n1=file, n2=later(file))
        self.start_nodes(*self.files)
        self.world.run_until(lambda: "too many data points" in self.alarm("n0"), SETTLING)
        assert_that(self.served(), empty())

    def test_verdict_counts_a_standby_that_would_serve_everything(self):
        file = two_servers()
        reordered = with_server(file, "n1", priority=1) | {"config_version": 1}
        self.run_files(n0=file, n1=file, n2=reordered)
        assert_that(self.problems("n2"), not_(has_key("no-standby")))
        self.beside_arbiter()
        assert_that(self.problems("n0"), has_key("no-standby"))

    def test_verdict_counts_a_standby_that_differs_only_in_its_version(self):
        file = two_servers()
        raised = file | {"config_version": 1}
        self.run_files(n0=raised, n1=file, n2=raised)
        assert_that(self.problems("n0"), not_(has_key("no-standby")))


class NewerServerTests(FilesCase):
    """n0 and the arbiter are up to date, and n1 is not."""

    def beside_server(self, **settings):
        file = two_servers(check=[CHECK], **settings)
        self.run_files(n0=later(file), n1=file, n2=later(file))

    def test_server_that_can_serve_prevails_even_if_it_is_drained(self):
        self.beside_server()
        self.fault("drain n0")
        assert_that(holdings(self.world), has_entries(n0=DATA | {"new1"}, n1=set()))
        assert_that(self.claims("n1"), empty())

    def test_broken_server_gives_way_and_takes_its_share_back(self):
        for exclusive in (False, True):
            self.beside_server(exclusive=exclusive)
            self.world.run(1)
            self.during("fail-check n0", 30, after=-SETTLING)
            assert_that(holdings(self.world), has_entries(n0={"new1"}, n1=DATA))
            self.world.run(2 * SETTLING)
            assert_that(holdings(self.world), has_entries(n0={"d0", "d2", "new1"}))

    def test_broken_server_keeps_only_what_has_changed(self):
        file = two_servers(check=[CHECK])
        newer = later(with_data(file, {"id": "d0", "config": {"port": 1}}, "d1", "d2", "d3"))
        self.run_files(n0=newer, n1=file, n2=newer)
        self.fault("fail-check n0")
        assert_that(holdings(self.world), has_entries(n0={"d0", "new1"}, n1=DATA - {"d0"}))

    def test_failover_system_is_not_divided_between_a_broken_server_and_a_caretaker(self):
        self.beside_server(type="failover")
        self.fault("fail-check n0")
        assert_that(holdings(self.world), has_entries(n0=set(), n1=DATA))
        assert_that(self.problems("n0")["unserved"], contains_string("new1"))
        self.expect_rest()
        self.fault("kill n0")
        self.start_nodes("n0")
        self.world.run(SETTLING)
        assert_that(holdings(self.world), has_entries(n0=set(), n1=DATA))

    def test_broken_server_starts_nothing_that_passes_between_caretakers(self):
        file = with_system(larger(3, len(DATA)), check=[CHECK])
        self.run_files(n0=later(file), n1=file, n2=file)
        self.fault("fail-check n0")
        began = self.world.now
        self.fault("drain n2")
        assert_that(holdings(self.world), has_entries(n1=DATA))
        assert_that({run[0] for run in self.hooks_since(began)}, equal_to({"n1", "n2"}))

    def test_stand_in_does_not_duplicate_the_virtual_mac_of_an_outdated_holder(self):
        file = with_server(two_servers(), "n1", priority=1)
        file["cluster"]["system"]["ip"] = {
            "provider": "address",
            "type": "failover",
            "data": ["192.0.2.10"],
            "config": {"interface": "eth0", "virtual_mac": "02:00:00:00:01:33"},
        }
        newer = with_data(file, "192.0.2.10", "192.0.2.11") | {"config_version": 1}
        self.run_files(n0=file, n1=file, n2=file)
        for id in ("n2", "n0"):
            self.world.reload(id, self.world.configure(newer))
        self.world.run(SETTLING)
        assert_that(holdings(self.world), has_entries(n0=set(), n1={"192.0.2.10"}))
        self.world.run(3 * SETTLING)  # the time that an added data point may take
        assert_that(self.problems("n0")["unserved"], contains_string("192.0.2.11"))
        self.fault("leave n1")
        assert_that(holdings(self.world), has_entries(n0={"192.0.2.10", "192.0.2.11"}))

    def test_broken_server_keeps_its_resources_if_the_outdated_one_is_broken_too(self):
        self.beside_server()
        self.fault("fail-check n1")
        self.fault("fail-check n0")
        assert_that(holdings(self.world), has_entries(n0=DATA | {"new1"}))
        assert_that(self.claims("n1"), empty())

    def test_lost_data_lists_of_a_summary_violate_served(self):
        self.patch(Roster, "take_lists", lambda *_: [])
        with self.assertRaises(Violation) as caught:
            self.beside_server()
            self.fault("fail-check n0")
        assert_that(caught.exception, violation_of("Served", "d. of ip"))

    def test_stopped_server_hands_over(self):
        self.beside_server()
        self.fault("leave n0", 2)
        assert_that(holdings(self.world), has_entries(n1=DATA))

    def test_caretaker_consults_its_peers_before_it_acquires(self):
        self.beside_server()
        self.world["n0"].reboot()
        self.world.run_until(lambda: Phase.TAKING in self.claims("n1").values(), SETTLING)
        holding = self.world["n1"].node.parts.reconciler.systems["ip"].holdings["d0"]
        assert_that(holding.claim.started, equal_to(False))

    def test_peer_with_the_same_digest_and_a_lower_version_is_stood_in_for(self):
        """A third file outranks that peer, so it leaves everything to the up-to-date server."""
        file = two_servers()
        self.run_files(n0=file | {"config_version": 2}, n1=file, n2=later(file))
        assert_that(holdings(self.world), has_entries(n0=DATA))


class ThreeFilesTests(FilesCase):
    def test_holder_under_a_former_name_is_awaited(self):
        """The arbiter's file has taken back the rename that n1 still runs."""
        file = two_servers(type="failover")
        between = renamed(file) | {"config_version": 1}
        self.prepare(n0=file, n1=between, n2=between)
        self.start_nodes("n1", "n2")
        self.world.run(SETTLING)
        assert_that(self.world["n1"].held("web"), equal_to(DATA))
        self.world.reload("n2", self.world.configure(later(file, 2)))
        self.start_nodes("n0")
        self.world.run(SETTLING)
        assert_that(holdings(self.world), has_entries(n0=set()))
        self.fault("leave n1")
        assert_that(holdings(self.world), has_entries(n0=DATA))

    def test_outdated_nodes_with_different_files_come_to_rest(self):
        for lower, type in product(("n0", "n1"), ("shard", "failover")):
            file = two_servers(type=type)
            files = {"n0": later(file), "n1": later(file), lower: file}
            self.run_files(**files, n2=later(file, 2))
            assert_that(self.served(), equal_to(DATA))
            self.expect_rest()


class FormerHolderTests(FilesCase):
    def test_summary_blocks_what_waits_for_a_holder_without_a_lease(self):
        """The arbiter has seen n0 fail without a lease; n1 has always had the exclusive file."""
        exclusive = two_servers(exclusive=True, lease=8000, voters=["n1"])
        self.run_files(n0=two_servers(), n1=two_servers(), n2=two_servers())
        self.fault("kill n0,n1")
        self.world.reload("n2", self.world.configure(later(exclusive)))
        self.files["n1"] = exclusive
        self.start_nodes("n1")
        self.world.run(2 * SETTLING)
        assert_that(holdings(self.world), equal_to(SHARES))


class ScheduleTests(SynchronousTestCase):
    """Generated schedules that have found a fault; any violation fails."""

    def play(self, seed):
        assert_that(play(generate(seed)).unguarded, equal_to(0))

    def test_unsure_claim_of_a_reinstalled_host_does_not_hide_a_vacancy(self):
        self.play(8_003_412)

    def test_broken_outdated_holder_releases_for_a_stand_in(self):
        self.play(8_003_900)

    def test_only_one_holder_waits_for_a_host_without_a_revision(self):
        self.play(8_003_959)

    def test_former_name_is_awaited_when_the_peer_that_prevailed_follows_a_rename(self):
        self.play(8_004_406)

    def test_node_that_catches_up_does_not_take_a_leased_hold_for_an_old_one(self):
        self.play(8_005_090)

    def test_broken_holder_releases_for_a_server_that_it_does_not_list(self):
        self.play(8_005_137)


class LaggingRevisionTests(LaggingCase):
    """n1 cannot fetch a revision that n0 and the arbiter run."""

    def lag(self, seconds, **settings):
        file = two_servers(**settings)
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.hole = self.black_hole("n1", total=True)
        self.commit(with_data(file, "d0", "d1", "d2"), seconds)

    def test_takes_over_what_is_unchanged_after_a_power_failure(self):
        """The owner fails before or after the time for a rollout ends."""
        for seconds, settings in ((0.5, {}), (2 * ROLLOUT, {"exclusive": True, "lease": 6000})):
            self.lag(seconds, **settings)
            self.fault("reboot n0", 9)
            assert_that(holdings(self.world)["n1"] - {"d3"}, equal_to({"d0", "d1", "d2"}))
            self.hole.restore()

    def test_resources_under_a_former_name_are_released_after_a_verdict(self):
        """The up-to-date server has acquired them under the new name meanwhile."""
        file = two_servers()
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.black_hole("n1", total=True)
        self.commit(renamed(file), 2 * ROLLOUT)
        assert_that(holdings(self.world), has_entries(n1=SHARES["n1"]))
        self.during("freeze n1", 5)
        assert_that(self.world["n0"].held("web"), equal_to(DATA))
        assert_that(holdings(self.world), has_entries(n1=set()))
        assert_that(self.problems("n1"), not_(has_key("unserved")))

    def test_drain_does_not_wait_for_names_that_the_newest_revision_lacks(self):
        file = two_servers()
        grouped = with_data(file, "d0", {"id": "group", "members": ["d1"]}, "d2", "d3")
        for newer, text in ((grouped, "who serves d1."), (renamed(file), "who serves d0, d1")):
            self.launch(file)
            self.commit(file | {"ping_timeout": 1600}, 5)
            self.request("n1", "drain")
            hole = self.black_hole("n1", total=True)
            self.commit(newer, 2 * ROLLOUT)
            progress = self.request("n1", "drain-progress", waited=5)
            assert_that(progress, has_entries(state="unknown", text=contains_string(text)))
            hole.restore()

    def test_node_that_misses_the_end_of_a_fence_acquires_when_the_fence_has_ended(self):
        """n1 has the revision that renames the system. The next one has the same digest."""
        file = two_servers(exclusive=True, lease=6000)
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.world["n0"].hooks.duration = Uniform(0.5, 0.5)
        self.commit(renamed(file), 0)
        self.world.run_until(lambda: "web" in self.world["n1"].config.systems, SETTLING)
        self.outdate("n1")
        self.world.run_until(lambda: self.world["n1"].held("web") == SHARES["n1"], 2 * SETTLING)
        assert_that(self.world["n1"].config.systems["web"].fenced, equal_to(DATA))

    def test_wait_for_the_lease_of_a_failed_host_is_an_outage(self):
        """The revision that would end the wait cannot be committed, because n2 has no TCP."""
        file = two_servers(exclusive=True, lease=6000)
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.world["n0"].hooks.duration = Uniform(0.5, 0.5)
        self.patch(handovers, "allowance", lambda system: handovers.UNIT_JOB)
        self.commit(renamed(file), 0)
        for id in SHARES:
            self.world.run_until(lambda id=id: "web" in self.world[id].config.systems, SETTLING)
        self.black_hole("n2", total=True)
        self.fault("reboot n0", 15)
        assert_that(self.world["n1"].held("web"), empty())
        assert_that(self.problems("n1")["unserved"], contains_string("no node serves d0"))

    def test_voter_that_has_missed_a_longer_lease_is_not_called_unreachable(self):
        file = two_servers(exclusive=True, lease=6000)
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.black_hole("n2", total=True)
        self.commit(with_system(file, lease=8000), 2 * ROLLOUT)
        problem = self.problems("n0")["voters-unreachable"]
        assert_that(problem, contains_string("Bring the configuration of n2 up to date"))

    def test_ordinary_rollout_sends_no_summary(self):
        self.patch(summary_exchange.SummaryFetcher, "_begin", lambda *_: self.fail("fetched"))
        file = two_servers()
        self.launch(file)
        self.commit(file | {"ping_timeout": 1600}, 5)
        self.commit(with_data(file, "d0", "new"), 5)
        assert_that(self.owners("new"), not_(empty()))

    def test_readable_claims_turn_doubt_into_an_outage(self):
        self.lag(2 * ROLLOUT, check=[CHECK], all_unfit="release")
        self.fault("fail-check n0,n1")
        assert_that(self.problems("n1")["unserved"], contains_string("no node serves"))
