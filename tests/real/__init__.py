"""Tests of real nodes, on loopback or in network namespaces, and beside real programs."""
