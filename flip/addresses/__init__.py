"""The "address" provider: manages VIPs directly in the kernel, without hooks."""
