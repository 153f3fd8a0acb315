"""Alerts: the reports that tell an operator when a problem begins, gets worse or ends."""
