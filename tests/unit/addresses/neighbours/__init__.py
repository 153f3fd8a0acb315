"""Tests of `flip.addresses.neighbours`."""
