"""Three nodes announce a VIP through FRR, with the shipped example, to a BIRD router."""

import os
import re
import shutil
import signal
import subprocess

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.lan import LanCluster
from tests.real.network.namespaces import unavailable
from tests.support.checkout import ROOT
from tests.support.required import require
from tests.support.waiting import SELDOM

EXAMPLE = ROOT / "etc" / "notify" / "bgp_route"
BGPD = "/usr/lib/frr/bgpd"
VIP, OTHER = "198.51.100.7", "198.51.100.8"
FRR = """\
router bgp 65001
 bgp router-id {node}
 no bgp ebgp-requires-policy
 bgp graceful-restart-disable
 no bgp network import-check
 neighbor {router} remote-as 65000
 neighbor {router} timers connect 1
"""
BIRD = """\
protocol bgp {id} {{
    local as 65000; neighbor {node} as 65001; passive; hold time 6; error wait time 1, 1;
    graceful restart off; long lived graceful restart off;
    ipv4 {{ import all; export none; }};
}}
"""


class BgpTests(SynchronousTestCase):
    """After every fault the router has exactly the owner's route."""

    skip = unavailable()

    def setUp(self):
        require("bird", "birdc", "vtysh", BGPD)
        self.cluster = cluster = LanCluster(**QUICK_GOSSIP)
        self.addCleanup(cluster.close)
        cluster.lan.__enter__()
        self.start_router()
        for id in cluster.hosts:
            self.start_bgpd(id)
        root = cluster.root
        # All namespaces share one file system, so each vtysh is pointed at its node's socket.
        vtysh = f'exec {shutil.which("vtysh")} --vty_socket "{root}/frr-$FLIP_NODE" "$@"\n'
        tools = os.path.dirname(cluster.hook("vtysh", vtysh))
        environment = f'PATH="{tools}:$PATH" XDG_RUNTIME_DIR="{root}/run"'
        self.program = cluster.hook("bgp", f'{environment} exec "{EXAMPLE}"\n')
        check = cluster.hook("check", f'! test -e "{root}/unhealthy-$FLIP_NODE"\n')
        cluster.system.clear()
        cluster.system.update(
            provider="address",
            type="failover",
            data=[VIP],
            config={"interface": "eth0"},
            check={"run": check, "interval": 200, "timeout": 5000},
        )
        for server in cluster.servers.values():
            server["systems"] = ["ip"]

    def start_router(self):
        cluster, config = self.cluster, self.cluster.root / "bird.conf"
        peers = (BIRD.format(id=id, node=host.address) for id, host in cluster.hosts.items())
        head = f"router id {cluster.client.address};\nprotocol device {{}}\n"
        config.write_text(head + "".join(peers))
        self.socket = str(cluster.root / "bird.sock")
        cluster.client.popen("bird", "-f", "-c", str(config), "-s", self.socket)

    def start_bgpd(self, id):
        host, directory = self.cluster.hosts[id], self.cluster.root / f"frr-{id}"
        directory.mkdir()
        config = directory / "bgpd.conf"
        config.write_text(FRR.format(node=host.address, router=self.cluster.client.address))
        options = ("--no_zebra", "--skip_runas", "--vty_port=0", f"--vty_socket={directory}")
        files = (f"--config_file={config}", f"--pid_file={directory}/pid")
        host.popen(BGPD, *options, *files, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def birdc(self, command):
        return self.cluster.client.run("birdc", "-s", self.socket, command, check=False).stdout

    def routes(self):
        """Return the router's routes as (address, announcing node)."""
        return {
            (address, id)
            for id in self.cluster.hosts
            for address in re.findall(r"^(\S+)/32", self.birdc(f"show route protocol {id}"), re.M)
        }

    def expect(self, owner, addresses=(VIP,), sessions=3):
        """Wait until `owner` holds the addresses and is the router's only source of routes."""

        def converged():
            assigned = {one.partition("/")[0] for one in self.cluster.hosts[owner].addresses()}
            return (
                assigned.issuperset(addresses)
                and self.birdc("show protocols").count("Established") == sessions
                and self.routes() == {(address, owner) for address in addresses}
            )

        self.cluster.wait(converged, 30, lambda: f"routes of {owner}, but {self.routes()}", SELDOM)

    def await_announcement(self, id):
        self.cluster.wait(lambda: (VIP, id) in self.routes(), 30, f"{id} announces", SELDOM)

    def flip(self, *args):
        done = self.cluster.flip(*args, "-c", str(self.cluster.write()), "--id", "flip1")
        assert_that(done.returncode, equal_to(0), done.stderr)

    def set_link(self, state):
        cluster = self.cluster
        port = cluster.hosts["flip1"].port
        subprocess.run(["ip", "-n", cluster.lan.switch, "link", "set", port, state], check=True)

    def run_faults(self):
        cluster, unhealthy = self.cluster, self.cluster.root / "unhealthy-flip1"
        cluster.wait(
            lambda: self.birdc("show protocols").count("Established") == 3, 30, "BGP", SELDOM
        )
        cluster.start()
        self.expect("flip1")

        cluster.kill("flip1")
        self.await_announcement("flip")
        unhealthy.touch()  # so the next process must withdraw what the killed one announced
        cluster.start("flip1")
        self.expect("flip")
        unhealthy.unlink()
        self.expect("flip1")

        cluster.nodes["flip1"].send(signal.SIGSTOP)
        self.await_announcement("flip")
        cluster.nodes["flip1"].send(signal.SIGCONT)
        self.expect("flip1")

        self.set_link("down")
        self.expect("flip", sessions=2)
        self.set_link("up")
        self.expect("flip1")

        unhealthy.touch()
        self.expect("flip")
        unhealthy.unlink()
        self.expect("flip1")

        self.flip("drain")
        self.expect("flip")
        self.flip("undrain")
        self.expect("flip1")

        for members in ([VIP, OTHER], [OTHER]):
            cluster.system["data"] = [{"id": "web", "members": members}]
            self.flip("apply", "--yes")
            self.expect("flip1", members)

        cluster.nodes["flip1"].send(signal.SIGTERM)
        self.expect("flip", [OTHER])
        for id in ("flip", "flip2"):
            assert_that(cluster.status(id)["alarms"], equal_to([]))

    def test_state_hooks_keep_exactly_the_owners_route(self):
        self.cluster.system.update(on_acquire=self.program, on_release=self.program)
        self.run_faults()

    def test_notify_program_keeps_exactly_the_owners_route(self):
        self.cluster.system.update(notify=self.program)
        self.run_faults()
