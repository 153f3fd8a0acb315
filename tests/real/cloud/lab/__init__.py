"""Stand-ins for clouds: their APIs, faults of those, and a network that follows them."""
