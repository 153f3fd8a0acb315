"""Tests for the conversion of check and notify scripts, their users, and link delays."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_key, not_

from flip.migration.importer.keepalived import corrections
from flip.migration.importer.keepalived.probes import probe
from tests.unit.migration.importer.case import PAIR, ConversionCase, halves, instance

USERS, UNITS = replace(PAIR, script_users=True), replace(PAIR, units=True)
START_STOP = 'notify_master "systemctl start web";notify_backup "/bin/systemctl stop web"'
SECOND = {"name": "W", "router": 2, "vips": "192.0.2.11"}


def tracking(script, lines="", more="", **options):
    top = f'vrrp_script chk {{;script "{script}";{lines};}};'
    return halves(f"track_script {{ chk }};{more}", top=top, **options)


class ScriptCase(ConversionCase):
    def script(self, body, mode=0o755):
        """Return the path of a script in a directory that every user can enter."""
        path = Path(tempfile.mkdtemp(), "script")
        self.addCleanup(shutil.rmtree, path.parent)
        path.parent.chmod(0o755)
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(mode)
        return path

    def assert_not_reported(self, text):
        assert_that(self.report, not_(contains_string(text)))


class StoppingTests(ScriptCase):
    """Checks with side effects. The priorities differ by 10."""

    WEIGHTS = ("", "weight 2", "weight -50")
    FAILING = "pidof web || { systemctl stop keepalived; exit 1; }"

    def test_script_that_stops_keepalived_and_succeeds_is_refused_with_the_edit(self):
        path = self.script("pidof web || service web start\npidof web || killall keepalived")
        for weight in self.WEIGHTS:
            message = self.refusal(*tracking(path, weight))
            assert_that(message, contains_string(f"a.conf:2: {path}:3 stops keepalived"))
            assert_that(message, contains_string("|| exit 1; killall keepalived; }"))

    def test_script_that_stops_keepalived_and_fails_is_mandatory(self):
        for weight in self.WEIGHTS:
            settings = self.system(*tracking(self.script(self.FAILING), weight))
            assert_that(settings["check"][0], not_(has_key("penalty")))
            self.assert_not_reported("--script-users")

    def test_it_applies_to_all_instances(self):
        files = tracking(self.script(self.FAILING), "weight 2")
        systems = self.convert(*(one + instance(**SECOND) for one in files)).systems
        assert_that(systems["W"].settings["check"], equal_to(systems["V"].settings["check"]))

    def test_timeout_costs_only_a_weight_that_moves_the_addresses(self):
        for weight, tracking_penalty, other_penalty in (
            ("", None, None),
            ("weight 2", 0, 0),
            ("weight -50", 50, 0),
            ("weight 50", 50, 0),
            ("weight -50 reverse", 0, 0),
        ):
            files = tracking(self.script(self.FAILING), weight)
            systems = self.convert(*(file + instance(**SECOND) for file in files)).systems
            for name, penalty in (("V", tracking_penalty), ("W", other_penalty)):
                (check,) = systems[name].settings["check"]
                assert_that(check.get("timeout_penalty"), equal_to(penalty), weight)
                assert_that(systems[name].settings, has_entries(all_unfit="release"))
            self.assert_reported("Slow scripts (a.conf:2; b.conf:2)")

    def test_sync_group_runs_it_once_with_the_strictest_entry(self):
        group = "vrrp_sync_group G {;group {;V;W;};sync_group_tracking_weight;};"
        files = tracking(self.script(self.FAILING), "weight -50")
        for lines, tolerant in (("", True), ("track_script {;chk weight 0;}", False)):
            more = instance(lines, **SECOND) + group
            (check,) = self.system(*(file + more for file in files))["check"]
            assert_that("timeout_penalty" in check, equal_to(tolerant))

    def test_script_that_stops_only_one_node_does_not_share_a_check(self):
        plain = tracking("/c", "weight -50")[0]
        stopping = tracking(self.script(self.FAILING), "weight -50")[1]
        first, second = self.system(plain, stopping)["check"]
        assert_that(first, has_entries(penalty=50))
        assert_that(second, has_entries(timeout_penalty=50))

    def test_fall_is_reported_to_delay_the_failover(self):
        self.system(*tracking(self.script(self.FAILING), "fall 3"))
        self.assert_reported("flip waits for 3 failures")

    def test_ineffective_weight_drops_no_script(self):
        named = "/bin/sh -c 'pidof web || rm /run/keepalived.pid'"
        for script in (self.script("pidof web"), "/nowhere/check", "systemctl restart web", named):
            (check,) = self.system(*tracking(script, "weight 2"))["check"]
            assert_that(check, has_entries(penalty=2))
            self.assert_reported("The script may do more than test")
            self.assert_not_reported("never moves")

    def test_unknown_commands_are_reported_even_if_the_script_keeps_its_user(self):
        path = self.script("pidof web || kill 1")
        self.system(*tracking(path), options=USERS)
        self.assert_reported("Commands that the import cannot judge", f"({path}:2)")

    def test_unreadable_check_is_left_to_the_nodes(self):
        self.system(*tracking("/nowhere/check"))
        self.assert_reported("Checks that cannot be read here (a.conf:2; b.conf:2)")
        self.assert_not_reported("cannot judge")

    def test_check_must_not_start_keepalived(self):
        path = self.script("pidof web && systemctl start keepalived")
        assert_that(self.refusal(*tracking(path)), contains_string("|| exit 0; systemctl start"))

    def test_notify_script_must_not_start_keepalived(self):
        message = self.refusal(*halves('notify_fault "systemctl restart keepalived"'))
        assert_that(message, contains_string("a.conf:8: the command restarts keepalived"))
        self.system(*halves('notify_fault "systemctl stop keepalived"'))
        self.assert_reported("Notify scripts that stop keepalived")


class IdiomTests(ScriptCase):
    def test_signal_0_becomes_pgrep(self):
        for argv, run in (
            (["/usr/bin/killall", "-q", "-s", "0", "a.b"], ["-x", r"a\.b"]),
            (["killall", "--signal=0", "-u", "www", "/opt/a"], ["-U", "www", "-x", "a"]),
            (["killall", "-0", "-r", "^a.*"], ["^a.*"]),
            (["/bin/bash", "-c", "killall -0 'a b' >/dev/null 2>&1"], ["-x", "a b"]),
            (["pkill", "-x", "--signal", "0", "a"], ["-x", "a"]),
            (["pkill", "-0", "-f", "a b"], ["-f", "[a] b"]),
            (["sh", "-c", "kill -0 $(cat /run/no/a.pid)"], ["-F", "/run/no/a.pid"]),
        ):
            assert_that(probe(argv).settings, equal_to({"run": ["pgrep", *run]}), argv)

    def test_other_commands_are_unchanged(self):
        for argv in (
            ["killall", "a"],
            ["killall", "-HUP", "a"],
            ["killall", "-0", "a", ">", "/dev/null"],
            ["pkill", "a"],
            ["sh", "-c", "killall -0 a || b"],
            ["sh", "-c", "killall -0 $A"],
            ["sh", "-c", "kill -0 $(cat /tmp/a.pid)"],
            ["pidof", "a"],
            ["systemctl", "is-active", "--quiet", "a"],
        ):
            assert_that(probe(argv).settings, equal_to({"run": argv}))

    def test_signal_that_may_never_have_worked_is_reported(self):
        self.patch(corrections, "DEFAULT_ACCOUNT", "no-such-account")
        self.system(*tracking("killall -0 web", "user nobody"))
        self.assert_reported("fails unless the process belongs to nobody")
        on_node = replace(PAIR, here=next(iter(PAIR.nodes)))
        self.system(*tracking("/nowhere/killall -0 web"), options=on_node)
        self.assert_reported("This host lacks /nowhere/killall")
        for files in (tracking("/nowhere/killall -0 web"), tracking("pidof web", "user nobody")):
            self.system(*files)
            self.assert_not_reported("may not have worked")

    def test_pgrep_finds_the_processes_that_killall_would(self):
        name = f"a+{os.getpid():07}.b-with-a-long-name"
        program = Path(self.mktemp()).absolute().with_name(name)
        program.symlink_to(shutil.which("cat"))
        with subprocess.Popen([program], stdin=subprocess.PIPE):
            for names, status in (([name], 0), ([name[:8]], 1), ([name, "no.such"], 1)):
                run = probe(["killall", "-0", *names]).settings["run"]
                assert_that(subprocess.call(run, stdout=subprocess.DEVNULL), equal_to(status))


class UserTests(ScriptCase):
    def test_flag_is_recommended_only_for_scripts_that_need_it(self):
        for script in ("killall -0 web", "systemctl is-active web", self.script("pidof web")):
            (check,) = self.system(*tracking(script))["check"]
            assert_that(check, not_(has_key("user")))
            self.assert_not_reported("--script-users")
            self.assert_reported("will run as flip's user")
        path = self.script("killall -0 web")
        self.system(*tracking(path, "user nagios"))
        self.assert_reported(f"{path}:2 runs killall -0 web", "running as nagios", "cluster key")

    def test_script_that_only_its_owner_can_run_is_reported(self):
        for mode in (0o700, 0o744):
            path = self.script("true", mode)
            self.system(*halves(f"notify {path}"))
            self.assert_reported(f"it cannot run {path}, because its mode is {mode:o}")

    def test_each_script_keeps_its_user_and_group(self):
        files = tracking("/c", "user u g", "notify_master /m v;notify_fault /f;notify_stop /s")
        top = "global_defs {;script_user w h;};"
        settings = self.system(*(top + one for one in files), options=USERS)
        assert_that(settings["check"][0], has_entries(user="u:g"))
        entries = [
            {"name": "V", "user": "v", "notify_master": ["/m"]},
            {"name": "V", "user": "w:h", "notify_fault": ["/f"], "notify_stop": ["/s"]},
        ]
        assert_that(settings["keepalived_notify"], equal_to(entries))
        self.assert_reported("anyone who has the cluster key")

    def test_default_user_is_a_guess_outside_the_cluster(self):
        self.patch(corrections, "DEFAULT_ACCOUNT", "no-such-account")
        assert_that(
            self.system(*tracking("/c"), options=USERS)["check"][0]["user"], equal_to("root")
        )
        self.assert_reported("Confirm the script user")

    def test_nodes_must_agree_on_the_user_of_a_check(self):
        message = self.refusal(tracking("/c", "user u")[0], tracking("/c")[1], options=USERS)
        assert_that(message, contains_string("on the user of this script"))


class UnitTests(ScriptCase):
    CASE = """[ -e /sys/class/net/flip-cutover ] && exit 0
        STATE=$3
        case "$STATE" in
          "MASTER") logger up; systemctl start db.mount; /etc/init.d/web restart; exit 0;;
          BACKUP|FAULT)
            service web stop
            systemctl stop db.mount
            ;;
          *) echo "unknown state"; exit 1 ;;
        esac"""

    def test_flag_is_recommended_but_not_the_default(self):
        assert_that(self.system(*halves(START_STOP)), not_(has_key("units")))
        self.assert_reported("Import with --units, and flip runs web.service")

    def test_only_systems_with_units_get_their_vips_first(self):
        file = instance(START_STOP) + instance("", **SECOND)
        conversion = self.convert(file, options=UNITS)
        orders = [system.settings.get("vip_first") for system in conversion.systems.values()]
        assert_that(orders, equal_to([True, None]))

    def test_units_replace_their_scripts_and_group_the_vips(self):
        files = halves(f"{START_STOP};notify /bin/n", vips="192.0.2.10;192.0.2.11")
        settings = self.system(*files, options=UNITS)
        data = [["192.0.2.10", "192.0.2.11"]]
        assert_that(settings, has_entries(units=["web.service"], data=data))
        assert_that({*settings["keepalived_notify"][0]}, equal_to({"name", "priority", "notify"}))

    def test_script_is_followed_for_each_state(self):
        settings = self.system(*halves(f"notify {self.script(self.CASE)}"), options=UNITS)
        assert_that(settings, has_entries(units=["db.mount", "web.service"]))
        assert_that(settings, not_(has_key("keepalived_notify")))
        self.assert_reported("Confirm the scripts of the other nodes")

    def test_scripts_that_may_do_anything_else_remain(self):
        changes = ("rm /x", "date >/x", "true || exit", "if true; then true; fi")
        edited = (self.script(self.CASE.replace("logger up", new)) for new in changes)
        for files in (
            *(halves(f"notify {path}") for path in edited),
            halves(f"notify {self.script(self.CASE.replace('*)', 'X) ;; STOP ) rm /x;; *)'))}"),
            halves('notify_master "systemctl start web"'),
            halves(f'{START_STOP};notify_fault "systemctl start web"'),
            halves(START_STOP.replace("web", "$UNIT")),
            halves(START_STOP, vips="192.0.2.10;10.0.0.1 dev eth1"),
            [instance(START_STOP), instance(START_STOP.replace("web", "db"))],
            [instance(START_STOP) + instance(START_STOP, **SECOND)],
        ):
            settings = self.convert(*files, options=UNITS).systems["V"].settings
            assert_that(settings, not_(has_key("units")), files[0])
            assert_that(settings, has_key("keepalived_notify"))

    def test_check_of_the_unit_is_dropped_because_standbys_would_fail_it(self):
        for script in ("killall -0 web", "systemctl is-active -q web.service"):
            settings = self.system(*tracking(script, "weight 20", START_STOP), options=UNITS)
            assert_that(settings, not_(has_key("check")))
        settings = self.system(*tracking("pidof db", "", START_STOP), options=UNITS)
        assert_that(settings, has_key("check"))
        self.assert_reported("A check also runs on the standbys")


class DelayTests(ConversionCase):
    def test_weight_is_reported_to_act_sooner(self):
        self.system(*tracking("/c", "weight -50"))
        self.assert_reported("Short failures (a.conf:")

    def test_slow_scripts_are_reported_where_they_differ(self):
        self.system(*tracking("/c", "weight -50 reverse;timeout 3;fall 2"))
        self.assert_reported("because of reverse", "never runs a check twice", "Failback time")

    def process(self, lines):
        return halves("track_process { p }", top=f"vrrp_track_process p {{;process x;{lines};}};")

    def test_polls_of_a_process_outlast_its_delays(self):
        for lines, interval, rise, fall in (
            ("", 1000, 1, 1),
            ("delay 8", 1000, 1, 9),
            ("terminate_delay 0.5", 1000, 1, 2),
            ("delay 8;terminate_delay 2", 1000, 1, 3),
            ("terminate_delay 2;delay 8;delay 0", 1000, 1, 9),
            ("delay 3600", 4000, 1, 901),
            ("fork_delay 5", 1000, 1, 1),
            ("delay 8;fork_delay 5;quorum 2", 1000, 6, 9),
            ("delay 8;quorum_max 0", 1000, 9, 1),
            ("delay 8;weight -50 reverse", 1000, 9, 1),
        ):
            (check,) = self.system(*self.process(lines))["check"]
            expected = has_entries(interval=interval, timeout=30_000, rise=rise, fall=fall)
            assert_that(check, expected, lines)

    def test_malformed_process_delay_is_refused(self):
        for line in ("delay", "delay soon", "fork_delay -1", "terminate_delay 3601"):
            assert_that(self.refusal(*self.process(line)), contains_string("a.conf:3: "))

    def test_only_a_script_of_several_systems_is_shared(self):
        link = "track_interface { eth1 }"
        second = instance(f"track_script {{;chk;own;}};{link}", **SECOND)
        own = 'vrrp_script own {;script "/own";};'
        result = self.convert(*(own + text + second for text in tracking("/c", more=link)))
        for system in result.systems.values():
            shared = [check["name"] for check in system.settings["check"] if "shared" in check]
            assert_that(shared, equal_to(["chk"]))

    def test_init_fail_becomes_rise_on_start(self):
        (check,) = self.system(*tracking("/c", "init_fail;rise 3"))["check"]
        assert_that(check, has_entries(rise=3, rise_on_start=True))
        self.assert_reported("accept init_fail but ignore it")

    def test_delays_debounce_links_and_are_limited_on_the_own_interface(self):
        top = "interface_up_down_delays {;eth0 9 0.5;eth1 9;eth2 1;};"
        checks = [
            {"name": "eth1", "link": "eth1", "fall_after": 9000},
            {"name": "eth0", "link": "eth0", "fall_after": 1996, "rise_after": 500},
        ]
        settings = self.system(*halves("track_interface { eth1 }", top=top))
        assert_that(settings["check"], equal_to(checks))
        self.assert_reported("not needed eth2 1")

    def test_delay_of_interfaces_that_differ_is_unsupported(self):
        files = (f"interface_up_down_delays {{;{it} 1;}};" + instance(interface=it) for it in "xy")
        assert_that(self.system(*files), not_(has_key("check")))
        self.assert_reported("Unsupported: x 1, y 1")
