"""The helper units of a guarded mount, as the units hook knows them.

systemd starts a guarded mount only while its *gate unit* is active. Its *evictor* ends the
processes that keep it busy, and frees its disk. Both are instances of templates that `flip allow`
installs.

The gate writes a file that records the mounts that the host already has. The evictor leaves those
alone, and deletes the file once the disk is free. Until then, the release is incomplete.

Do not move this file. The guard applies only while it exists, because a flip without it opens no
gate.
"""

from __future__ import annotations

GATE = "flip-mount@"
EVICTOR = "flip-unmount@"
RECORDS = "/run/flip-unmount"


def gate_of(mount: str) -> str:
    """Return the unit without which systemd refuses to start a guarded mount."""
    return f"{GATE}{mount.removesuffix('.mount')}.service"


def evictor_of(mount: str) -> str:
    """Return the unit that ends the users of a guarded mount."""
    return f"{EVICTOR}{mount.removesuffix('.mount')}.service"


def record_of(mount: str) -> str:
    """Return the path of a guarded mount's record, which has the format of `mountinfo`."""
    return f"{RECORDS}/{mount.removesuffix('.mount')}"


def is_helper(unit: str) -> bool:
    """Return whether a unit is a gate or an evictor."""
    return unit.startswith((GATE, EVICTOR))
