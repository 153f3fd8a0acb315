"""Compatibility entry point: ``python -IS .../flip/holdings/guard NODE LOCK [PRIORITY]``.

A daemon of flip 0.1 that keeps running through an upgrade starts its lease watchdog by this path.
"""

import os
import sys

# The directory that contains the package `flip`.
ROOT = os.path.abspath(__file__)
for _ in range(4):
    ROOT = os.path.dirname(ROOT)
sys.path.insert(0, ROOT)  # -IS omits site-packages, so import flip from this location

if __name__ == "__main__":
    from flip.guard.__main__ import main

    main()
