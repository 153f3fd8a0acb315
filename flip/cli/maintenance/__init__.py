"""Commands for maintenance and recovery."""
