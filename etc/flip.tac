"""Application file for ``twistd -y etc/flip.tac``; FLIP_CONFIG and FLIP_ID select the node.

FLIP_CONFIG defaults to the flip.json in this directory.
"""

import os
from pathlib import Path

from twisted.application.service import Application

from flip.tap import makeService

_sample = Path(__file__).resolve().parent / "flip.json"

application = Application("flip")
makeService({"config": os.environ.get("FLIP_CONFIG", str(_sample)), "id": None}).setServiceParent(
    application
)
