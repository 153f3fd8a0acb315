"""Errors and warnings that concern the file as a whole."""
