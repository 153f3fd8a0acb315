"""Tests of `flip.addresses.assignment`."""
