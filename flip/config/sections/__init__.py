"""One module for each group of settings, with its declarations, validation and parsing."""
