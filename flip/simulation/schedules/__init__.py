"""Schedules of faults: drawn at random, played, shrunk, and kept as files."""

from flip.simulation.schedules.play import ScheduleResult, play
from flip.simulation.schedules.schedule import Schedule

__all__ = ["Schedule", "ScheduleResult", "play"]
