"""Linux networking: adds, removes, announces and monitors this host's IP addresses."""
