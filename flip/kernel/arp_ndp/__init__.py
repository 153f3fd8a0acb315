"""ARP and neighbour discovery: announcing, probing and muting addresses."""
