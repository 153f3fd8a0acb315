"""The recording, limiting and delivery of events, alarms and log lines."""
