"""Tests for `flip import`."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, not_, starts_with

from flip.cli.installation import allow, import_settings, init_permissions, init_trials
from flip.config import identity, load, paths
from flip.config.packet_size import needed_packet_size
from flip.errors import HookNotFound
from flip.process.programs import hooks
from tests.support.patching import replaced
from tests.unit.cli.case import CommandCase
from tests.unit.migration.importer.case import instance
from tests.unit.units.fake import FakeSystemd

NODES = "--node web1=192.0.2.1 --node web2=192.0.2.2"
PAIR = f"{NODES} --witness 192.0.2.254"
FILE = """
vrrp_script service {
    script "SCRIPT --quiet"
}
vrrp_instance web {
@web1 interface eth0
@web2 interface ens3
@web1 priority 150
    virtual_router_id 51
    authentication {
        auth_pass hunter2
    }
    smtp_alert
    virtual_ipaddress {
        192.0.2.10/24
    }
    virtual_routes {
        10.0.0.0/8 via 192.0.2.254
    }
    track_script {
        service
    }
}
"""


class ImportCase(CommandCase):
    """Hosts with a scripted network."""

    def setUp(self):
        super().setUp()
        state = Path(self.mktemp()).absolute()
        self.patch(paths.Paths, "_state_dir", lambda _: state)
        self.patch(socket, "gethostname", lambda: "host")
        self.patch(socket, "if_nameindex", lambda: [(1, self.interface)])
        self.enterContext(replaced(identity.is_local, lambda ip: ip == self.address))
        self.path.write_text(FILE.replace("SCRIPT", "/bin/true"))
        self.move_to("192.0.2.1")

    def move_to(self, address, interface="eth0"):
        """Continue on a fresh host."""
        self.address, self.interface = address, interface
        self.file = paths.SYSTEM_FILE = Path(self.mktemp(), "flip.json").absolute()

    def run_line(self, line):
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        return self.type(line.removeprefix("flip "))

    def convert(self, options=PAIR):
        return self.run_line(f"flip import {self.path} {options}")

    def files(self):
        return {path.name: path.read_text() for path in self.file.parent.glob("*")}

    def assert_refused(self, options, reason, status=2):
        before = self.files()
        assert_that(self.convert(options), equal_to(status))
        assert_that(self.err.getvalue(), contains_string(reason))
        assert_that(self.files(), equal_to(before))
        assert_that(self.out.getvalue(), empty())


class ImportTests(ImportCase):
    def test_import_writes_a_valid_file_a_key_and_a_report_without_the_password(self):
        assert_that(self.convert(), equal_to(0), self.err.getvalue())
        files = self.files()
        assert_that(sorted(files), equal_to(["flip.json", "flip.key", "import-report.txt"]))
        assert_that(files["flip.json"], contains_string("// The first healthy node serves."))
        assert_that(f"{files}{self.err.getvalue()}", not_(contains_string("hunter2")))
        for text in (files["import-report.txt"], self.err.getvalue()):
            assert text.index("No mail") < text.index("Differences from")
        assert_that(self.run_line("flip check"), equal_to(0), self.err.getvalue())

    def test_redirected_line_is_private(self):
        with self.expecting_private_output():
            self.convert()

    def test_every_host_is_told_to_open_its_port_and_that_of_the_cutover(self):
        self.convert()
        self.assertRegex(self.err.getvalue(), "port 2200.*UDP port 2201")
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(self.out.getvalue()), equal_to(0))
        self.assertRegex(self.err.getvalue(), "port 2200.*UDP port 2201")

    def test_label_is_written_only_for_a_kernel_without_marks_and_the_lease_never(self):
        for has_marks in (True, False):
            self.patch(import_settings, "marks", lambda has_marks=has_marks: has_marks)
            self.path.write_text(instance(vips="192.0.2.10").replace(";", "\n"))
            self.move_to("192.0.2.1")
            assert_that(self.convert(), equal_to(0), self.err.getvalue())
            text = self.files()["flip.json"]
            assert_that(
                ('"label"' in text, "kernel_lease" in text), equal_to((not has_marks, False))
            )

    def test_other_hosts_get_the_same_files(self):
        self.convert()
        line, files = self.out.getvalue(), self.files()
        del files["import-report.txt"]
        self.move_to("192.0.2.2")
        assert_that(self.run_line(line), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("no interface ens3, only eth0. Import"))
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(self.files(), equal_to(files))
        assert_that(self.err.getvalue(), contains_string("Do not start flip"))

    def test_a_repetition_prints_the_same_line(self):
        self.convert()
        line = self.out.getvalue()
        assert_that((self.convert(), self.out.getvalue()), equal_to((0, line)))

    def test_nothing_is_overwritten(self):
        self.convert()
        self.assert_refused(f"{PAIR} --port 2201", "already exists", 1)

    def test_dry_run_prints_the_result_and_writes_nothing(self):
        assert_that(self.convert(f"{PAIR} --dry-run"), equal_to(0))
        assert_that(self.out.getvalue(), starts_with("// The configuration"))
        assert_that(self.out.getvalue(), contains_string("Directives in"))
        assert_that(self.files(), empty())

    def test_arbiter_is_added_without_systems(self):
        assert_that(self.convert(f"{NODES} --arbiter third=192.0.2.3"), equal_to(0))
        assert_that(load(self.file).servers["third"].systems, empty())

    def test_missing_script_is_refused_only_on_cluster_nodes(self):
        """The printed command checks it too; a host outside the cluster cannot."""
        self.path.write_text(FILE.replace("SCRIPT", "/nowhere/probe"))
        self.assert_refused(PAIR, f"{self.path}:3: this host, web1, cannot run this script")
        self.move_to("192.0.2.99")
        assert_that(self.convert(), equal_to(0))
        line = self.out.getvalue()
        assert_that(self.err.getvalue(), contains_string("Run this on web1, web2"))
        self.move_to("192.0.2.1")
        assert_that(self.run_line(line), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("/nowhere/probe does not exist"))

    def line_for_script(self, text):
        """Import on a different host; return the printed line, and the script of the node."""
        script = self.path.with_name("script").absolute()
        self.path.write_text(text.replace("SCRIPT", str(script)))
        self.move_to("192.0.2.99")
        assert_that(self.convert(), equal_to(0))
        self.move_to("192.0.2.1")
        script.touch(0o755)
        return self.out.getvalue(), script

    def test_printed_line_refuses_a_check_that_stops_keepalived_on_its_host(self):
        line, script = self.line_for_script(FILE)
        for end, status in (("", 2), ("exit 1", 0)):
            script.write_text(f"#!/bin/sh\nif ! pidof x; then pkill keepalived; {end}\nfi\n")
            assert_that(self.run_line(line), equal_to(status), self.err.getvalue())

    def test_printed_line_refuses_a_stopping_check_that_would_not_move_all_vips(self):
        second = instance(name="W", router=2, vips="192.0.2.11").replace(";", "\n")
        for text in (FILE.replace('--quiet"', '--quiet"\nweight 2'), FILE + second):
            line, script = self.line_for_script(text)
            script.write_text("#!/bin/sh\npidof x || { pkill keepalived; exit 1; }\n")
            assert_that(self.run_line(line), equal_to(2))
            assert_that(self.err.getvalue(), contains_string("Import again on this host"))
            script.unlink()

    def test_printed_line_runs_no_check_beside_the_old_daemon(self):
        line, script = self.line_for_script(FILE)
        script.write_text("#!/bin/sh\n")
        tried = []
        self.patch(init_trials, "try_programs", tried.append)
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(tried, equal_to([]))

    def test_printed_line_reads_the_notify_scripts_of_its_host(self):
        text = FILE.replace("SCRIPT", "/bin/true").replace("smtp_alert", "notify SCRIPT")
        line, script = self.line_for_script(text)
        for verb, status, message in (("start", 2, "starts keepalived"), ("stop", 0, "no address")):
            script.write_text(f"#!/bin/sh\nsystemctl {verb} keepalived\n")
            assert_that(self.run_line(line), equal_to(status))
            assert_that(self.err.getvalue(), contains_string(message))

    def test_service_is_not_given_a_script_that_its_user_cannot_run(self):
        self.patch(import_settings, "service_group", lambda: 1)
        script = self.path.with_name("check").absolute()
        script.write_text("#!/bin/sh\n")
        script.chmod(0o744)
        self.path.write_text(FILE.replace("SCRIPT", str(script)))
        self.assert_refused(PAIR, f"{self.path}:3: flip's user cannot run {script}")

    def test_ipv6_prefix_gets_a_lease(self):
        self.path.write_text(self.path.read_text().replace("192.0.2.10/24", "2001:db8::10/64"))
        assert_that(self.convert(), equal_to(0), self.err.getvalue())
        addressing = load(self.file).systems["web"].addressing
        assert_that((addressing.kernel_lease, addressing.has_default_lease), equal_to((3, True)))

    def test_units_are_allowed_on_every_host(self):
        self.assert_refused(f"{PAIR} --units", "--units converts nothing")
        scripts = 'notify_master "service web start"\nnotify_backup "service web stop"'
        text = self.path.read_text().replace("smtp_alert", scripts)
        self.path.write_text(text.replace("192.0.2.10/24", "192.0.2.10/24\n2001:db8::1"))
        assert_that(self.convert(f"{PAIR} --units"), equal_to(0), self.err.getvalue())
        assert_that(self.err.getvalue(), contains_string("run as root: flip allow"))
        line = self.out.getvalue()
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(load(self.file).systems["web"].units, equal_to(("web.service",)))

    def test_unit_that_starts_at_boot_is_refused(self):
        systemd = FakeSystemd(self, os.geteuid())
        systemd.install("web.service", WantedBy="multi-user.target", UnitFileState="enabled")
        scripts = 'notify_master "service web start"\nnotify_backup "service web stop"'
        self.path.write_text(self.path.read_text().replace("smtp_alert", scripts))
        self.assert_refused(f"{PAIR} --units", "systemctl disable web.service")

    def test_dry_run_prints_an_unsafe_file_to_be_corrected_by_hand(self):
        FakeSystemd(self, os.geteuid()).install("web.service", RemainAfterExit="yes")
        scripts = 'notify_master "service web start"\nnotify_backup "service web stop"'
        self.path.write_text(self.path.read_text().replace("smtp_alert", scripts))
        self.assert_refused(f"{PAIR} --units", "the file that --dry-run prints")
        assert_that(self.convert(f"{PAIR} --units --dry-run"), equal_to(2))
        assert_that(self.out.getvalue(), contains_string('"web.service"'))
        assert_that(self.err.getvalue(), contains_string("unsafe: web.service"))

    def test_units_start_after_the_vips_on_every_host(self):
        scripts = 'notify_master "service web start"\nnotify_backup "service web stop"'
        self.path.write_text(self.path.read_text().replace("smtp_alert", scripts))
        assert_that(self.convert(f"{PAIR} --units"), equal_to(0), self.err.getvalue())
        written = self.file.read_text()
        assert_that(self.convert(f"{PAIR} --units --vip-first"), equal_to(0), self.err.getvalue())
        assert_that(self.file.read_text(), equal_to(written))
        line = self.out.getvalue()
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(load(self.file).systems["web"].vip_first)
        assert_that(self.file.read_text(), contains_string("Started after the VIPs"))

    def test_every_vip_of_a_service_is_listed(self):
        scripts = 'notify_master "service web start"\nnotify_backup "service web stop"'
        text = self.path.read_text().replace("smtp_alert", scripts)
        self.path.write_text(text.replace("192.0.2.10/24", "192.0.2.10/24\n192.0.2.11/24"))
        assert_that(self.convert(f"{PAIR} --units"), equal_to(0), self.err.getvalue())
        line = self.out.getvalue()
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(self.err.getvalue(), contains_string("VIP 192.0.2.11/24 on ens3"))

    def test_invalid_options_are_refused(self):
        for options, reason in (
            ("", "--witness IP or --arbiter ID=IP is missing"),
            (f"{PAIR} --arbiter third=192.0.2.3", "--witness is only for two nodes"),
            (f"{NODES} --arbiter web1=192.0.2.3", "is also a node"),
            (f"{NODES} --arbiter third", '--arbiter "third": expected ID=IP'),
            (f"{NODES} --witness 192.0.2.10", "is both a VIP and the witness"),
            (f"{NODES} --witness gateway", "witness.ping"),
            (f"{self.path} {PAIR}", "is given twice"),
        ):
            self.assert_refused(options, reason)

    def test_vippy_file_is_imported(self):
        self.path.write_text(
            '{"version": 1, "nodes": ["web1", "web2"],'
            ' "vips": [[{"interface": "eth0", "ip": "192.0.2.10/24"}]]}'
        )
        self.assert_refused("", "--witness")
        assert_that(self.convert(), equal_to(0), self.err.getvalue())
        assert_that(self.run_line("flip check"), equal_to(0))

    def test_control_characters_reach_neither_terminal_nor_files(self):
        self.path = self.path.rename(self.path.with_name("a\n\x1b[2J"))
        assert_that(self.flip("import", str(self.path), *PAIR.split()), equal_to(0))
        assert "\x1b" not in self.err.getvalue() + "".join(self.files().values())
        assert_that(self.run_line("flip check"), equal_to(0))


class ScriptUserTests(ImportCase):
    """`--script-users` of `flip import` and `flip init`, as root on hosts with flip.service."""

    OPTIONS = f"{PAIR} --script-users"

    def setUp(self):
        super().setUp()
        self.allowed = []  # the addresses of the hosts that have lifted the sandbox
        self.patch(os, "geteuid", lambda: 0)
        self.patch(hooks, "launcher", self.launcher)
        self.patch(init_permissions, "_is_service", lambda config: True)
        self.patch(allow, "allow_script_users", lambda say: self.allowed.append(self.address))
        text = self.path.read_text().replace("smtp_alert", "notify_master /bin/true mail adm")
        self.path.write_text(f"global_defs {{\nscript_user root\n}}{text}")

    def launcher(self, user, program):
        if user == "daemon":
            raise HookNotFound(f"{program} cannot be executed by {user}.")
        return ()

    def users(self):
        return sorted(hooks.script_users(load(self.file).systems["web"], "web1").values())

    def test_scripts_lose_their_users_by_default(self):
        assert_that(self.convert(), equal_to(0), self.err.getvalue())
        assert_that((self.users(), self.allowed), equal_to(([], [])))
        assert_that(self.out.getvalue(), starts_with("flip init --from "))

    def test_flag_keeps_the_users_and_allows_them_on_every_host(self):
        assert_that(self.convert(self.OPTIONS), equal_to(0), self.err.getvalue())
        assert_that(self.files()["import-report.txt"], contains_string("cluster key"))
        line = self.out.getvalue()
        assert_that(line, starts_with("flip init --script-users --from "))
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        assert_that(self.users(), equal_to(["mail:adm", "root"]))
        assert_that(self.allowed, equal_to(["192.0.2.1", "192.0.2.2"]))

    def test_invitation_alone_does_not_lift_the_sandbox(self):
        self.convert(self.OPTIONS)
        line = self.out.getvalue().replace(" --script-users", "")
        self.move_to("192.0.2.2", "ens3")
        assert_that(self.run_line(line), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("add --script-users"))
        assert_that((self.files(), self.allowed), equal_to(({}, ["192.0.2.1"])))

    def test_hosts_that_run_no_script_keep_their_sandbox(self):
        self.move_to("192.0.2.99")
        self.convert(f"{NODES} --arbiter third=192.0.2.3 --script-users")
        line = self.out.getvalue()
        self.move_to("192.0.2.3")
        assert_that(self.run_line(line), equal_to(0), self.err.getvalue())
        self.move_to("192.0.2.1")
        assert_that(self.convert(f"{self.OPTIONS} --dry-run"), equal_to(0))
        self.path.write_text(instance().replace(";", "\n"))
        assert_that(self.convert(self.OPTIONS), equal_to(0), self.err.getvalue())
        assert_that(self.err.getvalue(), contains_string("keeps its sandbox"))
        assert_that(self.out.getvalue(), starts_with("flip init --from "))
        assert_that(self.allowed, empty())

    def test_host_without_the_service_is_told_what_to_run(self):
        self.patch(init_permissions, "_is_service", lambda config: False)
        assert_that(self.convert(self.OPTIONS), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("as root: flip allow --script-users"))
        assert_that(self.allowed, empty())

    def test_script_is_tried_as_its_own_user(self):
        self.patch(import_settings, "service_group", lambda: 1)
        script = self.path.with_name("check").absolute()
        script.write_text("#!/bin/sh\n")
        script.chmod(0o700)
        text = self.path.read_text().replace("/bin/true --quiet", str(script))
        self.path.write_text(text.replace("mail adm", "daemon"))
        self.assert_refused(self.OPTIONS, "cannot be executed by daemon")
        self.path.write_text(text)
        assert_that(self.convert(self.OPTIONS), equal_to(0), self.err.getvalue())


class PacketSizeTests(ImportCase):
    def imported(self, text):
        self.path.write_text(text)
        assert_that(self.convert(), equal_to(0), self.err.getvalue())
        self.report = " ".join(self.files()["import-report.txt"].split())
        return load(self.file, id="web1")

    def instances(self, count):
        blocks = (
            instance(
                name=f"customer-frontend-ip-{number:03}",
                interface=f"eth{number // 200}",
                router=number % 200 + 1,
                vips=f"10.0.{number // 200}.{number % 200 + 1}",
            )
            for number in range(count)
        )
        return "".join(blocks).replace(";", "\n")

    def test_many_instances_need_no_max_packet(self):
        config = self.imported(self.instances(50))
        assert_that(f"{self.files()}{config.warnings}", not_(contains_string("packet")))

    def test_need_beyond_the_largest_datagram_is_reported(self):
        config = self.imported(self.instances(300))
        assert_that(self.report, contains_string(f"up to {needed_packet_size(config)} bytes"))
