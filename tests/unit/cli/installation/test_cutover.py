"""The preflight checks of `flip cutover`."""

import os
import pwd
import select
import signal
import socket
from pathlib import Path
from types import SimpleNamespace

import msgspec
from hamcrest import assert_that, contains_string, empty, equal_to

from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.revision import shared
from flip.config import Problem, load
from flip.config.loading import read_document
from flip.errors import CutoverFailed
from flip.hooks.units import Unit
from flip.migration.cutover import checklist, daemons, firewall, preflight, procedure, scripts
from flip.migration.cutover.keepalived import Keepalived
from flip.migration.importer import script_review
from flip.process.programs import hooks
from flip.units import service_trial
from flip.units.service_trial import FailedCheck, ServiceTrial
from tests.support.lazy_imports import patch_source
from tests.unit.cli.case import CommandCase
from tests.unit.kernel.fake import on
from tests.unit.migration.cutover.fakes import SHARED, MemorySocket, host
from tests.unit.migration.cutover.fakes import VIP as UPLINK

VIP = "10.0.0.100"
COMMANDS = [f"--{verb}-{role}=true" for verb in ("start", "stop") for role in ("flip", "other")]
INSTANCE = """
vrrp_instance V {{
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {{
        10.0.0.100
    }}
    {}
}}
"""
ME = pwd.getpwuid(os.getuid()).pw_name


class CutoverCase(CommandCase):
    """This host is a, the keepalived master of a pair.

    :ivar service: what flip would find in its unit, and `root` what it would find without one.
    :ivar masters: the addresses of the other hosts that advertise the VIP.
    """

    def setUp(self):
        super().setUp()
        self.system = {"provider": "address", "type": "failover", "data": [VIP]}
        servers = {id: {"ip": f"10.0.0.{n}", "systems": ["ip"]} for n, id in enumerate("ab", 1)}
        self.description = {
            "id": "a",
            "key": self.description["key"],
            "witness": {"ping": ["10.0.0.254"]},
            "servers": servers,
            "cluster": {"system": {"ip": self.system}},
        }
        self.running, self.nodes, self.addresses = {"keepalived"}, set(), [on(VIP)]
        self.patch(os, "geteuid", lambda: 0)
        self.patch(socket, "socket", MemorySocket)
        self.patch(daemons, "runs_here", self.running.__contains__)
        self.patch(daemons.FlipDaemon, "is_running", lambda _: "flip" in self.running)
        self.patch(preflight, "listed", lambda: SimpleNamespace(addresses=self.addresses, links={}))
        self.patch(preflight.CutoverScope, "_runs_flip", lambda _, id: id in self.nodes)
        self.patch(daemons.FlipDaemon, "awaited", lambda daemon, points: self.awaited)
        self.patch(checklist, "listed", lambda: self.table)
        self.patch(checklist, "_keepalived", lambda: self.keepalived)
        self.patch(checklist, "try_service", self.try_service)
        self.patch(checklist, "unit_of", lambda _: None)
        self.patch(checklist, "processes", lambda _: ())
        self.patch(checklist.Checklist, "_masters", lambda _: self.masters)
        patch_source(self, service_trial, "service_of", lambda *_: self.installed)
        self.patch(daemons, "_systemctl", self.systemctl)
        self.patch(daemons.shutil, "which", lambda name, **_: None if "/" in name else name)
        self.patch(scripts, "launcher", lambda *_: ())
        self.patch(hooks, "launcher", lambda *_: ("/usr/bin/setpriv", "--reuid=0"))
        self.service, self.root = ServiceTrial((), (), "flip"), ServiceTrial((), (), "root")
        self.table, self.masters, self.awaited, self.installed = host(), [], None, None
        self.commands, self.tried, self.changes = COMMANDS, [], []
        self.conf = Path(self.mktemp()).absolute()
        self.keepalived = Keepalived(str(self.conf), None, lvs=True, environ={})
        self.configure()

    def configure(self, inside="", outside=""):
        """Write keepalived's file."""
        self.conf.write_text(outside + INSTANCE.format(inside))

    def script(self, text=preflight.GUARD):
        script = Path(self.mktemp()).absolute()
        script.write_text(f"#!/bin/sh\n{text}\n")
        script.chmod(0o755)
        return str(script)

    def try_service(self, unit, path, id):
        self.tried.append((unit, id))
        return self.service if unit else self.root

    def systemctl(self, verb, *words):
        self.changes += [] if verb == "show" else [(verb, *words)]
        start = f"twistd --config {self.path.absolute()}" + " --id a" * ("@" in words[-1])
        shown = start if "--property=ExecStart" in words else "loaded"
        return SimpleNamespace(stdout=shown, returncode=0)

    def check(self, *words):
        for stream in (self.out, self.err):
            stream.truncate(stream.seek(0))
        options = "--from=keepalived", "--check", *self.commands, "-c", self.write()
        return self.flip("cutover", *options, *words)

    def refused(self, text, *words):
        assert_that(self.check(*words), equal_to(1))
        assert_that(self.err.getvalue(), contains_string(text))

    def accepted(self, *words):
        assert_that(self.check(*words), equal_to(0), self.err.getvalue())

    def printed(self, text):
        assert_that(self.out.getvalue(), contains_string(text))


