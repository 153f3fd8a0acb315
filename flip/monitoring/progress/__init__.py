"""The progress of a drain, a move or a start, for the commands that wait for it."""
