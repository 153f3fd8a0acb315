"""The guard (lease watchdog): a process that releases resources on time if the daemon fails."""
