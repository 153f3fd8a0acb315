"""Replaces a function in all of flip's modules that import it by name."""

import sys
from contextlib import contextmanager


@contextmanager
def replaced(function, substitute):
    """Use a substitute for a function.

    Commands import their modules on demand. One that is first imported during an ordinary patch
    would keep the substitute for all later tests.
    """
    _rebind(function.__name__, function, substitute)
    try:
        yield
    finally:
        _rebind(function.__name__, substitute, function)


def _rebind(name, old, new):
    for module in [one for key, one in sys.modules.items() if key.startswith("flip.")]:
        if vars(module).get(name) is old:
            setattr(module, name, new)
