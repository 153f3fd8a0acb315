"""The key that identifies a data point among those of all systems."""

Point = tuple[str, str]  # the name of a system, and the ID of one of its data points
