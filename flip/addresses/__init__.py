"""The "address" provider: manages VIPs directly in the kernel, without hooks.

Start with `service.py` and `host.py`, the provider's two halves. The modules outside the folders
connect it to a node. docs/internals/design.md has the order of the folders.
"""
