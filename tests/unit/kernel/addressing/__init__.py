"""Tests of `flip.kernel.addressing`."""
