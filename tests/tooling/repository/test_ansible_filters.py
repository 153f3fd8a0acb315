"""Tests of the rules by which the Ansible role continues or stops."""

import re
from runpy import run_path

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode, Severity
from tests.support.playbooks import EXAMPLES

PLUGIN = run_path(str(EXAMPLES / "roles/flip/filter_plugins/flip.py"))
FILTERS = PLUGIN["FilterModule"]().filters()
ARGUMENTS = run_path(str(EXAMPLES / "roles/flip/filter_plugins/flip_arguments.py"))
DOWN = {}


def status(*codes, revision=1, moving=()):
    """Return the status of a node with these alarms."""
    troubles = [
        {"code": code, "severity": AlarmCode(code).severity.name.lower(), "subject": "", "text": ""}
        for code in codes
    ]
    return {
        "in_touch": "no-quorum" not in codes,
        "troubles": troubles,
        "config": {"revision": revision},
        "data": {"ip": {"moving": moving}},
    }


def obstacles(now, before, stage="configured", ignored=()):
    return FILTERS["flip_obstacles"](now, before, stage, ignored)


class HealthTests(SynchronousTestCase):
    """The wait after a change."""

    def test_every_listed_code_exists(self):
        listed = set().union(*(one for one in PLUGIN.values() if isinstance(one, set)))
        assert_that(listed - set(AlarmCode), empty())

    def test_silent_node_is_not_healthy(self):
        assert_that(obstacles(FILTERS["flip_parse"](""), DOWN), has_length(1))

    def test_unrelated_warnings_do_not_hold_up_the_play(self):
        now = status("no-standby", "node-down", "paused", "check-failed")
        assert_that(obstacles(now, status("check-failed"), "final"), empty())

    def test_new_failure_counts_on_a_node_that_was_running(self):
        assert_that(obstacles(status("check-failed"), status()), has_length(1))
        assert_that(obstacles(status("check-failed"), DOWN), empty())

    def test_setting_that_does_not_work_counts_on_a_new_node_and_in_a_second_run(self):
        witness_codes = ("witness-unreachable", "witness-dependent")
        for code in (*witness_codes, "sync-failed", "hook-failed", "guard-unavailable"):
            for before in (DOWN, status(code)):
                assert_that(obstacles(status(code), before, "final"), has_length(1), code)

    def test_alarm_of_a_later_version_counts(self):
        now = status("paused")
        now["troubles"][0]["code"] = "unheard-of"
        assert_that(obstacles(now, DOWN), has_length(1))

    def test_slow_release_stops_neither_the_play_nor_a_restart(self):
        """The handover of an upgrade can itself raise the alarm."""
        slow = status("release-too-slow")
        assert_that(obstacles(slow, status(), "final"), empty())
        assert_that(PLUGIN["restart_obstacles"](slow, True, ()), empty())

    def test_service_that_was_down_before_the_play_does_not_stop_it(self):
        """A playbook may install flip before the service that it checks."""
        down = status("service-down")
        assert_that(obstacles(down, DOWN, "final"), empty())
        assert_that(FILTERS["flip_restart_obstacles"](down, False, ()), empty())
        assert_that(obstacles(down, status()), has_length(1))

    def test_no_other_critical_alarm_is_tolerated(self):
        tolerated = PLUGIN["CIRCUMSTANCES"] | (PLUGIN["REGRESSIONS"] - {"service-down"})
        assert_that({AlarmCode(code).severity for code in tolerated}, equal_to({Severity.WARNING}))

    def test_old_alarm_counts_once_the_node_has_the_new_file(self):
        for code in ("unserved", "config-uncommitted"):
            assert_that(obstacles(status(code), status(code)), has_length(1))
            assert_that(obstacles(status(code), status(code), "prepared"), empty())
            assert_that(obstacles(status(code), status(), "prepared"), has_length(1))

    def test_only_the_first_hosts_of_a_cluster_may_lack_quorum(self):
        alone = status("no-quorum", "unserved")
        assert_that(obstacles(alone, DOWN), empty())
        assert_that(obstacles(alone, DOWN, "final"), has_length(2))
        assert_that(obstacles(alone, status()), has_length(2))

    def test_started_node_with_quorum_must_become_ready(self):
        assert_that(obstacles(status("not-ready"), DOWN), has_length(1))

    def test_later_host_may_serve_the_rest_or_get_the_same_file(self):
        for now in (status("unserved", "node-down"), status("config-mismatch")):
            assert_that(obstacles(now, status()), empty())
            assert_that(obstacles(now, status(), "final"), has_length(1))

    def test_handover_must_end(self):
        assert_that(obstacles(status(moving=["192.0.2.10"]), status()), has_length(1))

    def test_operator_can_ignore_an_alarm(self):
        for stage in ("configured", "final"):
            assert_that(obstacles(status("unserved"), status(), stage, ["unserved"]), empty())


class RestartTests(SynchronousTestCase):
    """The conditions for an upgrade, and for a restart of the unit."""

    def test_only_a_handover_needs_a_standby(self):
        for code, counts in {"unserved": [1, 1], "node-down": [1, 1], "no-standby": [0, 1]}.items():
            found = [FILTERS["flip_restart_obstacles"](status(code), one, ()) for one in (0, 1)]
            assert_that([*map(len, found)], equal_to(counts), code)


class ReviewTests(SynchronousTestCase):
    """The use of `flip diff`."""

    def test_review_needs_quorum_and_before_the_first_revision_all_nodes(self):
        able = [status("node-down"), status(revision=0)]
        unable = [DOWN, status("no-quorum"), status("node-down", revision=0)]
        unable.append(status("config-mismatch", revision=0))
        assert_that([*filter(FILTERS["flip_can_review"], able + unable)], equal_to(able))

    def test_difference_without_a_description_still_counts(self):
        for outcome, count in (("not asked", 1), ("in force", 0)):
            found = FILTERS["flip_differences"]({"outcome": outcome, "changes": []})
            assert_that(found, has_length(count))


class ArgumentTests(SynchronousTestCase):
    """Arguments that arrive as strings."""

    def test_booleans_mean_what_the_validation_takes_them_for(self):
        for value in (True, 1, "true", "True", "yes", "y", "t", "on", "1"):
            assert_that(ARGUMENTS["as_boolean"](value), equal_to(True))
        for value in (False, 0, None, "false", "False", "no", "n", "f", "off", "0"):
            assert_that(ARGUMENTS["as_boolean"](value), equal_to(False))

    def test_string_lists_items_and_not_characters(self):
        for value in ("paused, unserved", ["paused", "unserved"]):
            assert_that(ARGUMENTS["as_list"](value), equal_to(["paused", "unserved"]))
        assert_that(ARGUMENTS["as_list"](""), empty())

    def test_role_converts_every_boolean_and_list(self):
        role = EXAMPLES / "roles/flip"
        specification = (role / "meta/argument_specs.yml").read_text()
        files = [*role.glob("tasks/*"), *role.glob("vars/*"), *role.glob("templates/*")]
        source = "".join(file.read_text() for file in files)
        code = re.sub(r"(?m)^( +)fail_msg: >-\n(\1 .*\n)+", "", source)
        for kind, conversion in (("bool", "flip_as_boolean"), ("list", "flip_as_list")):
            names = "|".join(re.findall(rf"(\w+):\n +type: {kind}", specification))
            assert_that(re.findall(rf"\b({names})\b(?! \| {conversion})", code), empty())
