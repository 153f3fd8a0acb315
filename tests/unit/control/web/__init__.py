"""Tests for `flip.control.web`."""
