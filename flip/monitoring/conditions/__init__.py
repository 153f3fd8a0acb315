"""The alarms that are derived from the state of a running node."""
