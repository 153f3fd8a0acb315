"""Resource placement: pure functions that give the same result on every node."""

from flip.allocation.plan import Move, Plan, moves, plan
from flip.allocation.topology import TOPOLOGIES, Topology

__all__ = ["TOPOLOGIES", "Move", "Plan", "Topology", "moves", "plan"]