class RefusalTests(CutoverCase):
    def test_ready_host_is_accepted_and_its_vips_are_counted(self):
        self.accepted()
        assert_that(self.out.getvalue(), contains_string("a has 1 VIP"))

    def test_keepalived_must_be_running_and_flip_must_not(self):
        self.running.clear()
        self.refused("keepalived does not run on this host")
        self.running |= {"flip", "keepalived"}
        self.refused("Both daemons run on this host")

    def test_missing_or_malformed_service_command_is_refused(self):
        self.refused("/nowhere is not an executable program", "--stop-other=/nowhere now")
        assert_that(self.check("--stop-other='"), equal_to(2))

    def test_cutover_that_would_move_a_vip_is_refused(self):
        """Only manual failback keeps a VIP on a host that is not its default owner."""
        self.system["order"] = ["b"]
        self.refused(f"{VIP} is on a, but flip would move it to b")
        self.system["failback"] = "manual"
        self.accepted()

    def test_cutover_without_the_peer_needs_a_running_arbiter(self):
        del self.description["witness"]
        self.description["servers"]["arbiter"] = {"ip": "10.0.0.3"}
        self.refused("1 of the 2 votes", "--without=b")
        self.nodes.add("arbiter")
        self.accepted("--without=b")
        self.refused("arbiter serves no VIPs", "--id=arbiter")

    def test_without_must_name_a_peer_that_does_not_run_flip(self):
        self.refused("--without c does not name another server", "--without=c")
        self.nodes.add("b")
        self.refused("flip runs on b", "--without=b")

    def test_script_that_could_stop_the_service_needs_the_guard_line(self):
        """This also applies on a standby."""
        script = Path(self.mktemp()).absolute()
        script.write_text("#!/bin/sh\nsystemctl stop haproxy\n")
        script.chmod(0o755)
        self.system["keepalived_notify"] = [{"name": "VI_1", "notify_stop": str(script)}]
        self.refused(f"stop and start: {script}.")
        self.accepted("--run-scripts")
        self.addresses.clear()
        assert_that(self.check(), equal_to(1))
        script.write_text(f"#!/bin/sh\n{preflight.GUARD}\nsystemctl stop haproxy\n")
        self.accepted()

    def test_script_with_a_user_is_named_without_its_launcher_and_arguments(self):
        script = self.script("")
        entry = {"name": "V", "notify_stop": [script, "secret"], "user": "root"}
        self.system["keepalived_notify"] = [entry]
        self.refused(f"stop and start: {script}. One")
        entry["notify_stop"] = ["/bin/sh", self.script()]
        self.accepted()

    def test_omitted_host_that_advertises_the_vip_is_refused(self):
        self.accepted("--without=b")
        self.masters = ["10.0.0.2"]
        self.refused("keepalived still runs on b", "--without=b")

    def test_keepalived_that_manages_lvs_is_refused(self):
        self.configure(outside="virtual_server 10.0.0.100 80 {\n}\n")
        self.refused("also manages LVS")
        self.keepalived = self.keepalived._replace(lvs=False)
        self.accepted()

    def test_keepalived_that_would_delete_static_entries_is_refused(self):
        for block in ("static_ipaddress", "static_routes", "static_rules"):
            self.configure(outside=f"{block} {{\n10.1.0.1\n}}\n")
            self.refused(f"deletes its {block} when it stops")
            self.configure(outside=f"{block} {{\n}}\n")
            self.accepted()

    def test_keepalived_that_has_not_read_its_present_files_is_refused(self):
        (part := self.conf.with_name("part")).touch()
        self.configure(outside=f"include {part}\n")
        loaded = self.conf.stat().st_ctime
        self.keepalived = running = self.keepalived._replace(loaded=loaded)
        self.accepted()
        self.keepalived = running._replace(read=("/nowhere/deleted.conf",))
        self.refused("/nowhere/deleted.conf changed after keepalived read")
        self.keepalived = running._replace(loaded=part.stat().st_ctime - 1)
        self.refused(f"{self.conf.resolve()}, {part.resolve()} changed")

    def test_file_that_changes_while_the_commands_meet_is_refused(self):
        def edit_and_confirm(cutover):
            file.write_text(file.read_text() + "\n")
            cutover._confirm()

        self.patch(procedure.Cutover, "run", edit_and_confirm)
        self.patch(signal, "signal", lambda *_: None)
        self.patch(select, "select", lambda *_: None)
        for file in (self.path, self.conf):
            words = "cutover", "--from=keepalived", *COMMANDS, "-c", self.write()
            assert_that(self.flip(*words), equal_to(1))
            assert_that(self.err.getvalue(), contains_string(f"{file} changed after it was"))

    def cut_over(self, run):
        """Return the command's exit status, with `run` in place of the procedure."""
        self.patch(procedure.Cutover, "run", run)
        self.patch(signal, "signal", lambda *_: None)
        self.patch(select, "select", lambda *_: None)
        return self.flip("cutover", "--from=keepalived", *COMMANDS, "-c", self.write())

    def test_cutover_that_leaves_a_table_behind_does_not_exit_with_0(self):
        status = self.cut_over(lambda cutover: setattr(cutover, "cleanup_failed", True))
        assert_that(status, equal_to(4))

    def test_vips_are_counted_again_after_the_cutover(self):
        self.system["data"].append("10.0.0.101")
        self.cut_over(lambda _: self.addresses.append(on("10.0.0.101")))
        self.printed("and holds 2 of 2 VIPs here")

    def test_virtual_macs_are_those_of_the_given_vips(self):
        second = "10.0.0.101"
        self.system["data"].append({"id": second, "config": {"virtual_mac": "00:00:5E:00:01:34"}})
        scope = preflight.CutoverScope(load(self.write()), "a", ())
        assert_that(scope.virtual_macs([second]), equal_to({"00:00:5e:00:01:34"}))
        assert_that(scope.virtual_macs([VIP]), empty())

    def test_script_that_keepalived_is_running_must_end(self):
        def refuse(*_):
            raise CutoverFailed("It does not end.")

        self.patch(checklist, "check_scripts_end", refuse)
        self.refused("It does not end.")

    def test_file_that_was_edited_after_an_earlier_run_is_refused(self):
        base = msgspec.json.encode(shared(read_document(self.write()).value))
        state = AcceptorState("disk", base=base)
        self.patch(preflight, "stored", lambda *_: state)
        self.description["log_level"] = "debug"
        self.accepted()
        self.system["failback"] = "manual"
        self.refused("would start with the earlier settings")
        committed = SimpleNamespace(file=shared(read_document(self.write()).value))
        self.patch(preflight, "decode", lambda _: committed)
        state = msgspec.structs.replace(state, number=2)
        self.accepted()

    def test_script_that_only_keepalived_runs_needs_the_guard_line_in_both_directions(self):
        script = self.script("systemctl stop haproxy")
        self.configure(f"notify_stop {script}")
        self.refused(f"stop and start: {script}.")
        self.accepted("--run-scripts")
        self.running ^= {"keepalived", "flip"}
        self.patch(checklist, "DEFAULT_FILES", [str(self.conf)])
        back = "cutover", "--to=keepalived", "--check", "-c", self.write()
        assert_that([self.flip(*back), self.flip(*back, "--run-scripts")], equal_to([1, 0]))

    def test_way_back_that_stops_units_needs_the_flag(self):
        self.system["units"] = ["db.service"]
        self.running ^= {"keepalived", "flip"}
        back = "cutover", "--to=keepalived", "--check", *self.commands, "-c"
        assert_that(self.flip(*back, self.write()), equal_to(0))
        del self.description["witness"]
        self.description["servers"]["c"] = {"ip": "10.0.0.3"}
        self.system["exclusive"] = True
        assert_that(self.flip(*back, self.write()), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("stops db.service"))
        assert_that(self.flip(*back, self.write(), "--run-scripts"), equal_to(0))

    def test_kernel_tells_of_lvs_if_the_file_is_unreadable(self):
        self.conf.unlink()
        self.patch(checklist, "VIRTUAL_SERVERS", table := Path(self.mktemp()))
        table.write_text("heading\n" * 3)
        self.accepted()
        table.write_text("heading\n" * 3 + "TCP  0A000064:0050 rr\n")
        self.refused("also manages LVS")

    def test_gateway_that_would_masquerade_to_its_loopback_address_is_refused(self):
        self.system["data"], self.addresses[:] = [UPLINK.ip], [UPLINK]
        self.table = host(SHARED, UPLINK)
        self.patch(checklist, "may_masquerade", lambda: True)
        self.refused("as the source of any masqueraded connection")
        self.patch(checklist, "may_masquerade", lambda: False)
        self.accepted()
        self.printed("as the source of its own packets")


