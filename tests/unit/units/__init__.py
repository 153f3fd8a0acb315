"""Tests of `flip.units`, and the fake systemd that they share."""
