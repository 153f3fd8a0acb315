"""Installs the temporary nftables rules of a cutover, and looks for masquerading rules.

Each table that is installed here is deleted when `cleanup` is closed.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterable
from contextlib import ExitStack, suppress
from pathlib import Path

from flip.base.subprocesses import run_command
from flip.errors import CutoverFailed, NoExitStatus
from flip.kernel.interface import Link
from flip.kernel.netlink.rtnetlink import pack
from flip.migration.cutover.vrrp import HEADER, VRRP

NFT_TIMEOUT = 60.0  # seconds; a large ruleset takes several
_BYPASS_TABLE = "flip_cutover"
_MUTE_TABLE = "flip_cutover_mute"
_IPV4_HEADER = 20  # bytes
_IPV6_HEADER = 40
# The first address in a VRRP advertisement, by its offset and length in bits. The offset counts
# from the IP header, because Linux before 6.7 misplaces the transport header of outgoing frames.
_ADVERTISED_IPV4 = f"ip protocol {VRRP} @nh,{8 * (_IPV4_HEADER + HEADER)},32"
_ADVERTISED_IPV6 = f"ip6 nexthdr {VRRP} @nh,{8 * (_IPV6_HEADER + HEADER)},128"


def bypass(macvlans: Iterable[tuple[Link, Link]], cleanup: ExitStack) -> None:
    """Readdress the frames for each macvlan to its parent, which then accepts them itself.

    Two macvlans cannot have one MAC address at the same time, so there is a gap between them.

    :raises CutoverFailed: nft is missing or fails.
    """
    chains = "".join(
        _chain(
            link,
            f'ingress device "{parent.name}"',
            f"ether daddr {link.mac.hex(':')} ether daddr set {parent.mac.hex(':')}"
            " meta pkttype set host",
        )
        for link, parent in macvlans
    )
    _install(_BYPASS_TABLE, chains, "Keeping a virtual MAC", cleanup)


def mute(
    ips: Collection[str], links: Iterable[Link], cleanup: ExitStack, macs: Collection[str] = ()
) -> None:
    """Drop what this host announces or answers for other hosts' VIPs; this needs Linux 5.16.

    A daemon takes over the VIPs of a peer that stops earlier or starts later. As long as the
    neighbours do not learn of that, they keep sending to the peer, where the VIPs still work. The
    peer's keepalived must not learn of it either, because with `nopreempt` it would stay a backup.

    :param macs: the VIPs' virtual MACs. Any frame from one would redirect the switch.
    :raises CutoverFailed: nft is missing or fails.
    """
    ipv4 = [ip for ip in ips if ":" not in ip]
    ipv6 = [ip for ip in ips if ":" in ip]
    by_match = {
        "arp saddr ip": ipv4,
        "meta l4proto icmpv6 ip6 saddr": ipv6,
        _ADVERTISED_IPV4: [f"0x{pack(ip).hex()}" for ip in ipv4],
        _ADVERTISED_IPV6: [f"0x{pack(ip).hex()}" for ip in ipv6],
        "ether saddr": macs,
    }
    rules = [
        f"{match} {{ {', '.join(listed)} }} drop" for match, listed in by_match.items() if listed
    ]
    chains = "".join(_chain(link, f'egress device "{link.name}"', *rules) for link in links)
    _install(_MUTE_TABLE, chains, "A cutover with several owners", cleanup)


def remove_leftover_tables() -> None:
    """Delete the tables of an earlier command that was killed.

    :raises CutoverFailed: nft hangs, or cannot delete one.
    """
    if shutil.which("nft") is None:
        return
    try:
        done = run_command(("nft", "list", "tables"), timeout=NFT_TIMEOUT, own_session=True)
    except NoExitStatus as error:
        raise CutoverFailed(f"nft cannot list the tables: {error.details}.") from error
    tables = done.stdout.splitlines()  # none if the kernel lacks nftables
    for name in (_BYPASS_TABLE, _MUTE_TABLE):
        if f"table netdev {name}" in tables:
            _nft(f"delete table netdev {name}\n", name)


def may_masquerade() -> bool:
    """Return False if this host is known to have no masquerading rule."""
    for name in ("ip_tables_targets", "ip6_tables_targets"):  # of legacy iptables
        with suppress(OSError):
            if "MASQUERADE" in Path("/proc/net", name).read_text():
                return True
    if shutil.which("nft") is None:
        return True
    try:
        done = run_command(
            ("nft", "--terse", "list", "ruleset"), timeout=NFT_TIMEOUT, own_session=True
        )
    except NoExitStatus:
        return True
    return bool(done.returncode) or "masquerade" in done.stdout.lower()


def _chain(link: Link, hook: str, *rules: str) -> str:
    lines = (f"chain link_{link.number} {{", f"type filter hook {hook} priority 0", *rules, "}\n")
    return "\n".join(lines)


def _install(name: str, chains: str, purpose: str, cleanup: ExitStack) -> None:
    """Replace the table `name` with these chains; `purpose` is the subject of an error message."""
    if shutil.which("nft") is None:
        raise CutoverFailed(f"{purpose} needs the program nft, from the package nftables.")
    table = f"table netdev {name}"
    delete = f"{table}\ndelete {table}\n"  # succeeds whether or not it exists
    try:
        _nft(f"{delete}{table} {{\n{chains}}}\n", name)
    except CutoverFailed as error:
        if isinstance(error.__cause__, NoExitStatus):  # the kernel may have accepted the table
            cleanup.callback(_try_nft, delete, name)
        raise
    cleanup.callback(_nft, delete, name)


def _try_nft(script: str, table: str) -> None:
    """Ignore a failure, which would hide the first one or abort the rollback."""
    with suppress(CutoverFailed):
        _nft(script, table)


def _nft(script: str, table: str) -> None:
    try:
        done = run_command(("nft", "-f", "-"), timeout=NFT_TIMEOUT, input=script, own_session=True)
    except NoExitStatus as error:
        raise CutoverFailed(f"nft cannot change the table {table}: {error.details}.") from error
    if done.returncode:
        reason = done.stderr.strip().partition("\n")[0]
        raise CutoverFailed(f"nft cannot change the table {table}: {reason}.")
