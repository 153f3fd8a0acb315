"""Tests for `flip init`."""

from __future__ import annotations

import errno
import grp
import io
import json
import os
import shlex
import socket
import stat
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import SkipTest

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    has_entries,
)

import flip
from flip.cli.installation import init_settings, invitation
from flip.cluster.leases.lease import LeaseTerms
from flip.config.loading import from_document, load_cluster, read_document
from flip.guard import device
from flip.guard.drivers import ITCO, SOFTDOG
from flip.guard.fence import Inspection
from flip.kernel.interface import Assigned
from tests.support import manual
from tests.support.lazy_imports import patch_source
from tests.support.marks import slow
from tests.support.required import require
from tests.unit.cli.case import CommandCase
from tests.unit.cli.init_case import PAIR, THREE, InitCommandCase
from tests.unit.config.case import unsafe_settings
from tests.unit.kernel.fake import on


class InitTests(InitCommandCase):
    """The command, on a host with a scripted network."""

    def test_init_and_check_warn_about_a_node_outside_the_subnet_of_the_vip(self):
        self.table.addresses[on("192.0.2.1", 24)] = Assigned()
        assert_that(self.init(f"{PAIR} --node web3=198.51.100.3"), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("the 'ip' of web3 is not"))
        self.file.write_text(self.file.read_text().replace("{", '{"bind": "0.0.0.0",', 1))
        assert_that(self.flip("check", "-c", str(self.file)), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("the 'ip' of web3 is not"))

    def test_every_host_is_told_to_open_the_port(self):
        assert_that(self.init(f"{THREE} --port 2300"), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("port 2300"))
        (line,) = self.out.getvalue().splitlines()
        self.move_to("192.0.2.2")
        assert_that(self.init(line.removeprefix("flip init ")), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("port 2300"))
        assert_that(self.out.getvalue(), empty())

    def init_fenced(self, driver):
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=driver))
        assert_that(self.init(f"{THREE} --unit a.service --fence watchdog"), equal_to(0))
        return read_document(self.file).value["cluster"]["system"]["service"]

    def test_services_guide_shows_the_system_that_its_command_writes(self):
        command, _, system = manual.blocks("guides/services.md", "Create the cluster")
        options = command.removeprefix("flip init ").replace("\\\n", "")
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=SOFTDOG))
        assert_that(self.init(options), equal_to(0), self.err.getvalue())
        written = read_document(self.file).value["cluster"]["system"]
        assert_that(written, equal_to(json.loads(f"{{{system}}}")))

    def test_lease_suits_a_late_watchdog_device(self):
        assert_that(self.init_fenced(ITCO)["lease"], equal_to(19_000))

    def test_host_with_a_later_watchdog_device_refuses_the_default_lease(self):
        assert "lease" not in self.init_fenced(SOFTDOG)
        options = self.out.getvalue().removeprefix("flip init ")
        self.move_to("192.0.2.2")
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=ITCO))
        self.assert_refused(options, "at least 19000")

    def test_units_with_a_vip_get_a_lease_that_keeps_the_usual_margins(self):
        assert_that(self.init(f"{THREE} --unit a.service"), equal_to(0))
        system = from_document(self.file, read_document(self.file), "web1").systems["service"]
        terms = LeaseTerms.of(system)
        assert_that((system.lease, system.hook_timeout), equal_to((14, 10)))
        assert_that(terms.permit, close_to(3.7, 1e-9))

    def test_other_systems_with_units_have_no_lease_in_the_file(self):
        without_vip = THREE.replace(" --vip 192.0.2.10", "")
        for options in (PAIR, without_vip):
            self.move_to("192.0.2.1")
            assert_that(self.init(f"{options} --unit a.service"), equal_to(0))
            assert "lease" not in read_document(self.file).value["cluster"]["system"]["service"]

    def test_vip_first_gives_the_same_files_when_repeated_and_on_other_hosts(self):
        for _ in range(2):
            assert_that(self.init(f"{THREE} --unit a.service --vip-first"), equal_to(0))
        system = from_document(self.file, read_document(self.file), "web1").systems["service"]
        assert_that(system.vip_first)
        files = self.files()
        assert_that(files["flip.json"], contains_string("in this order, after the VIPs"))
        self.move_to("192.0.2.2")
        assert_that(self.init(self.out.getvalue().removeprefix("flip init ")), equal_to(0))
        assert_that(self.files(), equal_to(files))

    def test_vip_first_requires_a_unit_and_a_vip_in_the_options(self):
        without_vip = THREE.replace(" --vip 192.0.2.10", "")
        self.assert_refused(f"{THREE} --vip-first", "there is no --unit")
        self.assert_refused(f"{without_vip} --unit a.service --vip-first", "there is no --vip")
        self.assert_refused(f"{self.line()} --vip-first", "--vip-first cannot be used with --from")

    def test_no_file_has_unsafe_settings(self):
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=SOFTDOG))
        choices = (
            f"{nodes} {units}" for nodes in (PAIR, THREE) for units in ("", "--unit a.service")
        )
        for options in (*choices, f"{THREE} --unit srv.mount"):
            self.move_to("192.0.2.1")
            assert_that(self.init(options), equal_to(0))
            assert_that(unsafe_settings(*load_cluster(self.file)), empty())

    def test_file_has_comments_but_no_key_witness_or_config(self):
        self.line()
        text, settings = self.file.read_text(), read_document(self.file).value
        assert_that(text, contains_string("// The VIPs."))
        assert settings["key"] not in text
        assert "witness" not in settings
        assert "config" not in settings["cluster"]["system"]["ip"]

    def test_kernel_without_marks_gets_no_label_for_an_ipv4_vip(self):
        self.patch(init_settings, "marks", lambda: False)
        ipv6 = THREE.replace("192.0.2.10", "2001:db8::10")
        for options, expected in ((ipv6, None), (f"{ipv6} --vip 192.0.2.10/24", False)):
            for units in ("", "--unit a.service"):
                self.move_to("192.0.2.1")
                assert_that(self.init(f"{options} {units}"), equal_to(0))
                (system,) = read_document(self.file).value["cluster"]["system"].values()
                assert_that(system.get("config", {}).get("label"), equal_to(expected))

    def test_ipv6_prefix_needs_no_lease_in_the_file(self):
        assert_that(self.init(f"{THREE} --vip 2001:db8::10/64"), equal_to(0), self.err.getvalue())
        system = read_document(self.file).value["cluster"]["system"]["ip"]
        assert_that(system.get("config", {}).get("kernel_lease"), equal_to(None))

    def test_printed_command_writes_identical_files_on_other_hosts(self):
        line, files = self.line(), self.files()
        for number, options in ((2, line), (3, f"--from {line.partition('<<<')[2]}")):
            self.move_to(f"192.0.2.{number}")
            assert_that(self.init(options), equal_to(0))
            assert_that(self.err.getvalue(), contains_string(f"as node web{number}"))
            assert_that(self.files(), equal_to(files))

    def test_shell_passes_the_key_in_no_argument_and_the_line_can_be_piped(self):
        self.line()
        printed, files = self.out.getvalue(), self.files()
        script = f'flip() {{ echo "$@"; cat; }}; {printed}'
        arguments, passed = subprocess.check_output(["bash", "-c", script]).splitlines()
        assert_that(arguments, equal_to(b"init --from -"))
        for text in (passed, printed.encode()):
            self.move_to("192.0.2.2")
            self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(text)))
            assert_that(self.init("--from -"), equal_to(0))
            assert_that(self.files(), equal_to(files))

    def test_addresses_of_the_host_are_not_listed_once_per_vip(self):
        listings = []

        def interfaces_for(ips):
            listings.append(ips)
            return dict.fromkeys(ips, self.interfaces)

        self.patch(init_settings, "interfaces_for", interfaces_for)
        vips = " ".join(f"--vip 192.0.2.{number}" for number in range(20, 120))
        assert_that(self.type(f"init {PAIR} {vips}"), equal_to(0))
        self.assertLess(len(listings), 5)

    def test_vips_of_different_interfaces_stay_together_on_every_host(self):
        self.interfaces = ["eth0", "eth1"]
        self.patch(
            init_settings,
            "interfaces_for",
            lambda ips: {ip: ["eth1" if ":" in ip else "eth0"] for ip in ips},
        )
        for vip, kind in (("2001:db8::10", "failover"), ("192.0.2.11", "shard")):
            options = f"{PAIR} --vip {vip}"
            files = []
            for address in ("192.0.2.1", "192.0.2.2"):
                self.move_to(address)
                assert_that(self.init(options), equal_to(0))
                options = self.out.getvalue().removeprefix("flip init ")
                system = read_document(self.file).value["cluster"]["system"]["ip"]
                assert_that(system, has_entries(type=kind))
                assert_that("stay together" in self.err.getvalue(), equal_to(kind == "failover"))
                files.append(self.files())
            assert_that(files[0], equal_to(files[1]))

    def test_host_without_the_name_or_address_is_refused(self):
        line = self.line()
        self.move_to("192.0.2.9")
        self.assert_refused(line, "no server has this host's name")
        self.patch(socket, "gethostname", lambda: "web2")
        self.assert_refused(line, "does not have 192.0.2.2")

    def test_rerun_prints_the_same_line_and_overwrites_nothing(self):
        assert_that(self.line(), equal_to(self.line()))
        self.assert_refused(f"{THREE} --vip 192.0.2.11", "flip.json already exists", 1)
        self.file.unlink()
        self.assert_refused(THREE, "flip.key already exists", 1)

    def test_full_disk_leaves_no_files_or_directory_behind(self):

        def fsync(descriptor):
            if self.key.exists():
                raise OSError(errno.ENOSPC, "No space left")

        self.patch(os, "fsync", fsync)
        self.assert_refused(THREE, "No space left", 1)
        assert not self.file.parent.exists()

    def test_state_of_an_earlier_cluster_is_refused(self):
        (self.state / "agreement.json").touch()
        self.assert_refused(THREE, "state of another cluster", 1)
        assert_that(self.err.getvalue(), contains_string("a different node ID"))

    def test_witness_of_a_pair_defaults_to_a_gateway_outside_the_cluster(self):
        self.gateways = ["192.0.2.10", "192.0.2.2"]
        self.assert_refused(PAIR, "no default gateway outside the cluster")
        self.gateways.append("192.0.2.254")
        for option, witness in (("", "192.0.2.254"), ("--witness 192.0.2.7", "192.0.2.7")):
            self.move_to("192.0.2.1")
            assert_that(self.init(f"{PAIR} {option}"), equal_to(0))
            assert_that(read_document(self.file).value, has_entries(witness={"ping": [witness]}))

    def test_missing_or_ambiguous_interface_must_be_specified(self):
        self.interfaces = []
        self.assert_refused(THREE, "no interface is in the subnet of 192.0.2.10")
        self.interfaces = ["eth0", "eth1"]
        self.assert_refused(THREE, "several interfaces (eth0, eth1)")
        assert_that(self.init(f"{THREE} --interface eth1"), equal_to(0))

    def test_first_host_is_told_to_correct_an_unknown_interface(self):
        self.assert_refused(f"{THREE} --interface eth9", "Correct the name")

    def test_invalid_options_are_refused(self):
        for options, reason in (
            ("", "specify each node"),
            (f"{PAIR} --node web3", "expected ID=IP"),
            (f"{PAIR} --node web3=example.org", "expected ID=IP"),
            (f"{PAIR} --node web2=192.0.2.3", "given twice"),
            (f"{PAIR} --node web3=2001:db8::3", "same address family"),
            (f"{PAIR} --vip www", "expected an IPv4 or IPv6 address"),
            (f"{PAIR} --vip 192.0.2.10", "would be invalid"),
            (f"{PAIR} --vip 192.0.2.2", "needs its own address"),
            (f"{PAIR} --vip 2001:db8::10 --witness 2001:DB8:0::10", "needs its own address"),
            (f"{PAIR} --vip fe80::10 --witness fe80::10%eth0", "needs its own address"),
            (f"{PAIR} --witness 192.0.2.2", "must be outside the cluster"),
            (f"{PAIR} --witness gateway", "expected an IPv4 or IPv6 address"),
            (f"{PAIR} --port 0", "from 1 to 65535"),
            (f"{THREE} --witness 192.0.2.7", "only for two nodes"),
            ("--from x", "no invitation"),
            ("--from x --port 1", "cannot be used with --from"),
            (f"--from {invitation.write({'id': 'web4'})}", "'flip join'"),
        ):
            self.assert_refused(options, reason)

    def test_redirected_line_is_private(self):
        with self.expecting_private_output():
            self.init(THREE)

    def test_files_are_private_without_the_service_group(self):
        self.patch(grp, "getgrnam", {}.__getitem__)
        self.line()
        assert_that(
            {stat.S_IMODE(one.stat().st_mode) for one in (self.file, self.key)}, equal_to({0o600})
        )
        assert_that(self.err.getvalue(), contains_string("flip setup && systemctl enable"))

    def test_init_and_join_make_files_readable_for_the_service_group(self):
        if os.geteuid() != 0:
            raise SkipTest("needs root")

        def access(*files):
            return [
                (one.st_uid, one.st_gid, stat.S_IMODE(one.st_mode)) for one in map(os.stat, files)
            ]

        self.patch(grp, "getgrnam", lambda name: SimpleNamespace(gr_gid=1))
        directory, file = (0, 1, 0o750), (0, 1, 0o640)
        self.line()
        assert_that(
            access(self.file.parent, self.file, self.key), equal_to([directory, file, file])
        )
        self.move_to("192.0.2.4")
        line = invitation.write({"id": "web4", "key": "secret"})
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(line.encode())))
        assert_that(self.flip("join"), equal_to(0))
        assert_that(access(self.file.parent, self.file), equal_to([directory, file]))


