"""Updates the files of an earlier version's `flip allow`. The package runs this module as root.

Repeating `flip allow` would not do: it grants whatever the committed configuration lists.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from flip.base.unit_names import ORDERING_TARGET
from flip.errors import SystemdUnavailable
from flip.units import permissions
from flip.units.mount_guard import guard_files, records
from flip.units.systemd import Systemd

BOOTED = Path("run/systemd/system")  # exists if systemd runs on that root directory
RELOAD_TIMEOUT = 300.0  # seconds; a reload can take minutes on a busy host


def upgrade(root: Path) -> str | None:
    """Update the files below a root directory, and return the problem, if any."""
    try:
        if not permissions.rewrite(root):
            return None
        if (root / BOOTED).is_dir():
            records.write_for_active(guard_files.guarded(root))
            systemd = Systemd(RELOAD_TIMEOUT)
            systemd.reload()
            systemd.control("start", ORDERING_TARGET)  # also completes a start that is waiting
    except SystemdUnavailable as error:
        return (
            f"systemd has not loaded the updated files of 'flip allow' ({error.details}). Run as"
            f" root: systemctl daemon-reload; systemctl start {ORDERING_TARGET}"
        )
    except (OSError, ValueError) as error:
        return (
            f"The files of 'flip allow' were NOT updated ({error}), so flip's user may be able to"
            f" run commands as root. Delete {root / permissions.POLKIT_RULE}, and run as root:"
            " flip allow"
        )
    print("Updated the files of 'flip allow'. The same units are allowed.")
    return None


if __name__ == "__main__":
    os.umask(0o022)
    sys.exit(upgrade(Path("/")))
