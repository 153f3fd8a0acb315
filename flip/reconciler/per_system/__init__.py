"""The work on one system: its placement, the decision for each data point, and its hooks."""
