"""The built-in hooks `ip_up`, `ip_down` and `_units`, and their modules.

Each hook is a separate process, started once per data point in a failover. Their imports may depend
only on the standard library, and not on its slow modules (dataclasses, subprocess, shutil).
"""
