"""From the bytes of a configuration file to a JSON value."""
