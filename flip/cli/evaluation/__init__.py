"""Commands that try out flip or a configuration without a cluster."""
