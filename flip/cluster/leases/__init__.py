"""Leases for exclusive systems: a node serves a data point only while its voters grant it."""
