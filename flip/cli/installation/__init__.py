"""Commands that set up a host or a cluster."""
