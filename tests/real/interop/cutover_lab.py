"""Hosts with real keepalived and HAProxy, and a client that notices every interruption."""

import json
import shlex
import sys
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE, STDOUT
from tempfile import TemporaryDirectory

from flip.cli.installation.keygen import new_key
from tests.labs.hosts import connections
from tests.labs.hosts.traffic import Pings
from tests.real.network.namespaces import Lan
from tests.support.launcher import BIN, node_command
from tests.support.waiting import LIMIT, wait_until

VIP, VIP6, MAC = "10.77.0.100", "fd77::100", "00:00:5e:00:01:33"
SECOND, SECOND_MAC = "10.77.0.101", "00:00:5e:00:01:34"
CONNECTIONS = 20
REMOTE = "10.99.0.1"  # an address of the client, which the hosts reach only by a virtual route
ROUTE, RULE = "10.99.0.0/24 via {gateway} table 100", f"from {VIP} table 100"
KEEPALIVED = """
vrrp_instance {name} {{
    interface eth0
    virtual_router_id {router}
    priority {priority}
    advert_int 1
    virtual_ipaddress {{
        {vip}/24
    }}
    {more}
}}
"""
HAPROXY = f"""
defaults
    timeout connect 60s
    timeout client 600s
    timeout server 600s
listen web
    bind :::{connections.PORT} v4v6
    server echo {{backend}}:{connections.PORT}
"""
# Started from a shell that records its process ID, so that a stop command can signal it.
START = 'sh -c \'echo $$ > "$0"; exec "$@"\' {pid} {command} >> {log} 2>&1 &'


