"""Guarded mounts: only flip mounts the disk of an exclusive system, and no process holds it back.

systemd enforces the guard, and the units hook operates it; see `flip.hooks.guarded_mounts`.
"""
