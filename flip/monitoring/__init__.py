"""Status, events, alarms and notifications of a running node."""
