"""Tests of `flip.addresses.peers`."""
