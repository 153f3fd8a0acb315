"""Tells an operator that this host's node does not run what was installed."""

from __future__ import annotations

from pathlib import Path

import flip

# The package's script `configure` writes the command that repeats it here, until it succeeds.
FAILURE = Path("/usr/lib/flip-ha/upgrade-failed")
CONFIGURE = "/usr/lib/flip-ha/maintainer/configure"


def failed_upgrade() -> str | None:
    """Return a message if the last installation of the package has failed, which rpm conceals."""
    try:
        retry = FAILURE.read_text(errors="replace").strip() or CONFIGURE  # empty on a full disk
    except OSError:
        return None
    return (
        "the last upgrade of the package has failed on this host. Do not upgrade other hosts."
        f" Correct the cause and run '{retry}', which shows it, or install the previous package"
    )


def installation_notes(running: str) -> list[str]:
    """Return the notes of ``flip status`` for a node that runs this version."""
    if failure := failed_upgrade():
        return [failure]
    if running != flip.__version__:
        return [f"flip {flip.__version__} is installed; run 'flip restart' to switch to it"]
    return []
