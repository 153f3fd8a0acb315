"""Safety invariants, checked against what machines actually serve, not what nodes report.

A safety invariant limits which machines may have a resource. `safety.check_safety` attaches all of
them, and docs/reference/simulation.md lists them. The tests add their own, in
tests/simulated/oracles, which require that resources are served and that problems are reported.

`GroundTruth`, the observer events and the attributes of `Machine` are facts. `Machine.beliefs` is a
node's own view: an invariant reads it to compare it with the facts, or to learn why the node acts.

The docstrings cite rules by number, such as R2 or E4; docs/internals/ defines them. A `Point` is
a pair of a system's name and a data point's ID.
"""
