"""Patches that disable one design rule each, to show that a test fails without it."""
