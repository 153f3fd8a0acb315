"""The conditions under which this node may own a system's data points (R1, R3, R8, R11)."""
