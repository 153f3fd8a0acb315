"""Commands that inspect a cluster."""