@slow
class KernelTests(CommandCase):
    """Detection with the real kernel, in a new network namespace."""

    NETWORK = """
        ip link set lo up
        ip link add eth0 up type veth peer eth1
        ip link set eth1 up
        ip address add 192.0.2.1/24 dev eth0
        ip address add 192.0.2.10/32 dev lo
        ip address add 2001:db8::1/64 dev eth1 nodad
        ip route add default via 192.0.2.200 metric 20
        ip route add default via 192.0.2.254 metric 10
        ip route add default via 192.0.2.100 table 7
        ip route add default via fe80::1 dev eth1
    """

    def init(self, options):
        """Run `flip init` and `flip check`, and return the settings."""
        require("ip", "unshare")
        if subprocess.run(
            ["unshare", "--net", "true"], capture_output=True, check=False
        ).returncode:
            raise SkipTest("cannot create a network namespace")
        self.path.mkdir()
        command = shlex.join((sys.executable, "-c", "import flip.cli; exit(flip.cli.main())"))
        script = f"{self.NETWORK}\n{command} init --directory . {options}\n{command} check --json"
        result = subprocess.run(
            ["unshare", "--net", "sh", "-ec", script],
            cwd=self.path,
            env={**os.environ, "PYTHONPATH": str(Path(flip.__file__).parent.parent)},
            capture_output=True,
            text=True,
            check=False,
        )
        assert_that(result.returncode, equal_to(0), result.stderr)
        assert_that(json.loads(result.stdout.partition("\n")[2]), has_entries(ok=True, id="a"))
        return read_document(self.path / "flip.json").value

    def test_ipv4_gateway_and_vip_interfaces_are_detected(self):
        settings = self.init(
            "--node a=192.0.2.1 --node b=192.0.2.2 --vip 192.0.2.10 --vip 2001:db8::10/64"
        )
        assert_that(settings["witness"], equal_to({"ping": ["192.0.2.254"]}))
        system = settings["cluster"]["system"]["ip"]
        assert_that(system, has_entries(type="failover", data=["192.0.2.10", "2001:db8::10/64"]))

    def test_link_local_ipv6_gateway_gets_its_zone_index(self):
        settings = self.init("--node a=2001:db8::1 --node b=2001:db8::2 --vip 2001:db8::10")
        assert_that(settings["witness"], equal_to({"ping": ["fe80::1%eth1"]}))
