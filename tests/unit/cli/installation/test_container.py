"""Tests for what flip says and checks in its container image."""

from __future__ import annotations

import errno
import io
import os
import re
import socket
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, not_, starts_with

from flip.base import container
from flip.base.container import Remedy
from flip.cli.installation import init_settings, invitation, private_files
from flip.cluster.consensus.host import LocalHost
from flip.config import identity, load, paths
from flip.config.validation import container_warnings
from flip.kernel import capabilities
from flip.process import preflight
from tests.support.checkout import ROOT
from tests.support.configuration import config, system
from tests.support.patching import replaced
from tests.unit.cli.case import CommandCase

INIT = "init --node a=198.51.100.1 --node b=198.51.100.2 --vip 198.51.100.10"
HOST_ADVICE = re.compile(r"systemctl|journalctl|sudo|flip setup &&|flip allow -|as root|twistd")


class ContainerCase(CommandCase):
    """A container with its volumes, and a scripted host network."""

    def setUp(self):
        super().setUp()
        os.environ["FLIP_CONTAINER"] = "1"
        self.state = Path(self.mktemp()).resolve()
        self.patch(paths.Paths, "_state_dir", lambda _: self.state / "a")
        self.patch(paths.Paths, "_control", lambda _: Path("a.sock"))
        self.patch(container, "MOUNTS", self.mktemp())
        self.mount(self.state, paths.SYSTEM_FILE.parent)
        self.address = "198.51.100.1"
        self.interfaces = ["eth0"]
        self.gateways = ["198.51.100.254"]
        self.patch(socket, "gethostname", lambda: "host")
        self.patch(socket, "if_nameindex", lambda: [(1, "eth0")])
        self.patch(init_settings, "interfaces_for", lambda ips: dict.fromkeys(ips, self.interfaces))
        self.patch(init_settings, "default_gateways", lambda version: self.gateways)
        self.patch(LocalHost, "responders", lambda host, addresses: {})
        self.enterContext(replaced(identity.is_local, lambda ip: ip == self.address))

    def mount(self, *places):
        escaped = [os.path.realpath(place).replace(" ", r"\040") for place in ("/", *places)]
        Path(container.MOUNTS).write_text("".join(f"a {place} ext4 rw 0 0\n" for place in escaped))

    def assert_says(self, command, status, phrase):
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        assert_that(self.flip(*command.split()), equal_to(status), self.err.getvalue())
        output = self.out.getvalue() + self.err.getvalue()
        assert_that(output, contains_string(phrase))
        assert_that(HOST_ADVICE.findall(output), empty(), output)


class AdviceTests(ContainerCase):
    def test_no_remedy_is_for_a_host(self):
        assert_that([remedy for remedy in Remedy if HOST_ADVICE.search(f"{remedy}")], empty())

    def test_other_containers_are_hosts(self):
        os.environ |= {"FLIP_CONTAINER": "0", "container": "lxc"}
        self.mount()
        assert_that(self.flip(*INIT.split()), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("systemctl enable"))
        assert_that([*container_warnings.faults(config(system(exclusive=True)))], empty())

    def test_start_command_is_that_of_the_guide(self):
        guide = ROOT / "docs/guides/containers.md"
        lines = container.START_ADVICE.splitlines()
        command = "\n".join(line[2:] for line in lines if line.startswith("  "))
        assert_that(command, starts_with("docker run"))
        assert_that(guide.read_text(), contains_string(command))

    def test_missing_capability(self):
        self.patch(sys, "platform", "linux")
        assert_that(capabilities.problem(["CAP_NET_RAW"]), contains_string("--cap-add NET_RAW"))

    def test_missing_file(self):
        self.assert_says(f"check -c {paths.SYSTEM_FILE}", 2, "volume")

    def test_command_outside_the_nodes_container(self):
        os.environ["FLIP_RUNTIME_DIR"] = self.mktemp()
        self.assert_says("status", 2, "docker exec")

    def test_stop_is_left_to_the_runtime(self):
        self.assert_says("stop", 2, "docker stop")

    def test_commands_for_host_services_are_refused(self):
        self.patch(os, "geteuid", lambda: 1000)  # so that a regression cannot change this host
        for command in ("allow a.service", "setup", "cutover --from keepalived"):
            self.assert_says(command, 1, "package")

    def test_check_does_not_change_users(self):
        """The container's root lacks CAP_SETUID, and runs the node itself."""
        self.state.mkdir()
        if os.geteuid() == 0:
            os.chown(self.state, 54321, -1)
        changes = []
        self.patch(os, "geteuid", lambda: 0)
        self.patch(os, "seteuid", changes.append)
        preflight.problems(self.state, Path("a.sock"))
        assert_that(changes, empty())


