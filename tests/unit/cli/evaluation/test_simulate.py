"""Tests for `flip simulate`."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    equal_to,
    greater_than,
    less_than,
    starts_with,
)

from flip.cli.evaluation import simulate, simulation_input
from flip.simulation.faults import KINDS
from flip.simulation.playback import RecordedRun, record_run
from flip.simulation.schedules import Schedule
from tests.simulated.scenarios.case import CHECK, EXAMPLE_CONFIG, system
from tests.support.checkout import ROOT
from tests.support.marks import slow
from tests.support.matchers import all_of, has_entries, has_item, has_items, is_not
from tests.unit.cli.case import CommandCase

MARKS = [slow]

CLOUD_FAULTS = ("fail-api", "slow-api", "read-only-api", "slow-assign", "reassign")
ADDRESS_FAULTS = (
    "fail-check", "hang-check", "overload-check", "flap-check", "link",
    "unplug", "vanish", "overrun", "conflict",
    "no-witness",
)  # fmt: skip
UNIT_FAULTS = (
    "crash-unit", "hang-unit", "start-unit", "fail-start", "fail-stop", "slow-start", "slow-stop",
)  # fmt: skip
FILE = str(ROOT / "etc" / "flip.json")


class SimulateCase(CommandCase):
    """`flip simulate`, on the README's example."""

    def simulate(self, *options: str, config: str = FILE) -> int:
        return self.flip("simulate", "-c", config, *options)

    def lines(self, *options: str, code: int = 0) -> list[str]:
        """Return the output lines, and assert that they fit the width."""
        assert_that(self.simulate(*options), equal_to(code), self.err.getvalue())
        lines = self.out.getvalue().splitlines()
        assert_that(max(map(len, lines)), less_than(81))
        return lines

    def json(self, *options: str, code: int = 0) -> dict[str, Any]:
        assert_that(self.simulate("--json", *options), equal_to(code), self.err.getvalue())
        value: dict[str, Any] = json.loads(self.out.getvalue())
        return value


class FailingServiceTests(SimulateCase):
    """A service that fails on all nodes, which keep their data points."""

    def output(self, *options: str) -> str:
        file = Path(self.mktemp())
        file.write_text(json.dumps(system(check=CHECK)))
        fault = "--fail-check", "flip,flip1@5", "--duration", "15"
        assert_that(self.simulate(*fault, *options, config=str(file)), equal_to(0))
        return self.out.getvalue()

    def test_text_reports_the_outage(self) -> None:
        text = self.output()
        for words in ("SERVICE FAILS", "10.00 s", "service fails on flip", "2 data points end"):
            assert_that(text, contains_string(words))

    def test_json_reports_the_outage(self) -> None:
        for point in json.loads(self.output("--json"))["data"]:
            assert_that(point, has_entries(unanswered=[[5, 15]], failing_at_end=True))

    def test_repeated_runs_report_the_outage(self) -> None:
        text = self.output("--repeat", "2", "--workers", "1")
        assert_that(text, contains_string("2 runs end with an owner whose service fails"))


class PlannedWorkTests(SimulateCase):
    """Disabled systems, and hosts that power off."""

    def test_file_with_a_disabled_system_has_no_outage(self) -> None:
        file = Path(self.mktemp())
        file.write_text(json.dumps(system(disabled=True)))
        picture = Path(f"{self.mktemp()}.svg")
        code = self.simulate("--duration", "15", "--picture", str(picture), config=str(file))
        assert_that(code, equal_to(0))
        assert_that(self.out.getvalue(), contains_string("  disabled\n"))
        assert_that(picture.read_text(), contains_string(">disabled<"))
        assert_that(": no answer" in picture.read_text(), equal_to(False))

    def test_poweroff_while_disabled_is_no_outage(self) -> None:
        faults = "--disable", "ip@3-15", "--poweroff", "flip,flip1,flip2@6-9"
        for point in self.json(*faults, "--duration", "20")["data"]:
            ((begin, end),) = point["disabled"]
            assert_that((int(begin), int(end)), equal_to((3, 15)))
            assert_that(sum(end - begin for begin, end in point["unanswered"]), less_than(1))

    def test_unknown_system_is_rejected(self) -> None:
        self.simulate("--disable", "ipp@3")
        assert_that(self.err.getvalue(), contains_string('there is no system "ipp"'))


