"""keepalived: one VRRP instance for each node's share of the addresses."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_interface

from benchmarks.failover.network import INTERFACE
from benchmarks.failover.programs import Program

IN_ADVERTISEMENT = 20  # addresses that fit into an advertisement; the others are "excluded"
PRIORITIES = (150, 100, 50, 40, 30)
FIRST_ROUTER = 51


class Keepalived(Program):
    """Debian's keepalived, with VRRP version 2 and one advertisement per second.

    :cvar version: the VRRP version.
    :cvar interval: seconds between advertisements.
    :cvar interface: the interface of the advertisements and the addresses.
    """

    needs = ("keepalived",)
    version = 2
    interval = "1"
    interface = INTERFACE

    def configure(self) -> None:
        for node in range(len(self.network.nodes)):
            (self.directory / f"{self.name(node)}.conf").write_text(self.configuration(node))

    def configuration(self, node: int) -> str:
        """Return a node's configuration file."""
        shares: dict[tuple[int, ...], list[str]] = {}
        for number, address in enumerate(self.addresses):
            shares.setdefault(tuple(self.owner_order(number)), []).append(address)
        text = f"global_defs {{\n    router_id {self.name(node)}\n"
        text += f"    vrrp_version {self.version}\n}}\n"
        for number, (order, share) in enumerate(shares.items()):
            rank = order.index(node)
            text += f"vrrp_instance share{number + 1} {{\n"
            text += f"    state {'BACKUP' if rank else 'MASTER'}\n"
            text += f"    interface {self.interface}\n"
            text += f"    virtual_router_id {FIRST_ROUTER + number}\n"
            text += f"    priority {PRIORITIES[rank]}\n"
            text += f"    advert_int {self.interval}\n"
            for block, part in (
                ("virtual_ipaddress", share[:IN_ADVERTISEMENT]),
                ("virtual_ipaddress_excluded", share[IN_ADVERTISEMENT:]),
            ):
                if part:
                    lines = "".join(f"        {ip_interface(address)}\n" for address in part)
                    text += f"    {block} {{\n{lines}    }}\n"
            text += "}\n"
        return text

    def command(self, node: int) -> Sequence[str]:
        base = self.directory / self.name(node)
        pids = [f"--pid={base}.pid", f"--vrrp_pid={base}.vrrp.pid"]
        # --vrrp: omit the process that checks a load balancer's real servers. --no-syslog: without
        # a syslog daemon, each line goes to /dev/console and takes half a millisecond, which stalls
        # keepalived for 8 s with 1,000 addresses.
        return [
            "keepalived", "--dont-fork", "--log-console", "--no-syslog", "--log-detail", "--vrrp",
            f"--use-file={base}.conf", *pids,
        ]  # fmt: skip


class FastKeepalived(Keepalived):
    """VRRP version 3, ten advertisements per second."""

    version = 3
    interval = "0.1"


class FastestKeepalived(FastKeepalived):
    """VRRP version 3, fifty advertisements per second."""

    interval = "0.02"
