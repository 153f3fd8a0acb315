"""Fault schedules: random generation, playback, shrinking and storage."""

from flip.simulation.schedules.play import ScheduleResult, play
from flip.simulation.schedules.schedule import Schedule

__all__ = ["Schedule", "ScheduleResult", "play"]