class ApplyTests(SimulateCase):
    """Configuration changes during a run."""

    def changed(self, name: str, change: Callable[[dict[str, Any]], object]) -> str:
        """Write a modified copy of the example, and return its path."""
        description = json.loads(Path(FILE).read_text())
        change(description)
        path = Path(self.mktemp())
        path.mkdir()
        (path / name).write_text(json.dumps(description))
        return str(path / name)

    def more(self) -> str:
        """Write the example with its first data point replaced, and return the path."""

        def change(description: dict[str, Any]) -> None:
            description["cluster"]["system"]["ip"]["data"] = ["192.168.0.1", "192.168.0.3"]

        return self.changed("more.json", change)

    def test_added_data_is_acquired_and_removed_data_is_released(self) -> None:
        file = self.more()
        lines = self.lines("--apply", f"{file}@20", "--kill", "flip1@40")
        found = iter(lines)
        for words in (
            "CHANGE apply", "apply the new configuration", "FAULT kill flip1", "not configured",
            "192.168.0.3 ",
        ):  # fmt: skip
            assert_that(any(words in line for line in found), equal_to(True), words)
        self.out.truncate(0)
        self.out.seek(0)
        two, _, three = self.json("--apply", f"{file}@20")["data"]
        assert_that(two, has_entries(datum="192.168.0.2", removed=True, owners=[], gaps=[]))
        assert_that(three, has_entries(datum="192.168.0.3", removed=False))
        assert_that(three["added"], close_to(20.5, 0.6))

    def test_added_server_starts_and_removed_server_leaves(self) -> None:
        """Faults can name the added server."""

        def change(description: dict[str, Any]) -> None:
            del description["quorum"]
            description["servers"]["flip3"] = {"ip": "10.0.0.9", "port": 9, "systems": ["ip"]}

        file = self.changed("four.json", change)
        lines = self.lines(
            "--apply", f"{file}@20", "--apply", f"{FILE}@50", "--kill", "flip3@40-45"
        )
        found = iter(lines)
        for words in ("flip3 starts", "FAULT kill flip3", "CHANGE apply", "flip3 has left"):
            assert_that(any(words in line for line in found), equal_to(True), words)
        picture = Path(self.mktemp() + ".svg")
        self.lines("--apply", f"{file}@20", "--picture", str(picture))
        assert_that(picture.read_text(), contains_string("flip3"))

    def test_unsafe_or_unusable_change_is_refused_before_the_run(self) -> None:

        def change(description: dict[str, Any]) -> None:
            for number in (3, 4):
                server = {"ip": f"10.0.0.{number}", "port": 9}
                description["servers"][f"flip{number}"] = server
            description["quorum"] = 3

        for options, words in (
            ((f"{self.changed('five.json', change)}@20",), "could form separate quorums"),
            (("nonesuch.json@20",), 'there is no file "nonesuch.json"'),
            ((f"{self.more()}@20", "--nodes", "5"), "--apply cannot be used with --nodes"),
        ):
            assert_that(self.simulate("--apply", *options), equal_to(2))
            assert_that(self.err.getvalue(), contains_string(words))


