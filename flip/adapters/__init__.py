"""Released signatures on top of the current code. Only `flip.released` refers to this package."""
