"""The control socket, through which the CLI queries and commands a running node."""
