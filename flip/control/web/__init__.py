"""The read-only HTTP API, Prometheus metrics and dashboard of a running node."""
