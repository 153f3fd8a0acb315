"""Compatibility entry point: ``python -IS .../flip/holdings/guard NODE LOCK [PRIORITY]``."""

import os
import sys

ROOT = os.path.abspath(__file__)
for _ in range(4):
    ROOT = os.path.dirname(ROOT)
sys.path.insert(0, ROOT)  # -IS omits site-packages, so import flip from this location

if __name__ == "__main__":
    from flip.guard.__main__ import main

    main()
