"""Tests of `flip.monitoring.history`."""