class InstallationTests(ContainerCase):
    def invite(self):
        servers = {"a": {"ip": self.address, "port": 2200}}
        line = invitation.write({"id": "a", "key": "k" * 44, "servers": servers})
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(f"{line}\n".encode())))

    def test_init_prints_commands_for_containers(self):
        self.assert_says(INIT, 0, "docker compose up -d")
        assert_that(self.out.getvalue(), starts_with("flip init --from "))
        assert_that(self.err.getvalue(), not_(contains_string("not on a volume")))

    def test_join_tells_how_to_start_the_container(self):
        self.invite()
        self.assert_says("join", 0, "docker compose up -d")

    def test_files_that_would_vanish_are_not_written(self):
        self.mount(self.state)
        self.invite()
        for command in (INIT, "join"):
            self.assert_says(command, 1, "not on a volume")
            assert_that(paths.SYSTEM_FILE.exists(), equal_to(False))

    def test_read_only_volume(self):
        def create(files):
            raise OSError(errno.EROFS, os.strerror(errno.EROFS))

        self.patch(private_files, "create", create)
        self.assert_says(INIT, 1, "writable volume")

    def test_every_symptom_of_a_missing_host_network(self):
        self.flip(*INIT.split())
        self.address = "172.17.0.2"
        self.assert_says(f"check -c {paths.SYSTEM_FILE}", 2, "--network host")
        self.assert_says(INIT, 2, "--network host")
        self.interfaces = []
        self.assert_says(INIT, 2, "--network host")
        self.gateways = []
        self.assert_says(INIT, 2, "--network host")

    def test_imported_cluster_starts_without_a_cutover(self):
        self.flip(*INIT.split())
        content = invitation.read([self.out.getvalue().encode()])
        line = invitation.write(content | {"comments": [[["servers"], "imported"]]})
        paths.SYSTEM_FILE.unlink()
        self.assert_says(f"init --from {line}", 0, "stop and disable the old daemon")
        assert_that(self.err.getvalue(), not_(contains_string("2201")))

    def test_init_warns_of_units(self):
        self.assert_says(f"{INIT} --unit a.service", 0, "package")


class WarningTests(ContainerCase):
    def warned(self, *systems, **settings):
        node = config(*systems, state_dir=self.state / "me", **settings)
        return [issue.path[-1] for issue in container_warnings.faults(node)]

    def test_state_without_a_volume(self):
        self.mount(f"{self.state}2")
        warnings = load(self.write(), id=next(iter(self.description["servers"]))).warnings
        assert_that(map(str, warnings), has_item(contains_string("not on a volume")))

    def test_volume_with_a_space_in_its_path(self):
        self.state /= "a b"
        self.mount(self.state)
        assert_that(self.warned(), empty())

    def test_exclusive_hooks_units_and_fences(self):
        assert_that(self.warned(system(exclusive=True)), equal_to(["exclusive"]))
        fenced = system(exclusive=True, units=("a.service",), fence="watchdog")
        assert_that(self.warned(fenced), equal_to(["units", "fence"]))

    def test_exclusive_vips_are_safe(self):
        assert_that(self.warned(system(exclusive=True, provider="address", alive="")), empty())

    def test_arbiter_may_vote_on_any_system(self):
        assert_that(self.warned(system(exclusive=True), servers={"me": (), "b": ["ip"]}), empty())
