"""Tests of guarded mounts."""
