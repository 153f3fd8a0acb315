"""Asks a cloud about the VIPs that a change gives to it, before the change is committed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import closing, suppress

from twisted.internet import defer

from flip.cloud.access import CloudLinkFactory, access_for, systems_by_cloud, vips_of
from flip.cloud.examination import Finding, examine
from flip.cloud.worker.messages import Access
from flip.config import Config, Problem, System
from flip.monitoring.parts import NodeParts

TRIAL_LIMIT = 5.0  # seconds; within the time for the probes of a review


async def unroutable_vips(
    node: NodeParts, connect: CloudLinkFactory, before: Config, after: Config
) -> list[Problem]:
    """Return why this host could not, or must not, take over the VIPs that a change adds.

    An outage of the API proves nothing, and a former VIP or failure has its alarm; none of these
    blocks a change.
    """
    former = systems_by_cloud(before)
    known = vips_of(system for system in before.systems.values() if system.cloud)
    was_failing = node.cloud is not None and node.cloud.is_failing
    problems = []

    async def collect(findings: AsyncIterator[Finding], *, judges_errors: bool) -> None:
        async for finding in findings:
            if finding.is_lasting and (judges_errors or not finding.is_error):
                problems.append(finding.problem)

    async def try_in_time(access: Access, added: Mapping[str, System]) -> None:
        new = added.keys() - known.keys()
        # A worker of its own, because the running one knows only the former VIPs.
        with closing(connect(access)) as link, suppress(defer.TimeoutError):
            findings = examine(link, after, added, new=new)
            trial = collect(findings, judges_errors=bool(new) and not was_failing)
            await defer.ensureDeferred(trial).addTimeout(TRIAL_LIMIT, node.clock)

    trials = []
    for key, systems in systems_by_cloud(after).items():
        present = vips_of(former.get(key, ()))
        if added := {vip: system for vip, system in vips_of(systems).items() if vip not in present}:
            trials.append(defer.ensureDeferred(try_in_time(access_for(after, key, systems), added)))
    await defer.gatherResults(trials)
    return problems