class OneRunTests(SimulateCase):
    """The timeline and statistics of a single run."""

    def test_run_without_faults_shows_owners_traffic_and_no_moves(self) -> None:
        lines = self.lines()
        assert_that(lines, has_item(contains_string("flip holds 192.168.0.1")))
        assert_that(lines, has_item(starts_with("SENT PER SECOND")))
        assert_that(lines, is_not(has_item(starts_with("FAILURE"))))
        assert_that(lines[-2:], has_item(starts_with("60 s, seed 1: 0 moves, 0 unnecessary;")))

    def test_kill_prints_the_timeline_and_then_the_tables(self) -> None:
        lines = self.lines("--kill", "flip1@20", "--restart", "flip1@40")
        timeline = [
            "FAULT kill flip1", "suspect flip1", "see flip1 down", "flip holds 192.168.0.2",
            "FAULT restart flip1", "flip1 starts", "see flip1 alive again",
            "release 192.168.0.2", "flip1 holds 192.168.0.2", "FAILURE",
            "flip1 killed at 20.00 s", "DATA POINT", "192.168.0.2 ", "192.168.0.1 ",
        ]  # fmt: skip
        found = iter(lines)
        for words in timeline:
            assert_that(any(words in line for line in found), equal_to(True), words)

    def test_wide_table_is_split_instead_of_truncated(self) -> None:
        lines = self.lines(
            "--kill", "flip1@20-40", "--cut", "flip,flip2/flip1@60-80", "--freeze", "flip1@100-108",
            "--fail-hook", "flip/alive@60-61",
        )  # fmt: skip
        assert_that([line for line in lines if "..." in line], equal_to([]))
        rows = [line for line in lines if line.startswith("192.168.0.2 ")]
        assert_that(len(rows), equal_to(2))

    def test_json_has_failures_data_traffic_and_timeline(self) -> None:
        value = self.json("--kill", "flip1@20")
        (failure,) = value["failures"]
        assert_that(failure, has_entries(node="flip1", how="killed", at=20.0, lasted=None))
        assert_that(failure["down_everywhere"], less_than(2.6))
        two = next(point for point in value["data"] if point["datum"] == "192.168.0.2")
        assert_that(two, has_entries(system="ip", moves=1, unnecessary=0, owners=["flip1", "flip"]))
        assert_that(two["gaps"][0][0], equal_to(20.0))
        assert_that(value["traffic"]["flip2"]["packets"], greater_than(1))
        assert_that(value["timeline"], has_item(has_entries(begin=20.0, text="FAULT kill flip1")))
        assert_that(value, has_entries(violation=None, seed=1, duration=60.0))

    def test_seed_determines_the_output(self) -> None:

        def printed(*options: str) -> str:
            self.out.truncate(0)
            self.out.seek(0)
            self.simulate("--json", "--kill", "flip1@20", *options)
            return self.out.getvalue()

        first = printed()
        assert_that(printed("--seed", "1"), equal_to(first))
        assert_that(printed("--seed", "2"), is_not(equal_to(first)))

    def test_default_duration_is_30_s_past_the_last_fault_and_at_least_60_s(self) -> None:
        for options, seconds in (
            ((), 60), (("--kill", "flip1@50"), 80), (("--freeze", "flip@10-55"), 85),
            (("--duration", "12.5"), 12.5),
        ):  # fmt: skip
            self.out.truncate(0)
            self.out.seek(0)
            assert_that(self.json(*options)["duration"], equal_to(seconds))

    def test_ownerless_data_point_has_its_own_exit_status(self) -> None:
        lines = self.lines("--kill", "flip1@20", "--kill", "flip@20", code=simulate.OWNERLESS)
        assert_that(lines[-1], equal_to("2 data points end without a live owner."))

    def test_safety_violation_is_printed_and_has_its_own_exit_status(self) -> None:

        def broken(schedule: Schedule, **options: object) -> RecordedRun:
            recording, answers = record_run(schedule)
            answers.violation = "seed 1, 5.000 s: Minority: flip took\nlast:\n  flip: alive"
            return RecordedRun(recording, answers)

        self.patch(simulation_input, "record_run", broken)
        lines = self.lines(code=simulate.VIOLATED)
        assert_that(
            lines,
            has_items(
                "The run was aborted because a safety rule was violated:",
                "  seed 1, 5.000 s: Minority: flip took",
            ),
        )

    def test_every_fault_option_accepts_its_help_example(self) -> None:
        self.description = self.addresses()
        ip = self.description["cluster"]["system"]["ip"]
        addresses = dict(ip)
        service = ip | {"units": ["nginx.service"], "data": ip["data"][:1], "verify": "probe"}
        role = ip | {"type": "failover", "check": ip["check"] | {"role": True}}
        systems = dict.fromkeys(ADDRESS_FAULTS, addresses) | dict.fromkeys(UNIT_FAULTS, service)
        systems |= {"promote": role, "demote": role}
        systems |= dict.fromkeys(CLOUD_FAULTS, ip | {"type": "failover", "cloud": "hetzner"})
        for kind, cls in KINDS.items():
            if "guard" not in kind and kind != "apply" and cls.offered:
                self.out.truncate(0)
                self.description["cluster"]["system"]["ip"] = systems.get(kind)
                config = self.write() if kind in systems else FILE
                options = f"--{kind}", cls.example, "--duration", "130"
                code = self.simulate(*options, config=config)
                assert_that((kind, code in (0, simulate.OWNERLESS)), equal_to((kind, True)))

    def test_timeline_shows_roles(self) -> None:
        self.description = self.addresses()
        ip = self.description["cluster"]["system"]["ip"]
        ip |= {"type": "failover", "check": ip["check"] | {"role": True}}
        self.simulate("--promote", "flip@5", "--duration", "40", config=self.write())
        found = iter(self.out.getvalue().splitlines())
        for words in ("flip is a standby", "flip is a primary", "flip is barred"):
            assert_that(any(words in line for line in found), equal_to(True), words)

    def test_timeline_shows_units(self) -> None:
        self.description = self.addresses()
        self.description["cluster"]["system"]["ip"] |= {"units": ["db@.service"]}
        options = "--crash-unit", "flip@10", "--slow-start", "flip:20s@5-12", "--duration", "40"
        self.simulate(*options, config=self.write())
        found = iter(self.out.getvalue().splitlines())
        unit = "db@192.168.0.1.service"
        for words in (f"flip has a failed unit: {unit}", f"flip has started {unit}", "flip holds"):
            assert_that(any(words in line for line in found), equal_to(True), words)

    def test_timeline_shows_leases_links_and_health_checks(self) -> None:
        self.description = self.addresses()
        options = "--kill", "flip1@10-30", "--link", "flip@50-60", "--fail-check", "flip@70-80"
        assert_that(self.simulate(*options, config=self.write()), equal_to(0))
        found = iter(self.out.getvalue().splitlines())
        timeline = [
            "FAULT kill flip1", "flip1 loses 192.168.0.2: kernel lease expired", "flip holds",
            "FAULT link flip", "flip loses the link on eth0", "flip is unhealthy for ip",
            "flip1 holds 192.168.0.1", "END OF link", "flip regains the link on eth0",
            "flip is eligible for ip", "flip holds 192.168.0.1",
            "FAULT fail-check flip", "flip is unhealthy for ip", "flip1 holds 192.168.0.1",
            "END OF fail-check", "flip is eligible for ip",
        ]  # fmt: skip
        for words in timeline:
            assert_that(any(words in line for line in found), equal_to(True), words)
        assert_that(self.out.getvalue(), contains_string(": 6 moves, 0 unnecessary"))

    def test_gossip_interface_is_reported_and_can_be_overridden(self) -> None:
        self.description = self.addresses()
        config = self.write()
        for option, words in (
            ((), "gossip also uses eth0"),
            (("--gossip-interface", "none"), "uses a separate network"),
        ):
            self.out.truncate(0)
            self.simulate("--link", "flip1@20", "--duration", "30", *option, config=config)
            assert_that(self.out.getvalue(), contains_string(words))
        code = self.simulate("--gossip-interface", "eth1", config=config)
        assert_that(code, equal_to(2))
        assert_that(self.err.getvalue(), contains_string('sets no address on "eth1"'))

    def addresses(self) -> dict[str, Any]:
        """Return the example with the address provider, a health check and a witness."""
        description: dict[str, Any] = json.loads(Path(FILE).read_text())
        ip = description["cluster"]["system"]["ip"]
        del ip["alive"], ip["down"]
        ip |= {
            "provider": "address",
            "config": {"interface": "eth0", "kernel_lease": 3000, "wait_for_lease": True},
            "check": {"run": "/no/such/program", "interval": 500, "timeout": 200},
        }
        return description | {"witness": {"ping": ["192.0.2.1"]}}

    def test_exclusive_system_avoids_split_brain_with_a_longer_gap(self) -> None:
        self.description = json.loads(Path(FILE).read_text())
        self.description["cluster"]["system"]["ip"]["exclusive"] = True
        options = "--cut", "flip,flip2/flip1@30-45", "--json"
        assert_that(self.simulate(*options, config=self.write()), equal_to(0))
        two = json.loads(self.out.getvalue())["data"][0]
        assert_that(two, has_entries(together=[], apart=[], leftover=[], moves=2))
        begin, end = two["gaps"][0]
        assert_that(begin, equal_to(30.0))
        assert_that(end - begin, greater_than(2.5))

    def test_hook_time_delays_the_first_placement(self) -> None:
        placed = self.json("--hook-time", "3000ms", "--duration", "20")["data"][0]["placed"]
        assert_that(placed, greater_than(3.0))

    def test_no_files_are_left_in_the_home_directory(self) -> None:
        home = Path(self.mktemp())
        home.mkdir()
        self.patch(os, "environ", {**os.environ, "HOME": str(home)})
        self.lines()
        assert_that(list(home.rglob("*")), equal_to([]))


