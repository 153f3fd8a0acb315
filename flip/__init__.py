"""High-availability failover for virtual IPs and other resources."""

import sys

from flip.moved import Moved

sys.meta_path.insert(0, Moved())  # first, so that a moved package is not also found on disk


def __getattr__(name: str) -> str:
    """Provide ``__version__`` lazily, because a development checkout runs git for it."""
    if name == "__version__":
        from flip.version import version

        return version()
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
