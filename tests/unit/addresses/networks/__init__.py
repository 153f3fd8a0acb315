"""Tests of `flip.addresses.networks`."""
