"""Tests of `flip.monitoring.reports`."""