class DeepDirectoryTests(SimulateCase):
    def test_socket_path_may_be_too_long(self):
        self.description["control"] = "deep/" * 30 + "{id}.sock"
        for options in ((), ("--nodes", "4")):
            status = self.simulate(*options, config=self.write())
            assert_that(status, equal_to(0), self.err.getvalue())


class PictureTests(SimulateCase):
    """--picture."""

    def test_svg_picture_is_written(self) -> None:
        path = Path(self.mktemp() + ".svg")
        self.lines("--kill", "flip1@20", "--picture", str(path))
        assert_that(ET.parse(path).getroot().tag, contains_string("svg"))
        assert_that(self.err.getvalue(), equal_to(f"Wrote {path}\n"))

    def test_html_page_has_the_picture_and_the_timeline(self) -> None:
        path = Path(self.mktemp() + ".html")
        self.lines("--kill", "flip1@20", "--picture", str(path))
        wanted = map(contains_string, ("<!DOCTYPE html>", "<svg", "FAULT kill flip1"))
        assert_that(path.read_text(), all_of(*wanted))


class RepeatTests(SimulateCase):
    """--repeat."""

    def test_table_summarizes_all_runs(self) -> None:
        lines = self.lines("--kill", "flip1@20", "--repeat", "3", "--workers", "1")
        wanted = "flip1 killed at 20.0 s", "ip 192.168.0.2", "PER RUN", "moves", "bytes a node"
        for words in wanted:
            assert_that(lines, has_item(starts_with(words)))
        assert_that(lines[-1], equal_to("3 runs of 60 s, seeds 1 to 3."))

    def test_json_is_independent_of_the_number_of_workers(self) -> None:
        options = "--kill", "flip1@20", "--repeat", "3", "--seed", "5", "--workers"
        alone = self.json(*options, "1")
        self.out.truncate(0)
        self.out.seek(0)
        assert_that(self.json(*options, "2"), equal_to(alone))
        assert_that([run["seed"] for run in alone["each"]], equal_to([5, 6, 7]))
        down = alone["failures"]["flip1 killed at 20.0 s"]["down_everywhere"]
        assert_that(down, has_entries(count=3, runs=3))

    def test_picture_shows_the_run_with_the_longest_gap(self) -> None:
        path = Path(self.mktemp() + ".svg")
        options = "--kill", "flip1@20", "--repeat", "4", "--workers", "1"
        runs = self.json(*options, "--picture", str(path))["each"]
        worst = max(
            runs,
            key=lambda run: max(
                (end - begin for point in run["data"] for begin, end in point["gaps"])
            ),
        )
        assert_that(path.read_text(), contains_string(f"seed {worst['seed']}<"))

    def test_keyboard_interrupt_prints_the_completed_runs(self) -> None:
        calls: list[int] = []

        def interrupted(schedule: Schedule, **options: object) -> RecordedRun:
            calls.append(schedule.seed)
            if len(calls) == 3:
                raise KeyboardInterrupt
            return record_run(schedule)

        self.patch(simulation_input, "record_run", interrupted)
        lines = self.lines("--repeat", "100", "--workers", "1", code=simulate.INTERRUPTED)
        assert_that(lines[-1], equal_to("2 runs of 60 s, seeds 1 to 2."))


