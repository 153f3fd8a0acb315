"""Witnesses behind a VIP or the peer, with the routes of a real kernel."""

import json
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to

from tests.real.network.host import NODE, VIP, HostTestCase

# Runs each list of `ip` commands, and prints what the flip command then says, as a JSON string.
SCRIPT = """
import contextlib, io, json, subprocess, sys
from flip.cli import main
for changes, command in json.loads(sys.argv[1]):
    subprocess.run(["ip", "-batch", "-"], input=changes.replace(";", "\\n"), text=True, check=True)
    said = io.StringIO()
    with contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
        main(command)
    print(json.dumps(said.getvalue()))
"""
FOUR = "10.88.0.9"
SIX = "fd88::9"
PEER = "10.77.0.77"
HOLDS = "only while it holds a VIP"


class WitnessRouteTests(HostTestCase):
    def setUp(self):
        super().setUp()
        self.ip("link add eth1 up type veth peer name far")
        self.ip("link set far up")
        self.ip("route flush default")
        cluster = self.cluster
        del cluster.configuration["quorum"]
        cluster.servers["peer"] = cluster.servers[NODE] | {"ip": PEER}
        cluster.configuration["witness"] = {"ping": [FOUR, SIX]}

    def run_steps(self, steps):
        printed = self.host.run(sys.executable, "-c", SCRIPT, json.dumps(steps)).stdout
        return map(json.loads, printed.splitlines())

    def test_alarm_follows_the_route(self):
        def is_raised():
            return "witness-dependent" in self.alarms()

        self.cluster.write()
        self.cluster.start(NODE)
        self.cluster.wait(lambda: self.alarms() is not None, 60, "the node answers")
        for gateway, expected in ((VIP, True), ("10.77.0.78", False), (PEER, True)):
            self.ip(f"route replace default via {gateway}")
            self.eventually(is_raised, expected)

    def test_check_warns_only_if_the_host_has_no_way_of_its_own(self):
        uplink = {"interface": "eth1"}
        self.cluster.system["config"]["routes"] = ["fd88::/64 via fe80::9 dev eth1"]
        self.cluster.system["data"] = [
            VIP,
            "fe80::1",
            {"id": "10.88.0.101/24", "config": uplink},
            {"id": "fd89::101/64", "config": uplink},
        ]
        file = Path(self.mktemp()).absolute()
        file.write_text(json.dumps(self.cluster.configuration))
        file.chmod(0o600)
        steps = {
            f"route add default via {PEER}": [f"{FOUR} through its peer", f"{SIX} {HOLDS}"],
            "route del default; route add ::/0 via fe80::1 dev eth0": [HOLDS, "the VIP fe80::1"],
            "route replace ::/0 via fe80::1 dev eth1": [f"{FOUR} {HOLDS}"],
            "route add 0.0.0.0/0 via inet6 fe80::1 dev eth0": [f"{FOUR} through the VIP fe80::1"],
            f"route replace default via {VIP}": [f"{FOUR} through the VIP {VIP}"],
            "addr add 10.88.0.101/24 dev eth1": [f"{FOUR} {HOLDS}"],
            "route replace default via 10.77.0.78": [],
            "route del default; addr add 10.88.0.1/24 dev eth1": [],
            "addr add fd89::101/64 dev eth1 nodad": [f"{SIX} {HOLDS}"],
            "addr add fd00::1/64 dev eth1 nodad": [],
        }
        command = ["check", "-c", str(file), "--id", NODE]
        outputs = self.run_steps([(changes, command) for changes in steps])
        for (changes, expected), output in zip(steps.items(), outputs, strict=True):
            warnings = [line for line in output.splitlines() if "the witness" in line]
            assert_that(len(warnings), equal_to(len(expected)), f"{changes}: {output}")
            for warning, text in zip(warnings, expected, strict=True):
                assert_that(warning, contains_string(text), changes)

    def test_init_chooses_no_gateway_that_only_a_vip_reaches(self):
        directory = Path(self.mktemp()).absolute()
        options = f"--node a={self.host.address} --node b={PEER} --vip 10.88.0.101/24"
        command = ["init", *options.split(), "--directory", str(directory), "--take-over"]
        changes = f"addr add 10.88.0.101/24 dev eth1; route add default via {FOUR}"
        refused, warned = self.run_steps([(changes, command), ("", [*command, "--witness", FOUR])])
        assert_that(refused, contains_string("--witness IP"))
        assert_that(warned, contains_string(f"{FOUR} {HOLDS}"))
