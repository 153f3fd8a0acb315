"""Which certificates each of flip's TLS clients accepts, with real servers on loopback."""
