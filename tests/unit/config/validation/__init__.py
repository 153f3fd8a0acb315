"""Tests of `flip.config.validation`."""
