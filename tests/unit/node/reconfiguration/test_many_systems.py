"""A change to one of many systems leaves the others alone."""

import copy

from hamcrest import assert_that, empty, equal_to, has_item, less_than_or_equal_to

from flip.cluster.journal.writer import Writer
from flip.cluster.leases.voter import Voter
from flip.node.reconfiguration import forecast
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system import system as system_module
from flip.reconciler.per_system.run_times import RunTimes
from flip.simulation.health import SimulatedProber
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.stack import Stack
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.recorders import Changes
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_servers

RARELY = 600_000  # milliseconds; no periodic check falls into a test
ANNOUNCED_ONCE = {"interface": "eth0", "announce": {"count": 1}}
VIPS = {"provider": "address", "config": ANNOUNCED_ONCE}
HOOKS = {"alive": "start", "down": "stop"}
VERIFIED = {"verify": "verify", "check_interval": RARELY}
CHECKED = {"check": {"tcp": "127.0.0.1:80", "interval": RARELY}}
LEASED = {"exclusive": True, "lease": 9000}
PERMANENT = "192.0.2.10"  # has no lifetime, so it is never renewed
OTHERS = {
    "vip": {**VIPS, "data": [PERMANENT], "config": ANNOUNCED_ONCE | {"kernel_lease": False}},
    "leased-vip": {**VIPS, **LEASED, "data": ["192.0.2.11"]},
    "job": {**HOOKS, **VERIFIED, **CHECKED, "data": ["job"], "order": ["n1"]},
    "leased-job": {**HOOKS, **VERIFIED, **LEASED, "data": ["leased-job"]},
}
EDITED = {**VIPS, **LEASED, "data": ["192.0.2.20"]}


def with_systems(file, **systems):
    """Return a copy of a file that has `OTHERS` and these systems, on all servers."""
    file = copy.deepcopy(file)
    file["cluster"]["system"] = {
        name: {"type": "failover", **system} for name, system in (OTHERS | systems).items()
    }
    for server in file["servers"].values():
        server["systems"] = list(file["cluster"]["system"])
    return file


