"""Campaigns of random schedules: their generators, their runs, and shrinking a failure."""
