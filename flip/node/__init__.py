"""The daemon: wires all other parts together, and switches their configuration."""
