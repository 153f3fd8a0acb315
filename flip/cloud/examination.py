"""Finds out whether a node could take some VIPs over, and moves none of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence, Set
from dataclasses import replace
from typing import NamedTuple

from flip.cloud.access import CloudKey, CloudLink, access_for
from flip.cloud.worker.credentials import FILE
from flip.cloud.worker.messages import FOREIGN, Access, CloudReply
from flip.config import Config, Problem, System
from flip.config.locations import ValidationIssue

GUIDE = "'flip explain guides/cloud'"


class CloudFinding(NamedTuple):
    """What is wrong with a system's cloud.

    :ivar setting: "data" if the cloud can never route an address here, and otherwise "cloud".
    :ivar is_lasting: whether it needs an operator.
    :ivar is_error: whether a call has failed.
    """

    system: str
    setting: str
    text: str
    is_lasting: bool = True
    is_error: bool = False

    @property
    def problem(self) -> Problem:
        return ValidationIssue(("cluster", "system", self.system, self.setting), self.text).problem


def trial_access(config: Config, key: CloudKey, systems: Sequence[System]) -> Access:
    """Return what the worker for `examine` has to know."""
    ids = {id for system in systems for id in config.servers_of(system.name)}
    servers = sorted(config.servers[id].ip for id in ids)
    return replace(access_for(config, key, systems), servers=servers)


async def examine(
    link: CloudLink, config: Config, vips: Mapping[str, System], *, new: Set[str]
) -> AsyncIterator[CloudFinding]:
    """Yield what is wrong, up to the first call that fails.

    :param new: those of the `vips` to rehearse, and to look for on hosts outside the cluster.
    """
    first = next(iter(vips.values()))
    credentials = f"check the credentials in {config.path.with_name(FILE)}"
    read = await link.call("read")
    if read.error:
        yield _failure(first, "cannot use the cloud's API", read, credentials)
        return
    for address, system in vips.items():
        if fault := read.faults.get(address):
            text = f"the cloud cannot route {address} to this host: {fault}"
            advice = f"check the address, and see {GUIDE}"
            yield CloudFinding(system.name, "data", _advised(text, advice))
    usable = [address for address in vips if address in new and address not in read.faults]
    if elsewhere := [address for address in usable if address not in read.routed]:
        found = await link.call("strangers")
        if found.error:
            yield _failure(first, "cannot use the cloud's API", found, credentials)
            return
        for address in filter(found.strangers.get, elsewhere):
            text = f"{address} belongs to {found.strangers[address]}, {FOREIGN}; check the address"
            yield CloudFinding(vips[address].name, "cloud", text)
    for address in usable:
        reply = await link.call("rehearse", address)
        if reply.error:
            advice = f"give the credentials the permissions in {GUIDE}"
            yield _failure(vips[address], f"can read, but cannot assign {address}", reply, advice)
            return


def _failure(system: System, effect: str, reply: CloudReply, advice: str) -> CloudFinding:
    text = f"this host {effect}: {reply.error}"
    if reply.is_lasting and system.cloud and system.cloud.api:
        text = _advised(text, advice)
    return CloudFinding(system.name, "cloud", text, reply.is_lasting, is_error=True)


def _advised(text: str, advice: str) -> str:
    """Add advice to a message, unless it ends with the worker's own."""
    return text if "; " in text else f"{text}; {advice}"
