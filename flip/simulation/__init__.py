"""Deterministic simulation of production nodes, with virtual time, hosts, network and faults."""