class UnitTests(CutoverCase):
    def test_file_is_tested_in_the_unit_that_will_run_it(self):
        for installed, words, expected in (
            ("flip.service", (), ("flip.service", None)),
            ("flip@a.service", (), ("flip@a.service", "a")),
            ("flip.service", ("--unit=flip@a.service",), ("flip@a.service", "a")),
            (None, ("--start-flip=systemctl start flip@a",), ("flip@a.service", "a")),
            (None, (*COMMANDS, "--unit=ha"), ("ha.service", None)),
            ("flip.service", COMMANDS, (None, "a")),
        ):
            self.commands, self.installed, self.tried = words, installed, []
            self.accepted()
            assert_that(self.tried, equal_to([expected]))

    def test_dependencies_of_the_old_unit_are_checked(self):
        self.commands = ()
        self.patch(checklist, "unit_of", lambda _: Unit("keepalived.service", "BoundBy=a.service"))
        self.refused("a.service has BindsTo=keepalived.service")

    def test_missing_alert_program_is_no_obstacle(self):
        self.commands = ()
        self.service = ServiceTrial((Problem("alert.run", "does not exist"),), (), "flip")
        self.accepted()

    def test_standby_whose_service_cannot_start_is_refused(self):
        self.commands, self.addresses[:] = (), []
        self.service = ServiceTrial((Problem("key_file", "permission denied"),), (), "flip")
        self.refused("could not start as flip: key_file: permission denied")


