"""Tests that need the bonding, 802.1Q and VRF drivers; `make test-kernel` runs them."""
