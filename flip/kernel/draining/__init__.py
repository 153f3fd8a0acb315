"""What connection draining needs from Linux; `flip.addresses.draining` decides when."""
