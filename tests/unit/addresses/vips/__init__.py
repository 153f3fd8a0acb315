"""Tests of `flip.addresses.vips`."""
