"""The fault notation, which describes what fails in a simulated cluster and when.

A fault is one line, such as ``kill flip1@5`` or ``cut flip,flip2/flip1@30-45``: a kind, a target
and a time span. The same notation is used in ``flip simulate`` options, in schedule files and in
the output of a search. `str` of a fault parses back to an equal fault.
"""

from flip.simulation.faults.fault import Fault, schedule_faults
from flip.simulation.faults.language import KINDS, check, parse, read
from flip.simulation.faults.notation import Span

__all__ = ["KINDS", "Fault", "Span", "check", "parse", "read", "schedule_faults"]
