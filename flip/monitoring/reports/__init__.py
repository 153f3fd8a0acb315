"""Descriptions of a running node: for commands, for its peers and for systemd."""
