"""What the clients of a proxy lose in planned moves, with and without connection draining."""
