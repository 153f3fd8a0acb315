"""The guard's path in flip 0.1, used by daemons that keep running through an upgrade."""