class RepetitionTests(CutoverCase):
    def setUp(self):
        super().setUp()
        self.commands, self.installed, self.nodes = (), "flip@a.service", {"b"}
        self.running ^= {"keepalived", "flip"}
        self.patch(checklist, "try_service", None)
        self.patch(select, "select", lambda *_: None)
        self.tables = ["flip_cutover_mute"]
        patch_source(self, firewall, "remove_leftover_tables", self.tables.clear)

    def test_table_of_a_killed_command_is_deleted_but_not_by_a_check(self):
        self.accepted()
        assert_that(self.tables, equal_to(["flip_cutover_mute"]))
        assert_that(self.flip("cutover", "--from=keepalived", "-c", self.write()), equal_to(0))
        assert_that(self.tables, empty())

    def test_table_that_cannot_be_deleted_has_status_4(self):
        def fail():
            raise CutoverFailed("nft fails.")

        patch_source(self, firewall, "remove_leftover_tables", fail)
        assert_that(self.flip("cutover", "--from=keepalived", "-c", self.write()), equal_to(4))
        assert_that(self.err.getvalue(), contains_string("flip cutover: nft fails. Delete"))

    def test_finished_cutover_succeeds_and_sets_the_units_for_the_next_boot(self):
        self.accepted()
        assert_that(self.changes, empty())
        assert_that(self.flip("cutover", "--from=keepalived", "-c", self.write()), equal_to(0))
        self.printed("flip has already replaced keepalived")
        assert_that(self.changes, equal_to([("enable", "flip@a"), ("disable", "keepalived")]))

    def test_cutover_that_is_not_in_effect_everywhere_is_refused(self):
        self.masters = ["10.0.0.2"]
        self.refused("keepalived on 10.0.0.2 advertises its VIPs")
        self.awaited = "flip has no quorum"
        self.refused("but flip has no quorum")
        self.nodes.clear()
        self.refused("but not on b")

    def test_way_back_is_finished_once_no_host_runs_flip(self):
        self.running ^= {"keepalived", "flip"}
        back = "cutover", "--to=keepalived", "--check", "-c", self.write()
        assert_that([self.flip(*back), self.flip(*back, "--without=b")], equal_to([1, 1]))
        self.nodes.clear()
        assert_that(self.flip(*back), equal_to(0))
        self.printed("keepalived has already replaced flip")


