"""The parts of the comparison with Pacemaker that need no hosts."""

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

from hamcrest import (
    assert_that,
    calling,
    close_to,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_not,
    raises,
)
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.pacemaker import echo, safety
from benchmarks.pacemaker.outage import InvalidTrial, outage
from benchmarks.pacemaker.pacemaker_cluster import PacemakerCluster
from benchmarks.pacemaker.results import FLIP, PACEMAKER, Results, failures
from benchmarks.pacemaker.table import report
from tests.support.waiting import wait_until


def both(row, pacemaker, flip):
    return {
        PACEMAKER: Results(samples={row: pacemaker}),
        FLIP: Results(samples={row: flip}, lease=14.0),
    }


def cells(results, line=2):
    return [cell.strip() for cell in report(results)[line].split("|")[2:-1]]


class OutageTests(SynchronousTestCase):
    def test_all_silences_after_the_beginning_are_added(self):
        silences = [(1.0, 2.0), (10.5, 12.0), (13.0, 13.25)]
        assert_that(outage(silences, [], 10.0), close_to(1.75, 1e-9))

    def test_without_a_silence_the_outage_is_zero(self):
        assert_that(outage([], [], 10.0), equal_to(0))

    def test_a_probe_that_was_under_way_counts_from_the_beginning(self):
        assert_that(outage([(9.995, 12.0)], [], 10.0), close_to(2.0, 1e-9))

    def test_a_service_that_never_answers_again_is_invalid(self):
        assert_that(calling(outage).with_args([(11.0, None)], [], 10.0), raises(InvalidTrial))

    def test_a_service_that_was_already_silent_is_invalid(self):
        assert_that(calling(outage).with_args([(8.0, 12.0)], [], 10.0), raises(InvalidTrial))

    def test_only_a_long_stall_during_the_trial_is_invalid(self):
        assert_that(outage([], [(5.0, 6.0), (11.0, 11.1)], 10.0), equal_to(0))
        assert_that(calling(outage).with_args([], [(11.0, 11.5)], 10.0), raises(InvalidTrial))


class TableTests(SynchronousTestCase):
    def test_the_heading_says_that_pacemaker_has_no_fencing(self):
        assert_that(cells(both("move", [5], [1]), line=0), has_item("Pacemaker, without fencing"))

    def test_a_row_has_medians_ranges_and_the_winner(self):
        found = cells(both("move", [5, 9, 6], [0.2, 0.1, 0.4]))
        assert_that(found, equal_to(["6.00 (5.00-9.00)", "0.20 (0.10-0.40)", "flip"]))

    def test_pacemaker_can_win(self):
        found = cells(both("maintenance", [0, 0], [0.2, 0.2]))
        assert_that(found, equal_to(["0.00", "0.20", "Pacemaker"]))

    def test_medians_that_look_equal_are_a_tie(self):
        assert_that(cells(both("move", [1.001], [1.002]))[-1], equal_to("tie"))

    def test_a_lead_within_the_ranges_is_marked(self):
        found = cells(both("move", [1, 3, 4], [1, 2, 3]))
        assert_that(found[-1], equal_to("flip; the ranges overlap"))

    def test_a_row_without_an_opponent_has_no_winner(self):
        assert_that(cells(both("move", [], [1])), equal_to(["-", "1.00", "-"]))

    def test_the_versions_and_the_load_are_reported(self):
        line = report({FLIP: Results(versions="flip-ha 1.0", loads=[0.5, 2.0])})[-1]
        assert_that(line, contains_string("flip-ha 1.0; load average 0.5-2.0"))


class TargetTests(SynchronousTestCase):
    def test_every_power_off_must_be_within_the_bound_of_the_lease(self):
        assert_that(failures(both("power-off", [30], [13, 14, 16.46])), empty())
        missed = failures(both("power-off", [30], [13, 14, 16.48]))
        assert_that(missed, contains_exactly(contains_string("16.47 s")))

    def test_the_idle_owner_must_use_less_cpu_than_pacemaker(self):
        assert_that(failures(both("owner-cpu", [1.0], [0.9])), empty())
        missed = failures(both("owner-cpu", [1.0], [1.0]))
        assert_that(missed, contains_exactly(contains_string("idle owner")))

    def test_a_target_that_was_not_measured_is_not_missed(self):
        assert_that(failures({FLIP: Results(samples={"owner-cpu": [9.0]})}), empty())

    def test_an_invalid_trial_or_an_overlap_of_either_contender_fails(self):
        for name in (FLIP, PACEMAKER):
            for results in (Results(invalid=["stalled"]), Results(overlaps=1)):
                assert_that(failures({name: results}), contains_exactly(contains_string(name)))


