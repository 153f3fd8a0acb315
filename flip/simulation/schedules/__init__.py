"""Fault schedules: their files, and the injection of their faults."""

from flip.simulation.schedules.schedule import Schedule

__all__ = ["Schedule"]
