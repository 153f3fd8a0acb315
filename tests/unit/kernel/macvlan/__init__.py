"""Tests of `flip.kernel.macvlan`."""
