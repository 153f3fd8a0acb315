"""The directory that a restart puts first in ``PYTHONPATH``. It must have no other module."""
