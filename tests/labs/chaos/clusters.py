"""The clusters that rounds are played on: their hosts, resources and configuration."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Any, NamedTuple

SERVICE = str(Path(__file__).with_name("service.sh"))
CLIENT = "client"
WITNESS = "witness"
VIP_RANGE = "10.77.0.128/25"
SPARE_VIP = "10.77.0.199"
SHARDED_SYSTEM = "ip"
KERNEL_LEASE = 3  # seconds, like the following
EXCLUSIVE_LEASE = 7
FENCED_LEASE = 12
HOLD_LEASE = 13
HOOK_TIMEOUT = 2
SLOW_HOOK_TIMEOUT = 120  # of the services that may stop slowly
DRAINING_TIME = 8
# These keep a node's files in the lab's directory. `flip config` does not print them.
NODE_LOCAL = {"key_file": "key", "state_dir": "state-{id}", "control": "{id}.sock"}

Json = dict[str, Any]


class Kind(StrEnum):
    """The things about which docs/guarantees.md makes promises."""

    ORDINARY = "ordinary VIP"
    PAIR = "witness pair"
    EXCLUSIVE = "exclusive system"
    HOLD = "exclusive, hold"
    FENCED = "fenced system"
    ROLE = "role check"


class Resource(NamedTuple):
    """A VIP or a service, and the name that its system has at first.

    :ivar fails_back: False for `"failback": "manual"`.
    :ivar is_checked: whether it depends on the shared health check.
    :ivar drains: whether its system has `connection_draining`.
    :ivar vip_first: whether it is a VIP with a service, which starts after it.
    """

    name: str
    kind: Kind
    system: str
    fails_back: bool = True
    is_checked: bool = False
    drains: bool = False
    vip_first: bool = False

    @property
    def is_vip(self) -> bool:
        return self.name[0].isdigit()

    @property
    def has_service(self) -> bool:
        return self.vip_first or not self.is_vip

    @property
    def can_drain(self) -> bool:
        return self.kind in (Kind.ORDINARY, Kind.PAIR) and not self.has_service

    @property
    def is_sharded(self) -> bool:
        return self.system == SHARDED_SYSTEM

    @property
    def is_exclusive(self) -> bool:
        return self.kind in (Kind.EXCLUSIVE, Kind.HOLD, Kind.FENCED)


class Cluster(NamedTuple):
    """A cluster at the start of a round. Hosts are single letters.

    :ivar resources: faults aim mostly at the owner of the first.
    :ivar spare: a host that the operator may add.
    """

    name: str
    servers: str
    resources: tuple[Resource, ...]
    voters: str = ""
    arbiter: str = ""
    spare: str = ""

    @property
    def hosts(self) -> str:
        return self.servers + self.spare

    @property
    def kind(self) -> Kind:
        return self.resources[0].kind

    @property
    def drains(self) -> bool:
        return any(resource.drains for resource in self.resources)

    def with_draining(self) -> Cluster:
        """Return this cluster with `connection_draining` in every system that can have it."""
        resources = (resource._replace(drains=resource.can_drain) for resource in self.resources)
        return self._replace(resources=tuple(resources))


VIPS = tuple(
    Resource(f"10.77.0.{number}", Kind.ORDINARY, SHARDED_SYSTEM) for number in (130, 131, 132)
)
PAIR_VIPS = tuple(vip._replace(kind=Kind.PAIR) for vip in VIPS[:2])
JOB = Resource("job", Kind.EXCLUSIVE, "jobs")
EXCLUSIVE_VIP = Resource("10.77.0.140", Kind.EXCLUSIVE, "sole")
DATABASE = Resource("db", Kind.FENCED, "store")
PRIMARY_VIP = Resource("10.77.0.150", Kind.ROLE, "writer")
HELD_JOB = JOB._replace(kind=Kind.HOLD)
HELD_VIP = EXCLUSIVE_VIP._replace(kind=Kind.HOLD)
SIP = Resource("10.77.0.160", Kind.ORDINARY, "sip", vip_first=True)
HELD_SERVICE = Resource("10.77.0.161", Kind.HOLD, "tunnel", vip_first=True)
FENCED_SERVICE = Resource("10.77.0.162", Kind.FENCED, "files", vip_first=True)
# A record that lists all of these names fits no datagram.
CUSTOMER_VIPS = tuple(
    Resource(
        f"10.77.0.{number}",
        Kind.ORDINARY,
        f"customer-frontend-ip-{number}",
        fails_back=False,
        is_checked=True,
    )
    for number in range(200, 250)
)

PAIR = Cluster("pair", "ab", PAIR_VIPS)
TRIO = Cluster("trio", "abc", (JOB, EXCLUSIVE_VIP, *VIPS), voters="abc", spare="d")
FIVE = Cluster("five", "abcde", (JOB, EXCLUSIVE_VIP, *VIPS), voters="abcde")
FENCED = Cluster("fenced", "abc", (DATABASE, *VIPS), voters="abc", spare="d")
REPLICAS = Cluster("replicas", "abc", (PRIMARY_VIP,), arbiter="c")
HOLDING = Cluster("holding", "abcde", (HELD_VIP, HELD_JOB, *VIPS), voters="abc")
PROXIES = Cluster("proxies", "abc", VIPS)
FIFTY = Cluster("fifty systems", "abc", CUSTOMER_VIPS, arbiter="c")
PHONES = Cluster("phones", "abc", (SIP, HELD_SERVICE, *VIPS), voters="abc", spare="d")
TUNNELS = Cluster("tunnels", "abcde", (HELD_SERVICE, SIP), voters="abc")
FILES = Cluster("files", "abc", (FENCED_SERVICE, HELD_SERVICE, SIP), voters="abc", spare="d")


def configuration(cluster: Cluster, addresses: dict[str, str]) -> Json:
    """Return the file that all nodes start with. Failure detection has its default timers."""
    systems: Json = {}
    for resource in cluster.resources:
        system = systems.setdefault(resource.system, _system(resource, cluster))
        system["data"].append(resource.name)
    servers = {
        host: {"ip": addresses[host], "systems": [] if host == cluster.arbiter else [*systems]}
        for host in cluster.servers
    }
    file = {**NODE_LOCAL, "servers": servers, "cluster": {"system": systems}}
    if cluster.kind is Kind.PAIR:
        file["witness"] = {"ping": [addresses[WITNESS]]}
    return file


def _system(resource: Resource, cluster: Cluster) -> Json:
    system: Json = {"type": "failover", "data": []}
    if resource.is_vip:
        system.update(provider="address", config={"interface": "eth0"})
    if resource.has_service:
        hook = [SERVICE, "beside"] if resource.is_vip else SERVICE
        must_fit_lease = resource.kind in (Kind.EXCLUSIVE, Kind.HOLD)
        timeout = HOOK_TIMEOUT if must_fit_lease else SLOW_HOOK_TIMEOUT
        system.update(alive=hook, down=hook, hook_timeout=timeout * 1000)
    if resource.vip_first:
        system.update(vip_first=True)
    if resource.is_exclusive:
        system.update(exclusive=True, voters=[*cluster.voters])
    else:
        system["config"]["kernel_lease"] = KERNEL_LEASE * 1000
    if resource.drains:
        system["config"]["connection_draining"] = DRAINING_TIME * 1000
    if not resource.fails_back:
        system.update(failback="manual")
    if resource.is_checked:
        system.update(check={"shared": True, "run": [SERVICE]})
    return system | _settings_of_kind(resource)


def _settings_of_kind(resource: Resource) -> Json:
    match resource.kind:
        case Kind.ORDINARY | Kind.PAIR:
            return {"type": "shard"} if resource.is_sharded else {}
        case Kind.EXCLUSIVE:
            return {"lease": EXCLUSIVE_LEASE * 1000}
        case Kind.HOLD:
            return {"lease": HOLD_LEASE * 1000, "on_isolation": "hold"}
        case Kind.FENCED:
            return {"lease": FENCED_LEASE * 1000, "fence": "watchdog"}
        case Kind.ROLE:
            return {"check": {"role": True, "standby": 10, "run": [SERVICE]}}
