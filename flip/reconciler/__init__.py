"""The reconciler: acquires and releases resources to match the placement of the cluster.

Start with `reconciler.py`. The modules beside it concern all systems at once, and everything else
is in a folder for its job. docs/internals/design.md has the order of the folders.
"""
