"""Comparing, merging and editing configurations."""
