"""The reconciler: acquires and releases resources to match the placement of the cluster."""
