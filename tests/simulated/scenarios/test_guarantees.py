"""The times in docs/guarantees.md follow from the code, and simulated clusters meet them."""

import re

from hamcrest import assert_that, close_to, contains_string, equal_to

from flip.cluster.leases.lease import kept
from flip.cluster.membership.detector import rotation
from flip.config.kernel_expiry import lateness
from flip.simulation.faults import read, schedule_faults
from flip.simulation.invariants.truth import STRETCH
from tests.simulated.oracles.detection import detection_bound, missed_bound
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.witness_pair import FOUR, OWNER, STANDBY, described
from tests.support.checkout import ROOT
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

PAGE = ROOT / "docs" / "guarantees.md"
FORMULAS = PAGE.parent / "reference" / "lease-timing.md"
ROUNDING = 0.051  # the page gives tenths of a second
WORK = 0.15  # seconds for the simulated hooks, messages and writes, which the bounds exclude
SEEDS = range(2)
FAILURES = ("reboot a", "kill a", "freeze a", "cut a")
DEAD = ("kill a", "freeze a")
PLANNED = ("drain a", "leave a")
CHECK = {"tcp": "127.0.0.1:80", "expect": "primary"}
UNITS = ["db.service"]


def section(heading, page=PAGE):
    return page.read_text().partition(f"{heading}\n")[2].partition("\n## ")[0]


def documented_times(heading, page):
    """Return the seconds in the last column of a section's table."""
    last_cells = re.findall(r"([^|]*)\|$", section(heading, page), re.M)
    return [float(seconds) for seconds in re.findall(r"([\d.]+) s\b", " ".join(last_cells))]


def pair(config=None, **settings):
    return described(config, data=[FOUR], **settings)


def trio(config=None, **settings):
    """Return the servers a and b with one VIP, and the arbiter c."""
    description = pair(config, **settings)
    del description["witness"]
    description["servers"]["c"] = {"ip": "10.0.0.3", "port": 2200}
    return description


def exclusive(**settings):
    description = trio(exclusive=True, **settings)
    del description["cluster"]["system"]["ip"]["config"]["kernel_lease"]
    return description


def fenced():
    return exclusive(fence="watchdog", units=UNITS)


def peer_serves(world):
    return bool(world[STANDBY].held())


def owner_stopped(world):
    return not world[OWNER].resources.served


def check_time(check, results):
    return results * max(check.interval, check.timeout) + check.timeout


