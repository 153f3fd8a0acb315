"""The resources that an earlier configuration has left, and the waits for them (R2, R4)."""
