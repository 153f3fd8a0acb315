"""Moves of data points, with their causes and outages, as derived from the claims."""
