"""Asks a cloud about the VIPs that a change gives to it, before the change is committed."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime

from flip.cloud.access import CloudLinkFactory, access_for, addresses_of, systems_by_cloud
from flip.cloud.worker.messages import Access, CloudReply
from flip.config import Config, Problem, System
from flip.config.locations import ValidationIssue

READ_LIMIT = 5.0  # seconds; within the time for the probes of a review


async def unroutable_vips(
    clock: IReactorTime, connect: CloudLinkFactory, before: Config, after: Config
) -> list[Problem]:
    """Return a problem for each new VIP that the cloud says it could not route to this host.

    An error of the API proves nothing, and a former VIP has its alarm; neither blocks a change.
    """
    former = systems_by_cloud(before)
    reads = []
    for key, systems in systems_by_cloud(after).items():
        if added := _addresses(systems) - _addresses(former.get(key, ())):
            read = _read(clock, connect, access_for(after, key, systems))
            reads.append((systems, added, read))
    problems = []
    for systems, added, read in reads:
        reply = await read
        for system in systems:
            for address in sorted(_addresses([system]) & added & reply.faults.keys()):
                reason = f"the cloud cannot route {address}: {reply.faults[address]}"
                path = ("cluster", "system", system.name, "data")
                problems.append(ValidationIssue(path, reason).problem)
    return problems


def _addresses(systems: Sequence[System]) -> set[str]:
    return {address for system in systems for address, _, _ in addresses_of(system)}


def _read(
    clock: IReactorTime, connect: CloudLinkFactory, access: Access
) -> defer.Deferred[CloudReply]:
    """Read with a worker of its own, because the running one knows only the former VIPs."""
    link = connect(access)

    def close(reply: object) -> CloudReply:
        link.close()
        return reply if isinstance(reply, CloudReply) else CloudReply()

    return link.call("read").addTimeout(READ_LIMIT, clock).addBoth(close)
