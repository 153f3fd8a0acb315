"""The two programs, each on three hosts of its own cloud, and the moves that they make."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from tests.real.cloud.lab import aws
from tests.real.cloud.lab.cluster import FIRST, SECOND, THIRD, CloudCluster
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.real.cloud.lab.network import ApiClass, CloudNetwork
from tests.real.cloud.lab.neutron import NeutronApi
from tests.support.launcher import Process
from tests.support.waiting import SELDOM, wait_until

PRIORITIES = {FIRST: 150, SECOND: 125, THIRD: 100}
# Without `env`, keepalived would resolve the link to Python, and so use the SDKs of the host.
CONFIGURATION = """
global_defs {{
    script_user root
}}
track_file preferred {{
    file {base}.track
}}
vrrp_instance vip {{
    interface eth0
    virtual_router_id 7
    advert_int 1
    priority {priority}
    unicast_src_ip {own}
    unicast_peer {{
        {peers}
    }}
    virtual_ipaddress {{
        {vip}/32
    }}
    track_file {{
        preferred weight 1
    }}
    notify_master "/usr/bin/env {python} {base}.py"
}}
"""


def _aws_script(api: Any, host: str, vip: str) -> str:
    return (
        "import boto3, os\n"
        "boto3.client('ec2', os.environ['AWS_REGION'], endpoint_url=os.environ['AWS_ENDPOINT_URL'])"
        ".assign_private_ip_addresses("
        f"NetworkInterfaceId={api.interfaces[host].id!r}, PrivateIpAddresses=[{vip!r}],"
        " AllowReassignment=True)"
    )


def _hetzner_script(api: Any, host: str, vip: str) -> str:
    (server,) = (entry["id"] for entry in api.servers if entry["private_net"][0]["ip"] == host)
    return (
        "import hcloud, os\n"
        "hcloud.Client(os.environ['HCLOUD_TOKEN'], os.environ['HCLOUD_ENDPOINT']).request('POST',"
        f" '/floating_ips/{api.floating_ips[0]['id']}/actions/assign', json={{'server': {server}}})"
    )


def _openstack_script(api: Any, host: str, vip: str) -> str:
    return (
        "import openstack\n"
        "openstack.connect().network.update_ip("
        f"{api.floating_ips[vip]!r}, port_id={api.ports[host]!r})"
    )


class Provider(NamedTuple):
    """A cloud, and the shortest notify script for it: one call, with IDs that are known.

    :ivar idle_class: the cloud with the kind of VIP that takes the most calls.
    """

    api_class: ApiClass
    vip: str
    script: Callable[[Any, str, str], str]
    idle_class: ApiClass


PROVIDERS = {
    "aws": Provider(aws.SecondaryIps, "10.77.0.101", _aws_script, aws.Routes),
    "hetzner": Provider(HetznerApi, "198.51.100.7", _hetzner_script, HetznerApi),
    "openstack": Provider(NeutronApi, "198.51.100.7", _openstack_script, NeutronApi),
}


class Contender(Protocol):
    """Each move takes the VIP from the first host to the second, and may return before that."""

    network: CloudNetwork

    def open(self) -> None: ...

    def drain(self) -> None: ...

    def crash(self) -> None: ...

    def recover(self) -> None:
        """Return the VIP to the first host, and wait until the cluster is stable."""

    def close(self) -> None: ...


class Flip:
    """With default settings."""

    def __init__(self, provider: Provider, directory: Path) -> None:
        self._cluster = cluster = CloudCluster(provider.api_class, [provider.vip])
        self.network = cluster.network
        self.recover = cluster.recover
        self.close = cluster.close

    def open(self) -> None:
        self._cluster.__enter__()

    def drain(self) -> None:
        self._cluster.command(FIRST, "drain", "--wait").check_returncode()

    def crash(self) -> None:
        self._cluster.crash(FIRST)


class Keepalived:
    """Unicast VRRP, with one advertisement per second. A drain raises the next owner's priority."""

    def __init__(self, provider: Provider, directory: Path) -> None:
        self.network = CloudNetwork(provider.api_class, [provider.vip])
        self._provider = provider
        self._directory = directory
        self._hosts = dict(zip(PRIORITIES, self.network.hosts, strict=True))
        self._daemons: dict[str, Process] = {}

    def open(self) -> None:
        self.network.lan.__enter__()
        self.network.open()
        self.network.serve(self._hosts)
        self._start(FIRST)
        self._await_first()
        self._start(SECOND)
        self._start(THIRD)

    def drain(self) -> None:
        self._track(SECOND, 50)

    def crash(self) -> None:
        self.network.power(self._hosts[FIRST], is_on=False)
        os.killpg(self._daemons[FIRST].pid, signal.SIGKILL)
        self._daemons[FIRST].close()
        self._hosts[FIRST].run("ip", "address", "flush", "to", self._provider.vip)

    def recover(self) -> None:
        self._track(SECOND, 0)
        if not self._daemons[FIRST].running:
            self.network.power(self._hosts[FIRST], is_on=True)
            self._start(FIRST)
        self._await_first()

    def close(self) -> None:
        self.network.close()

    def _track(self, id: str, bonus: int) -> None:
        (self._directory / f"{id}.track").write_text(f"{bonus}\n")

    def _start(self, id: str) -> None:
        base = self._directory / id
        host = self._hosts[id]
        vip = self._provider.vip
        peers = (peer.address for peer in self._hosts.values() if peer is not host)
        text = CONFIGURATION.format(
            base=base,
            priority=PRIORITIES[id],
            own=host.address,
            peers="\n".join(peers),
            vip=vip,
            python=sys.executable,
        )
        base.with_suffix(".conf").write_text(text)
        script = self._provider.script(self.network.api, host.address, vip)
        variables = f"import os; os.environ.update({self.network.environment()!r})"
        base.with_suffix(".py").write_text(f"{variables}\n{script}\n")
        self._track(id, 0)
        for stale in self._directory.glob(f"{id}.*pid"):
            stale.unlink()
        options = "--dont-fork", "--log-console", "--no-syslog", "--vrrp"
        files = f"--use-file={base}.conf", f"--pid={base}.pid", f"--vrrp_pid={base}.vrrp.pid"
        command = host.command("keepalived", *options, *files)
        self._daemons[id] = Process(command, base.with_suffix(".log"), group=True)

    def _await_first(self) -> None:
        vip = self._provider.vip

        def is_stable() -> bool:
            holders = [id for id, host in self._hosts.items() if f"{vip}/32" in host.addresses()]
            return holders == [FIRST] and self.network.server_of(vip) == FIRST

        wait_until(is_stable, "keepalived serves from the first host", interval=SELDOM)


CONTENDERS: dict[str, Callable[[Provider, Path], Contender]] = {
    "flip": Flip,
    "keepalived": Keepalived,
}
