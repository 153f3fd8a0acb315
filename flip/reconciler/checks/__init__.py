"""Health checks, which determine whether this node is eligible to serve a system."""
