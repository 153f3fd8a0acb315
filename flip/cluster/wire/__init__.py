"""The wire format: messages between nodes, their encoding and their encryption."""
