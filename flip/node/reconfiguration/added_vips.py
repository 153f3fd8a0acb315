"""Asks a cloud about the VIPs that a change gives to it, before the change is committed."""

from __future__ import annotations

from collections.abc import Mapping, Set
from contextlib import closing

from twisted.internet import defer

from flip.base.abbreviation import few
from flip.cloud.access import CloudLink, CloudLinkFactory, systems_by_cloud, vips_of
from flip.cloud.examination import examine, trial_access
from flip.cloud.worker.messages import Access
from flip.config import Config, System
from flip.monitoring.parts import NodeParts
from flip.node.reconfiguration.forecast import PROBE_LIMIT


class AddedVipsTrial:
    """Finds why this host could not, or must not, take over the VIPs that a change adds.

    An outage of the API proves nothing, and a former VIP or failure has its alarm. None of these
    blocks a change.

    :ivar objections: the result of `run`.
    """

    def __init__(self, node: NodeParts, connect: CloudLinkFactory, after: Config) -> None:
        self.objections: list[str] = []
        self._node = node
        self._connect = connect
        self._after = after
        self._was_failing = node.cloud is not None and node.cloud.is_failing
        self._untried: dict[str, System] = {}  # by new VIP

    async def run(self) -> None:
        """Try all clouds at once, for at most `PROBE_LIMIT`."""
        before = self._node.config
        former = systems_by_cloud(before)
        known = vips_of(system for system in before.systems.values() if system.cloud)
        trials = []
        for key, systems in systems_by_cloud(self._after, disabled=True).items():
            vips = vips_of(systems)
            new = vips.keys() - known.keys()
            present = vips_of(former.get(key, ()))
            added = {
                vip: system
                for vip, system in vips.items()
                if vip in new or not (vip in present or system.disabled)
            }
            if added:
                trial = self._try_in_time(trial_access(self._after, key, systems), added, new)
                trials.append(defer.ensureDeferred(trial))
        await defer.gatherResults(trials)

    def warnings(self) -> dict[str, str]:
        """Return a warning for each system with new VIPs about which the API has not answered."""
        untried: dict[str, list[str]] = {}
        for vip, system in self._untried.items():
            untried.setdefault(system.name, []).append(vip)
        return {
            name: f"the cloud's API has given no result for {few(vips)}; make sure that no other"
            " host uses that, because flip would take it away"
            for name, vips in untried.items()
        }

    async def _try_in_time(
        self, access: Access, added: Mapping[str, System], new: Set[str]
    ) -> None:
        # A worker of its own, because the running one knows only the former VIPs.
        with closing(self._connect(access)) as link:
            trial = defer.ensureDeferred(self._try(link, added, new))
            try:
                has_result = await trial.addTimeout(PROBE_LIMIT, self._node.clock)
            except defer.TimeoutError:
                has_result = False
        if not has_result:
            self._untried.update({vip: added[vip] for vip in sorted(new)})

    async def _try(self, link: CloudLink, added: Mapping[str, System], new: Set[str]) -> bool:
        """Collect the objections; return False after an error that is none."""
        has_result = True
        async for finding in examine(link, self._after, added, new=new):
            is_excused = self._was_failing or not (new and finding.is_lasting)
            if finding.is_error and is_excused:
                has_result = False
            else:
                self.objections.append(str(finding.problem))
        return has_result
