"""Tests of `flip.kernel.netlink`."""
