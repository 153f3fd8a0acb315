"""Compatibility package for the module paths of flip 0.1, which `flip.moved` redirects."""
