"""The VIPs that this node manages, with their interfaces, lifetimes and pending calls."""
