"""Tests of flip.cloud."""