class UnchangedSystemTests(ReconfigurationCase):
    def setUp(self):
        super().setUp()
        self.running(with_systems(larger(3, 0), edited=EDITED))
        self.world.run_until(lambda: len(self.served()) == len(OTHERS) + 1, 30)
        self.world.run(1)
        self.before = self.identities()
        self.changes = Changes(self.world)
        self.switched = self.record(ResourceTable, "switch")
        self.hooks = self.record(SimulatedHooks, "run")
        self.probes = self.record(SimulatedProber, "probe")
        self.announced = self.record(SimulatedKernel, "announce")
        self.requests = self.record(Stack, "change")

    def record(self, owner, name):
        """Return a list that receives the second argument of each call of a function."""
        arguments = []
        function = getattr(owner, name)

        def recording(first, second, *others, **options):
            arguments.append(second)
            return function(first, second, *others, **options)

        self.patch(owner, name, recording)
        return arguments

    def identities(self):
        """Return n0's reconcilers and claim numbers for `OTHERS`."""
        parts = self.node().parts
        numbers = [
            parts.lease_client.permits[name].claimant.number(*OTHERS[name]["data"])
            for name in ("leased-vip", "leased-job")
        ]
        return [parts.reconciler.systems[name] for name in OTHERS], numbers

    def reconfigured(self):
        return {system.name for system in self.switched} & OTHERS.keys()

    def assert_undisturbed(self, reconfigured=()):
        self.world.run(3)
        data = {datum for system in OTHERS.values() for datum in system["data"]}
        announced = {address.ip for addresses in self.announced for address in addresses}
        assert_that(self.reconfigured(), equal_to(set(reconfigured)))
        assert_that(self.identities(), equal_to(self.before))
        assert_that([call for call in self.hooks if call.system in OTHERS], empty())
        assert_that(self.probes, empty())
        assert_that(announced & data, empty())
        assert_that({request.address.ip for request in self.requests} & {PERMANENT}, empty())
        assert_that({name for _, name, _ in self.changes.seen} & {*data, *OTHERS}, empty())

    def add_data_point(self):
        self.apply(with_systems(self.file, edited=EDITED | {"data": ["192.0.2.20", "192.0.2.21"]}))

    def test_an_added_data_point_disturbs_no_other_system(self):
        self.add_data_point()
        self.assert_undisturbed()
        assert_that(self.served(), has_item("192.0.2.21"))

    def test_a_new_shared_check_runs_once_in_the_review_and_once_afterwards(self):
        shared = HOOKS | {"check": CHECKED["check"] | {"shared": True}}
        added = {name: shared | {"data": [name]} for name in "abcd"}
        self.apply(with_systems(self.file, edited=EDITED, **added))
        self.world.run_until(lambda: added.keys() <= set(self.served()), 10)
        assert_that(len(self.probes), equal_to(2 * len(self.file["servers"])))

    def test_a_failing_shared_check_needs_no_transaction_per_system(self):
        shared = VIPS | {"check": {"tcp": "127.0.0.1:80", "fall": 1, "shared": True}}
        added = {f"s{n}": shared | {"data": [f"192.0.2.{100 + n}"]} for n in range(12)}
        self.apply(with_systems(self.file, edited=EDITED, **added))
        self.world.run(3)
        commits = self.record(Writer, "_commit")
        self.world["n2"].faults.checks.fails |= set(added)
        self.world.run(2)
        written = [commit for commit in commits if commit.changes]
        assert_that(len(written), equal_to(len(self.file["servers"])))

    def test_a_handover_disturbs_no_other_system(self):
        self.apply(with_systems(self.file, edited=EDITED | {"order": ["n1"]}))
        self.assert_undisturbed()
        assert_that(self.world["n1"].resources.served, has_item(("edited", "192.0.2.20")))

    def test_a_rename_and_its_barrier_disturb_no_other_system(self):
        self.apply(with_systems(self.file, renamed=EDITED))
        self.world.run_until(
            lambda: ("renamed", "192.0.2.20") in self.world["n0"].resources.served, 30
        )
        self.assert_undisturbed()

    def test_a_node_local_setting_disturbs_no_system(self):
        self.reload("n0", self.file | {"log_level": "debug"})
        self.assert_undisturbed()

    def test_a_cluster_wide_timer_disturbs_no_system(self):
        self.apply(self.file | {"ping_timeout": 1200})
        self.assert_undisturbed()

    def test_a_removed_voter_reconfigures_only_the_exclusive_systems(self):
        self.apply(with_servers(self.file, n2=None), force=True)
        self.world.run_until(lambda: "n2" not in self.node().config.servers, 60)
        self.changes.seen = [change for change in self.changes.seen if change[0] != "n2"]
        for permit in self.node().parts.lease_client.permits.values():
            assert_that(permit.claimant.terms.voters, equal_to(("n0", "n1")))
        self.assert_undisturbed(reconfigured=("leased-vip", "leased-job"))

    def test_a_priority_moves_the_systems_whose_settings_are_unchanged(self):
        self.apply(with_servers(self.file, n1={"priority": -1}))
        self.world.run(5)
        assert_that(
            {name for name, _ in self.world["n1"].resources.served}, equal_to({*OTHERS, "edited"})
        )

    def test_an_override_of_a_server_reconfigures_only_its_system(self):
        self.apply(with_servers(self.file, n0={"system_config": {"job": {"mode": "fast"}}}))
        assert_that(self.reconfigured(), equal_to({"job"}))

    def test_a_default_reconfigures_only_the_systems_that_inherit_it(self):
        file = copy.deepcopy(self.file)
        file["cluster"]["config"] = {"interface": "eth0"}
        self.apply(file)
        assert_that(self.reconfigured(), equal_to({"job", "leased-job"}))

    def test_changes_do_not_postpone_the_reminders_of_another_system(self):
        config = {"interface": "eth0", "announce": {"count": 1, "repeat": 5000}}
        reminding = VIPS | {"config": config, "data": ["192.0.2.30"]}
        self.apply(with_systems(self.file, edited=EDITED, reminding=reminding))
        self.world.run(2)
        self.announced.clear()
        added = reminding | {"data": ["192.0.2.31"]}
        self.apply(with_systems(self.file, edited=EDITED, reminding=reminding, added=added))
        self.world.run(2)
        reminded = {address.ip for address in self.announced[-1]}
        assert_that(reminded, equal_to({"192.0.2.30", "192.0.2.31"}))

    def test_a_review_examines_no_failures_or_leases_of_other_working_systems(self):
        """Each of these searches would make its cost quadratic in the number of systems."""
        failures = self.record(forecast, "start_obstacle")
        leases = self.record(Voter, "longer_lease_left")
        self.add_data_point()
        assert_that({system.name for system in failures}, empty())
        assert_that({system.name for system in leases} & OTHERS.keys(), empty())

    def test_a_review_of_many_changed_systems_reads_each_run_time_once(self):
        read = self.record(RunTimes, "known")
        added = {f"new{number}": HOOKS | {"data": [f"job{number}"]} for number in range(10)}
        self.apply(with_systems(self.file, edited=EDITED, **added))
        hooks = len(HOOKS) * len(self.file["cluster"]["system"]) * len(self.file["servers"])
        assert_that(len(read), less_than_or_equal_to(hooks))

    def test_a_pass_prepares_no_decision_for_a_system_with_nothing_to_do(self):
        prepared = self.record(system_module, "Situations")
        self.node().parts.reconciler.systems["edited"].mark_all()
        self.world.run(0.1)
        assert_that(len(prepared), equal_to(1))
