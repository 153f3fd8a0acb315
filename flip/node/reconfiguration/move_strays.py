"""The last step of ``flip move``: finds the other hosts that run a unit of what has moved.

Each host gets a new query, because gossip shows such a stray unit only after two periodic surveys.
Gossip is the fallback for a host that does not answer.
"""

from __future__ import annotations

from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.unit_names import instance
from flip.cluster.consensus.service import ConsensusService
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import server_view
from flip.node.reconfiguration.disabled_review import ask_activity, describe_strays
from flip.node.reconfiguration.move_edit import Selection


class Strays(NamedTuple):
    """What the servers other than the target run of the moved data points.

    :ivar units: by node, in start order; empty if only gossip shows that there are some.
    :ivar unchecked: the nodes that have not answered, and for which gossip shows none.
    """

    units: dict[str, list[str]]
    unchecked: list[str]

    def describe(self) -> str:
        """Name each host with strays, and the remedy."""
        unnamed = "it runs a unit outside flip's control. 'flip status' there has the remedy"
        return "; ".join(
            f"{id}: {describe_strays(units) if units else unnamed}"
            for id, units in self.units.items()
        )

    @property
    def caveat(self) -> str:
        """The suffix for the report of a success."""
        if not self.unchecked:
            return ""
        return f"; {few(self.unchecked)} could not be checked for stray units"


async def find_strays(
    node: NodeParts, consensus: ConsensusService, selection: Selection, target: str
) -> Strays:
    """Ask the servers of a system with units what they run."""
    name = selection.system
    listed = node.config.systems[name].units
    moved_units = {instance(unit, datum) for datum in selection.data for unit in listed}
    moved_points = {(name, datum) for datum in selection.data}
    roster = node.membership.roster
    answers = (await ask_activity(consensus, roster, [name]))[name]
    found = Strays(units={}, unchecked=[])
    for id in node.config.servers_of(name):
        if id == target:
            continue
        running = answers[id].strays if id in answers else None
        if running is not None:
            if units := [unit for unit in running if unit in moved_units]:
                found.units[id] = units
        elif moved_points & server_view(node, roster[id]).impairments.defects.stray_units:
            found.units[id] = []
        else:
            found.unchecked.append(id)
    return found