class HealthTests(CutoverCase):
    """This host is a standby, and the check "web" fails in flip's service."""

    def setUp(self):
        super().setUp()
        self.commands, self.addresses[:] = (), []
        self.failure = FailedCheck("ip", "web", "exit status 1")
        self.service = ServiceTrial((), (self.failure,), "flip")
        self.system["check"] = [{"name": "web", "run": ["/bin/sh", "-c", "exit 1"]}]

    def track(self, name, script):
        definition = f"vrrp_script {name} {{\nscript {script}\nuser {ME}\n}}"
        self.configure(f"track_script {{\n{name}\n}}", definition)

    def test_check_that_passes_only_for_keepalived_is_refused(self):
        self.track("web", self.script("exit 0"))
        self.refused(f"but passes for keepalived as {ME}")

    def test_check_that_fails_for_both_is_only_reported(self):
        self.track("web", self.script("exit 1"))
        self.accepted()
        self.printed("as it does for keepalived")

    def test_renamed_check_is_matched_by_its_command(self):
        self.system["check"][0]["run"] = [script := self.script("exit 1")]
        self.track("other", script)
        self.accepted()

    def test_failing_check_that_keepalived_lacks_is_refused(self):
        self.root = self.service
        self.refused("keepalived has no script with its name or command")

    def test_tracked_process_is_compared_with_the_result_as_root(self):
        self.configure("track_process {\nweb\n}", "vrrp_track_process web {\nprocess web\n}")
        self.refused("but passes as root")
        self.root = self.service
        self.accepted()

    def test_check_that_stops_keepalived_is_refused_before_it_is_run(self):
        script = self.script("pidof haproxy || systemctl stop keepalived")
        self.system["check"][0]["run"] = [script]
        self.refused("depends on keepalived")
        assert_that(self.tried, empty())


class DependenceTests(CutoverCase):
    def test_check_that_may_depend_on_keepalived_needs_the_flag(self):
        for command, verb in (("hactl keepalived", "may control"), ("pidof keepalived", "tests")):
            self.system["check"] = {"run": [script := self.script(command)]}
            self.refused(f"{script}:2 {verb} it")
            self.accepted("--run-scripts")
            self.system["check"] = {"run": [self.script(f"{script_review.GUARD} 1; {command}")]}
            self.accepted()

    def test_check_that_fails_where_it_stops_keepalived_is_accepted(self):
        script = self.script("pidof haproxy && exit 0\nsystemctl stop keepalived\nexit 1")
        self.system["check"] = {"run": [script]}
        self.accepted()

    def test_one_refusal_names_all_that_the_flag_accepts(self):
        self.system["on_acquire"] = [script := self.script("haproxy || systemctl stop keepalived")]
        self.refused(f"stop and start: {script}.")
        self.refused(f"{script}:2 stops it")

    def test_notify_script_that_starts_keepalived_is_refused_despite_the_flag(self):
        script = self.script("systemctl restart keepalived")
        self.system["keepalived_notify"] = [{"name": "V", "notify_fault": [script]}]
        self.refused("would claim the VIPs beside flip", "--run-scripts")


class PrivilegeTests(CutoverCase):
    def setUp(self):
        super().setUp()
        self.patch(scripts, "UNPRIVILEGED", f"not-{ME}")  # the tests may run as nobody
        self.commands, self.notify = (), self.script()
        self.entry = {"name": "V", "notify_master": [self.notify]}
        self.system["keepalived_notify"] = [self.entry]
        self.configure(f"notify_master {self.notify} {ME}")
        self.loss = f"{self.notify} (as flip instead of {ME})"

    def test_notify_script_that_loses_its_user_needs_the_flag(self):
        self.refused(self.loss, "--run-scripts")
        self.accepted("--unprivileged-scripts")

    def test_script_that_keeps_its_user_is_accepted(self):
        self.entry["user"] = ME
        self.accepted()

    def test_script_of_nobody_has_nothing_to_lose(self):
        self.patch(scripts, "UNPRIVILEGED", ME)
        self.accepted()

    def test_script_is_recognized_in_a_wrapper_and_as_a_state_hook(self):
        self.entry["notify_master"] = ["/bin/sh", self.notify]
        self.refused(self.loss)
        del self.system["keepalived_notify"]
        self.system["on_acquire"] = [self.notify, "MASTER"]
        self.refused(self.loss)

    def test_script_that_keepalived_does_not_run_is_accepted(self):
        self.configure()
        self.accepted()

    def test_scripts_of_an_unreadable_file_are_taken_to_run_as_root(self):
        self.conf.unlink()
        self.keepalived = self.keepalived._replace(lvs=False)
        self.refused("instead of root")