class CutoverLab:
    """The hosts a, b and perhaps c, in the order of their priority. The client is the witness.

    :ivar system: flip's settings for the VIPs, and `settings` all of its file.
    :ivar slow: the hosts whose stop commands take effect late.
    :ivar late: the hosts whose start commands do.
    """

    def __init__(self, case, count=2):
        cleanup = ExitStack()
        case.addCleanup(cleanup.close)
        self.directory = Path(cleanup.enter_context(TemporaryDirectory(prefix="flip-cutover-")))
        *hosts, self.client = cleanup.enter_context(Lan(count + 1, alone=False)).hosts
        self.hosts = dict(zip("abc", hosts, strict=False))
        self.slow = set()
        self.late = set()
        self.system = {
            "provider": "address",
            "type": "failover",
            "config": {"interface": "eth0"},
            "data": [f"{VIP}/24"],
        }
        self.settings = {
            "key": new_key(),
            "servers": {id: {"ip": h.address, "systems": ["web"]} for id, h in self.hosts.items()},
            "cluster": {"system": {"web": self.system}},
        }
        if count == 2:
            self.settings["witness"] = {"ping": [self.client.address]}

    def path(self, id, name):
        return self.directory / f"{id}-{name}"

    def spawn(self, *command, namespace=None, **options):
        """Start a program on the client, for `Pings`."""
        return self.client.popen(*command, text=True, **options)

    def start(self, more=""):
        """Write all files, and start HAProxy and keepalived; `more` extends its instance."""
        self.client.popen(sys.executable, "-I", connections.__file__, "serve")
        for rank, (id, host) in enumerate(self.hosts.items()):
            priority = 150 - 10 * rank
            self.path(id, "keepalived.conf").write_text(
                KEEPALIVED.format(name="web", router=51, priority=priority, vip=VIP, more=more)
            )
            self.path(id, "haproxy.cfg").write_text(HAPROXY.format(backend=self.client.address))
            files = self.path(id, "haproxy.cfg"), "-p", self.path(id, "haproxy.pid")
            host.run("haproxy", "-D", "-f", *files)
            self.write(id)
            host.run(*shlex.split(self.commands(id)["--start-other"]))
            wait_until(lambda: VIP in self.ips("a"), "keepalived serves on a")
        listening = "ss", "-Hltn", f"sport = {connections.PORT}"
        wait_until(lambda: self.client.run(*listening).stdout, "the backend listens")

    def start_two_owners(self, more=""):
        """Like `start`, with a second instance whose master is b."""
        self.system["type"] = "shard"
        self.system["data"] = [
            {"id": f"{vip}/24", "config": {"virtual_mac": "use_vmac" in more and mac}}
            for vip, mac in ((VIP, MAC), (SECOND, SECOND_MAC))
        ]
        self.start(more)
        for id, priority in (("b", 150), ("a", 100)):
            instance = KEEPALIVED.format(
                name="second", router=52, priority=priority, vip=SECOND, more=more
            )
            with self.path(id, "keepalived.conf").open("a") as file:
                file.write(instance)
            log = self.path(id, "other.log")
            wait_until(lambda log=log: "(web) Entering" in log.read_text(), "keepalived runs")
            self.hosts[id].run("kill", "-HUP", self.path(id, "other.pid").read_text().strip())
            wait_until(lambda: SECOND in self.ips("b"), "keepalived serves on b")

    def write(self, id):
        own = {"state_dir": str(self.path(id, "state")), "control": str(self.path(id, "sock"))}
        self.path(id, "flip.json").write_text(json.dumps({**self.settings, **own, "id": id}))
        self.path(id, "flip.json").chmod(0o600)

    def commands(self, id):
        """Return the options that replace systemctl."""
        conf, main, child = (self.path(id, name) for name in ("keepalived.conf", "main", "vrrp"))
        daemons = {
            "flip": shlex.join(node_command(self.path(id, "flip.json"))),
            "other": f"keepalived -n -l -G -P -f {conf} -p {main} -r {child}",
        }
        options, pause = {}, "sleep 2; " if id in self.slow else ""
        for role, command in daemons.items():
            pid, log = self.path(id, f"{role}.pid"), self.path(id, f"{role}.log")
            start = START.format(pid=pid, command=command, log=log)
            if id in self.late:
                start = f"sleep 2; {start}"
            options[f"--start-{role}"] = shlex.join(["sh", "-c", start])
            options[f"--stop-{role}"] = shlex.join(["sh", "-c", f"{pause}kill $(cat {pid})"])
        return options

    def flip(self, id, *args):
        """Start a flip command on a host."""
        command = str(BIN / "flip"), *args, "-c", str(self.path(id, "flip.json"))
        return self.hosts[id].popen(*command, stdout=PIPE, stderr=STDOUT, text=True)

    def begin(self, id, direction, *args):
        """Start the cutover on one host; `args` override the usual options."""
        options = [word for option in self.commands(id).items() for word in option]
        return self.flip(id, "cutover", direction, "keepalived", *options, *args)

    def cut_over(self, direction, *args):
        """Run the cutover on all hosts, and check that it succeeds."""
        results = [*map(ended, [self.begin(id, direction, *args) for id in self.hosts])]
        assert all(status == 0 for status, _ in results), "\n".join(text for _, text in results)

    def ips(self, id):
        listing = self.hosts[id].run("ip", "-o", "address").stdout
        return [line.split()[3].partition("/")[0] for line in listing.splitlines()]

    def network(self, id):
        """Return a host's interfaces, addresses, routes, rules and nftables tables."""
        script = (
            "ip -br link | cut -d' ' -f1; ip -o address | awk '{print $2, $4}';"
            " ip route show table all | grep -v fe80; ip rule; nft list tables"
        )
        return sorted(self.hosts[id].run("sh", "-c", script).stdout.splitlines())


class Clients:
    """A ping every 5 ms, and open connections through HAProxy."""

    def __init__(self, lab, addresses=(VIP,)):
        self.pings = Pings(lab, [one for one in addresses if ":" not in one])
        command = sys.executable, "-I", connections.__file__, "keep", str(CONNECTIONS), *addresses
        self.connections = lab.spawn(*command, stdin=PIPE, stdout=PIPE)
        assert self.connections.stdout.readline() == "open\n"

    def stop(self):
        """Return how many pings were lost, and how many connections broke."""
        self.pings.stop()
        return self.pings.lost, int(self.connections.communicate(timeout=LIMIT)[0])


def ended(process):
    """Return the exit status and the output of a command."""
    text, _ = process.communicate(timeout=3 * LIMIT)
    return process.returncode, text
