"""The built-in hooks `ip_up` and `ip_down`, and the modules that only they use.

Each hook is a separate process, started once per data point in a failover. Their imports may depend
only on the standard library, and not on its slow modules (dataclasses, subprocess, shutil).
"""
