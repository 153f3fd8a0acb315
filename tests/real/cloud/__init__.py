"""Real nodes in stand-ins for clouds."""
