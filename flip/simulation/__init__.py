"""Deterministic simulation of production nodes, with virtual time, hosts, network and faults.

`flip simulate` and the multi-node tests use this package. Start with `world.World`, which holds one
`machine.Machine` per server. `faults` injects failures, `invariants` checks safety, and `report`
and `picture` present a run.
"""