class FakeHost:
    """A host with all precautions, except those that `answers` replaces."""

    name = "web1"

    def __init__(self, answers=()):
        self.commands = []
        self.answers = {
            safety.CONTAINER: "systemd-nspawn",
            f"cat {safety.CONFIGURATION}": safety.SETTINGS.strip(),
        }
        for unit in safety.UNITS:
            query = safety.CAPABILITIES.format(unit=unit)
            self.answers[query] = "CapabilityBoundingSet=cap_chown cap_kill\nLoadState=loaded"
        self.answers.update(answers)

    def run(self, script):
        self.commands.append(script)
        return self.answers.get(script, "")


class RefusalTests(SynchronousTestCase):
    def assert_refused(self, answers, reason):
        verifying = calling(safety.verify_host).with_args("web1", FakeHost(answers).run)
        assert_that(verifying, raises(safety.Unsafe, reason))

    def test_a_host_with_all_precautions_is_accepted(self):
        safety.verify_host("web1", FakeHost().run)

    def test_sbd_a_watchdog_device_and_the_sysrq_trigger_are_refused(self):
        for path in ("/usr/sbin/sbd", "/dev/watchdog0", "/proc/sysrq-trigger"):
            self.assert_refused({safety.RESET_PATHS: path}, path)

    def test_a_unit_must_provably_lack_the_capability_to_reboot(self):
        for unit in safety.UNITS:
            for properties in (
                "CapabilityBoundingSet=cap_chown cap_sys_boot\nLoadState=loaded",
                "CapabilityBoundingSet=cap_sys_boot\nLoadState=loaded",
                "CapabilityBoundingSet=\nLoadState=not-found",
                "LoadState=loaded",
            ):
                query = safety.CAPABILITIES.format(unit=unit)
                self.assert_refused({query: properties}, f"{unit}.service may have CAP_SYS_BOOT")

    def test_a_host_that_is_no_container_is_refused(self):
        self.assert_refused({safety.CONTAINER: "none"}, "not a container")

    def test_a_different_configuration_is_refused(self):
        sample = "totem {\n  cluster_name: debian\n}"
        self.assert_refused({f"cat {safety.CONFIGURATION}": sample}, "lacks the lab's settings")

    def test_no_operation_starts_a_daemon_on_an_unsafe_host(self):
        host = FakeHost({safety.RESET_PATHS: "/dev/watchdog"})
        host.number, host.address = 1, "192.0.2.1"
        host.write = lambda path, text: None
        cluster = PacemakerCluster(SimpleNamespace(hosts=[host]))
        assert_that(calling(cluster.set_up), raises(safety.Unsafe))
        for operation in (cluster.readmit, cluster.restart, cluster.restart_in_maintenance):
            assert_that(calling(operation).with_args(host), raises(safety.Unsafe))
        assert_that(host.commands, is_not(has_item(contains_string("start"))))

    def test_a_tree_must_have_masked_units_and_no_configuration(self):
        tree = Path(self.mktemp())
        units = tree / "etc/systemd/system"
        units.mkdir(parents=True)
        verifying = calling(safety.verify_tree).with_args(tree)
        for unit in safety.UNITS:
            assert_that(verifying, raises(safety.Unsafe, f"{unit}.service is not masked"))
            (units / f"{unit}.service").symlink_to("/dev/null")
        safety.verify_tree(tree)
        (tree / "etc/corosync").mkdir()
        (tree / "etc/corosync/corosync.conf").touch()
        assert_that(verifying, raises(safety.Unsafe, "corosync.conf exists"))


class OverlapTests(SynchronousTestCase):
    def start(self, log):
        """Start the service on a free port, and return it and the state that it has logged."""
        before = log.read_text()
        process = subprocess.Popen(
            [sys.executable, "-I", echo.__file__, "127.0.0.1", "0", log.parent]
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        wait_until(lambda: log.read_text() != before, "the service has started")
        return process, log.read_text().split()[-1]

    def test_the_service_notices_an_instance_that_runs_but_not_one_that_was_killed(self):
        log = Path(self.mktemp()).with_name(echo.LOG)
        log.touch()
        first, _ = self.start(log)
        first.kill()
        first.wait()
        assert_that(self.start(log)[1], equal_to("alone"))
        assert_that(self.start(log)[1], equal_to("overlap"))
