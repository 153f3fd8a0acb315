"""Changes to the configuration of a running node and of its cluster."""
