"""Tests of `flip.kernel.arp_ndp`."""
