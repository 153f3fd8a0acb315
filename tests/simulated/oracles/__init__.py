"""The invariants that only tests check: that resources are served in time, and problems reported.

They build on the safety invariants of `flip.simulation.invariants`. `invariants.Invariants`
attaches both kinds to a world, and tests/simulated/README.md lists them. `play.play` runs a
schedule under them, and then requires the cluster to converge.
"""
