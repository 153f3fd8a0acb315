"""Tests of `flip.config.sections`."""
