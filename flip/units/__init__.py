"""The host's side of `units`: what systemd knows about them, and the permission to control them."""
