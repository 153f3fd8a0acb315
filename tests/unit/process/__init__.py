"""Tests of flip.process."""
