"""Compares `flip import` with the real keepalived, on generated configurations."""
