"""The configuration that all servers agree on, revision by revision."""
