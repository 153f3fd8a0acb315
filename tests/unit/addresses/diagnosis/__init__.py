"""Tests of `flip.addresses.diagnosis`."""
