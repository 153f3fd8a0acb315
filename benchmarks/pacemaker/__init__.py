"""flip beside Pacemaker, on hosts with systemd: ``python -m benchmarks.pacemaker``."""
