"""Tests of `flip.monitoring.movement`."""
