"""The end of a run: graceful shutdown (R5) and graceful restart (R9)."""
