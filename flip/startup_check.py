"""``python -m flip.startup_check FILE ID``: verifies that the installed version could start a node.

It builds the daemon without starting it, and prints its version. Running daemons of earlier
versions call it before they restart, so its arguments, output and exit status must not change.
"""

from __future__ import annotations

import sys

import flip
from flip.tap import makeService

if __name__ == "__main__":
    file, id = sys.argv[1:]
    makeService({"config": file, "id": id})
    print(flip.__version__, file=sys.__stdout__, flush=True)
