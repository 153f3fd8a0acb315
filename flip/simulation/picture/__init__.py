"""The picture of a run: one lane per node, one row per data point, and the faults."""

from flip.simulation.picture.drawing import draw
from flip.simulation.picture.page import page

__all__ = ["draw", "page"]
