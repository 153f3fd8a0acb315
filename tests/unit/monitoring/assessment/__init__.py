"""Tests of `flip.monitoring.assessment`."""