class TimeTests(ClusterTestCase):
    def setUp(self):
        self.config = self.cluster(trio()).base
        self.detection = detection_bound(self.config)
        self.delay = self.config.systems["ip"].delay
        self.bounds = []

    def system(self, description):
        return self.cluster(description).base.systems["ip"]

    def expiry(self):
        lifetime = self.system(trio()).addressing.kernel_lease
        return lifetime + lateness(lifetime)

    def lease_failover(self, description):
        return max(self.detection, kept(self.system(description).lease))

    def row(self, description, scenarios, result, bound):
        """Check the table's next row. A scenario has simultaneous faults, joined by ` + `."""
        self.bounds.append(bound)
        for scenario in scenarios:
            for seed in SEEDS:
                self.simulate(self.cluster(description, seed), scenario, result, bound)

    def simulate(self, world, scenario, result, bound):
        world.start()
        world.run_until(world[OWNER].held, 60)
        world.run(world.rng.uniform(3, 6))
        assert_that(result(world), equal_to(False), scenario)
        start = f"{world.now + 0.001:.3f}"
        schedule_faults(world, [read(f"{fault}@{start}") for fault in scenario.split(" + ")])
        world.run_until(lambda: result(world), bound + WORK)
        world.close()

    def expect_table(self, heading, bounds, page=PAGE):
        for documented, bound in zip(documented_times(heading, page), bounds, strict=True):
            assert_that(documented, close_to(bound, ROUNDING), heading)

    def test_summary(self):
        leased = map(self.lease_failover, (exclusive(), exclusive(units=UNITS), fenced()))
        self.expect_table("## The setups compared", [self.detection, self.detection, *leased])

    def test_symbols(self):
        system = self.system(exclusive())
        lifetime = self.system(trio()).addressing.kernel_lease
        settings = [self.config.ping_timeout, system.hook_timeout, lifetime]
        probes = [rotation(self.config), self.detection]
        waits = [lateness(system.lease), kept(system.lease)]
        self.expect_table("## Symbols", [*settings, *probes, *waits], FORMULAS)

    def test_recovery_time_is_what_the_invariants_allow(self):
        for stretch in (1, STRETCH):
            settling = self.invariants.truth.settling + (stretch - 1) * self.config.ping_timeout
            bound = missed_bound(self.config, stretch) + settling
            assert_that(section("## How to read the times"), contains_string(f" {bound:.1f} s"))

    def expect_usual_setup(self, setup, unplugged):
        """Check the first table, which holds for three hosts and for a witness pair."""
        checked = setup(check=CHECK)
        (check,) = self.system(checked).checks
        unhealthy = ("fail-check a", "hang-check a")
        for description in (checked, setup()):
            self.bounds = [check_time(check, check.fall)]
            self.row(description, ["reboot a", unplugged], peer_serves, self.detection)
            self.row(description, DEAD, peer_serves, self.detection)
            self.row(description, DEAD, owner_stopped, self.expiry())
            self.row(description, PLANNED, peer_serves, self.delay)
            self.expect_table("## What to expect", self.bounds)
        self.row(checked, unhealthy, peer_serves, self.bounds[0])

    def test_what_to_expect_on_three_hosts(self):
        self.expect_usual_setup(trio, "cut a")

    def test_what_to_expect_in_a_witness_pair(self):
        self.expect_usual_setup(pair, "cut a + no-witness a")

    def test_vip_stays_if_a_standby_or_the_witness_fails(self):
        for setup, faults in ((trio, ["reboot b"]), (pair, ["reboot b", "no-witness a,b"])):
            for fault in faults:
                world = self.cluster(setup(check=CHECK))
                world.start()
                world.run_until(world[OWNER].held, 60)
                world.run(5)
                schedule_faults(world, [read(f"{fault}@{world.now + 0.001:.3f}")])
                end = world.now + 5 * self.detection
                while world.now < end:
                    world.run(0.1)
                    assert_that(owner_stopped(world), equal_to(False), fault)
                world.close()

    def test_ordinary_vip(self):
        isolation = self.detection + 2 * self.config.ping_timeout
        self.row(trio({"wait_for_lease": True}), DEAD, peer_serves, self.detection + self.expiry())
        self.row(trio(on_isolation="release"), ["cut a"], owner_stopped, isolation)
        self.expect_table("## An ordinary VIP", self.bounds)

    def test_witness_pair(self):
        unplugged = "cut a + no-witness a"
        isolation = self.detection + 2 * self.config.ping_timeout
        self.row(pair(), ["reboot a", unplugged], peer_serves, self.detection)
        self.row(pair(on_isolation="release"), [unplugged], owner_stopped, isolation)
        self.expect_table("## A witness pair", self.bounds)

    def test_exclusive_system(self):
        service = exclusive(units=UNITS)
        relayed = exclusive()
        relayed["servers"]["d"] = {"ip": "10.0.0.4", "port": 2200}
        giving_way = 2 * kept(self.system(relayed).lease) + self.invariants.truth.settling
        self.row(exclusive(), FAILURES, owner_stopped, self.system(exclusive()).lease)
        self.row(exclusive(), FAILURES, peer_serves, self.lease_failover(exclusive()))
        self.row(service, ["reboot a"], peer_serves, self.lease_failover(service))
        self.row(relayed, ["cut a/b,c"], peer_serves, giving_way)
        self.row(exclusive(), PLANNED, peer_serves, self.delay)
        self.expect_table("## An exclusive system", self.bounds)

    def test_fenced_system(self):
        lease = self.system(fenced()).lease
        hanging = [f"slow-stop a:60s + {fault}" for fault in ("kill a", "cut a")]
        deaf = "slow-stop a:60s + cut-one-way b,c/a"
        self.row(fenced(), hanging, owner_stopped, lease)
        self.row(fenced(), ["reboot a", "slow-stop a:60s + cut a"], peer_serves, kept(lease))
        self.row(fenced(), [deaf], peer_serves, lease + kept(lease))
        self.expect_table("## A fenced system", self.bounds)

    def test_role_check(self):
        database = trio(check=CHECK | {"role": True, "standby": "standby"})
        (check,) = self.system(database).checks
        self.row(database, ["demote a"], owner_stopped, check_time(check, 1))
        self.row(database, ["demote a + promote b"], peer_serves, check_time(check, check.rise))
        self.expect_table("## A role check", self.bounds)
