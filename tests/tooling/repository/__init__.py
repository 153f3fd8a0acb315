"""Tests of the repository itself: its structure, its manual, its builds and its suites."""