class ScheduleTests(SimulateCase):
    """--schedule."""

    def write_schedule(self, *faults: str) -> str:
        path = Path(self.mktemp())
        Schedule({"id": "flip", **EXAMPLE_CONFIG}, 4, 20, faults).save(path)
        return str(path)

    def test_schedule_is_replayed_with_its_own_seed_and_faults(self) -> None:
        path = self.write_schedule("kill flip1@10")
        assert_that(self.flip("simulate", "--schedule", path, "--json"), equal_to(0))
        value = json.loads(self.out.getvalue())
        assert_that(value["seed"], equal_to(4))
        assert_that(value["failures"], has_item(has_entries(node="flip1", at=10.0)))

    def test_schedule_cannot_be_combined_with_a_configuration(self) -> None:
        path = self.write_schedule()
        assert_that(self.simulate("--schedule", path), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("-c cannot be used with --schedule"))

    def test_file_that_is_not_a_schedule_is_refused(self) -> None:
        assert_that(self.flip("simulate", "--schedule", FILE), equal_to(2))
        assert_that(self.err.getvalue(), contains_string(FILE))


class InvalidInputTests(SimulateCase):
    """Invalid input is refused with exit status 2, before anything runs."""

    def assert_refused(self, *options: str, says: str) -> None:
        self.err.truncate(0)
        self.err.seek(0)
        assert_that((options, self.simulate(*options)), equal_to((options, 2)))
        assert_that(self.err.getvalue(), contains_string(says))
        assert_that(self.out.getvalue(), equal_to(""))

    def test_malformed_or_inapplicable_faults_are_refused(self) -> None:
        self.assert_refused("--kill", "flip1", says='"kill flip1": the time is missing')
        self.assert_refused("--kill", "flp1@5", says='no server "flp1"; did you mean "flip1"?')
        self.assert_refused("--cut", "flip/flip1@9-5", says="must be after the start time")
        self.assert_refused("--loss", "20@5", says='"20" is not a percentage')
        self.assert_refused("--kill", "flip@90", "--duration", "60", says="90 s is after the end")
        self.assert_refused("--kill-guard", "flip@5", says="has no exclusive system")

    def test_all_invalid_faults_are_reported_together(self) -> None:
        self.assert_refused("--kill", "a", "--freeze", "b", says='"kill a"')
        assert_that(self.err.getvalue(), contains_string('"freeze b"'))

    def test_invalid_option_values_are_refused(self) -> None:
        self.assert_refused("--nodes", "2", says="expected a number from 3 (the configured")
        self.assert_refused("--nodes", "9999", says="--nodes 9999")
        self.assert_refused("--repeat", "0", says="--repeat 0: expected a number from 1")
        self.assert_refused("--workers", "0", says="--workers 0")
        self.assert_refused("--seed", "-1", says="--seed -1: expected a number from 0")
        self.assert_refused("--duration", "0", says="--duration 0: expected more than 0")
        self.assert_refused("--duration", "nan", says="--duration nan")
        self.assert_refused("--hook-time", "5", says="--hook-time: ")
        self.assert_refused("--picture", "run.png", says="ends with .svg or .html")
        self.assert_refused("--picture", "/nowhere/at/all.svg", says="cannot be written")

    def test_excessively_long_simulations_are_refused(self) -> None:
        self.assert_refused(
            "--kill", "flip1@1700000000", says="exceeds the maximum simulation time"
        )
        self.assert_refused("--duration", "1e400", says="--duration inf")
        self.assert_refused("--hook-time", "0-99999999999ms", says="exceeds the limit of one day")
        self.assert_refused(
            "--duration", "2592000", "--repeat", "1000",
            says="3 servers with 2 data points for 2,592,000 s 1,000 times would take weeks",
        )  # fmt: skip
        path = Path(self.mktemp())
        for duration in (1e400, float("nan"), -1, 1e9):
            Schedule({"id": "flip", **EXAMPLE_CONFIG}, 4, duration, ()).save(path)
            assert_that(self.flip("simulate", "--schedule", str(path)), equal_to(2))

    def test_configuration_is_required(self) -> None:
        assert_that(self.flip("simulate", "--kill", "a@5"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("-c FILE"))

    def test_invalid_configuration_is_reported_but_its_id_is_ignored(self) -> None:
        self.description["quorum"] = 99
        self.description["id"] = "nobody"
        assert_that(self.simulate(config=self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("quorum: expected at most"))
        assert_that(self.err.getvalue(), is_not(contains_string("nobody")))
        self.assert_refused("--kill", "x@1", says="x")

    def test_missing_configuration_file_is_named(self) -> None:
        assert_that(self.simulate(config="nowhere.json"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("nowhere.json"))


class ScaleTests(SimulateCase):
    """--nodes."""

    def test_generated_servers_take_part_and_can_be_named_in_faults(self) -> None:
        value = self.json("--nodes", "6", "--kill", "n5@20", "--duration", "30")
        assert_that(set(value["traffic"]), has_items("flip", "n4", "n6"))
        (failure,) = value["failures"]
        assert_that(failure, has_entries(node="n5", how="killed"))

    def test_server_beyond_the_generated_ones_is_refused(self) -> None:
        assert_that(self.simulate("--nodes", "6", "--kill", "n7@20"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string('no server "n7"'))
