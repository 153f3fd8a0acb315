"""Debian's Pacemaker and corosync, with their default timers and without fencing."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

from benchmarks.pacemaker import safety
from benchmarks.pacemaker.contender import POLL, Contender
from benchmarks.pacemaker.lab import HOSTS, UNIT, VIP
from tests.labs.hosts.machines import Host, derive_tree
from tests.support.waiting import wait_until

PACKAGES = "pacemaker corosync pacemaker-cli-utils resource-agents crmsh"
DAEMONS = " ".join(safety.UNITS)
KEY = "/etc/corosync/authkey"
CLUSTER = """\
totem {
  version: 2
  cluster_name: lab
  crypto_cipher: aes256
  crypto_hash: sha256
}
quorum {
  provider: corosync_votequorum
}
"""
NODE = """\
  node {{
    name: {host.name}
    nodeid: {host.number}
    ring0_addr: {host.address}
  }}
"""
RESOURCES = f"""\
crm configure <<END
property stonith-enabled=false
rsc_defaults resource-stickiness=100
primitive app systemd:{UNIT.removesuffix(".service")} op monitor interval=2s
primitive vip ocf:heartbeat:IPaddr2 params ip={VIP} op monitor interval=10s
group service app vip
commit
END
"""
AWAIT_IDLE = "crm_resource --wait --timeout=60s"


class PacemakerCluster(Contender):
    """Three nodes with one group. The units are never enabled: only `_start` starts them."""

    units = safety.UNITS
    packages = safety.UNITS

    @staticmethod
    def tree() -> Path:
        """:raises Unsafe: the daemons would start when a host boots."""
        install = f"apt-get -qq update; apt-get -qq install --no-install-recommends {PACKAGES}"
        tree = Path(derive_tree(["pacemaker"], f"{install}; apt-get clean; {safety.DISARM}"))
        safety.verify_tree(tree)
        return tree

    def set_up(self) -> None:
        hosts = self.lab.hosts
        nodes = "".join(NODE.format(host=host) for host in hosts)
        configuration = f"{CLUSTER}nodelist {{\n{nodes}}}\n{safety.SETTINGS}"
        hosts[0].run("corosync-keygen --key-file /mnt/authkey")
        for host in hosts:
            host.write(safety.CONFIGURATION, configuration)
            for unit in self.units:
                host.write(f"/etc/systemd/system/{unit}.service.d/lab.conf", safety.DROP_IN)
            host.run(f"install -m 400 /mnt/authkey {KEY}; systemctl unmask {DAEMONS}")
        self._start(hosts)
        self._await_members()
        hosts[0].run(RESOURCES)

    def problem(self) -> str | None:
        if (online := self._online()) < HOSTS:
            return f"{online} nodes are online"
        waited = self.lab.hosts[0].attempt(AWAIT_IDLE)
        return None if waited.returncode == 0 else f"actions are pending: {waited.stdout}"

    def move(self, owner: Host, target: Host) -> None:
        owner.run(f"crm_resource --move -r service -N {target.name}")

    def drain(self, owner: Host) -> None:
        owner.run("crm_standby -v on")

    def restart(self, owner: Host) -> None:
        safety.verify_host(owner.name, owner.run)
        owner.run("systemctl restart pacemaker")

    def restart_in_maintenance(self, owner: Host) -> None:
        safety.verify_host(owner.name, owner.run)
        owner.run(f"crm_attribute -n maintenance-mode -v true; {AWAIT_IDLE}")
        owner.run(f"systemctl restart {DAEMONS}")
        self.settle()
        owner.run("crm_attribute -n maintenance-mode -D")
        self.settle()

    def readmit(self, host: Host) -> None:
        self._start([host])
        owner = self.lab.owner()
        owner.run(f"crm_standby -N {host.name} -D; crm_resource --clear -r service")
        self._await_members()
        owner.run("crm_resource --cleanup")

    def _start(self, hosts: list[Host]) -> None:
        """Start the daemons where they are not running.

        :raises Unsafe: a host lacks a precaution; then nothing is started on any of them.
        """
        for host in hosts:
            safety.verify_host(host.name, host.run)
        for host in hosts:
            host.run(f"systemctl start --no-block {DAEMONS}")

    def _await_members(self) -> None:
        wait_until(lambda: self._online() == HOSTS, "all nodes are online", interval=POLL)

    def _online(self) -> int:
        """Return the lowest number of nodes that a host reports as able to run resources."""
        return min(map(_count_online, self.lab.hosts))


def _count_online(host: Host) -> int:
    status = host.attempt("crm_mon --output-as=xml 2> /dev/null")
    if status.returncode != 0:
        return 0
    online = "nodes/node[@online='true'][@standby='false'][@pending='false']"
    return len(ElementTree.fromstring(status.stdout).findall(online))
