"""Released signatures on top of the current code. Only `flip.moved` refers to this package."""
