"""Tests of `flip.migration.importer.keepalived`."""
