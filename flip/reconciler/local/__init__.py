"""The state of this node's own data points, and the queues of their work."""
