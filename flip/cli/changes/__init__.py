"""Commands that change the configuration of a running cluster."""
