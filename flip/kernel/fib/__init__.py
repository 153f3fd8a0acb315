"""Routes and policy routing rules."""
