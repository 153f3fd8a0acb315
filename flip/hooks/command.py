"""The command line of `ip_up` and `ip_down`: ``ip_up ADDRESS CONFIG``.

ADDRESS is the data point, and CONFIG is the system's `config` as JSON, which names the interface.
"""

from __future__ import annotations

import sys
from importlib import import_module

from flip.hooks.failure import HookError
from flip.hooks.request import read_request

_ARGUMENT_COUNT = 2  # the address and the config


def main(event: str, arguments: list[str], platform: str = sys.platform) -> int:
    """Run a hook and return its exit status; print each error or warning as one line on stderr.

    :param event: "up" or "down".
    :param platform: "linux" uses netlink, and any other platform uses `ifconfig`.
    """
    try:
        if event == "down" and (refusal := _never_up(arguments)):
            print(f"ip_down: {refusal}; never added, so nothing to remove", file=sys.stderr)
            return 0
        address, interface = read_request(arguments)
        backend = import_module("flip.hooks.linux" if platform == "linux" else "flip.hooks.bsd")
        actions = {"up": backend.up, "down": backend.down}
        warnings = actions[event](address, interface)
    except HookError as failure:
        print(f"ip_{event}: {failure}", file=sys.stderr)
        return failure.status
    for warning in warnings:
        print(f"ip_{event}: {warning}", file=sys.stderr)
    return 0


def _never_up(arguments: list[str]) -> str | None:
    """Return why `ip_up` rejects these arguments and so cannot have added anything, or None."""
    if len(arguments) != _ARGUMENT_COUNT:
        return None  # this call is malformed, but a correct one may have added the address
    try:
        read_request(arguments)
    except HookError as failure:
        return str(failure)
    return None
