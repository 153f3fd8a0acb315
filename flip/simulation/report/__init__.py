"""Simulation reports: the recording of a run, and the results and timeline derived from it."""
