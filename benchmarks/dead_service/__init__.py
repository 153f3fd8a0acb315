"""What clients lose when a service dies on a living host, and when it only restarts."""
