"""The helper units of a guarded mount, as the units hook knows them.

systemd starts a guarded mount only while its *gate* is active. Its *evictor* ends the processes
that keep it busy, or keep a copy of it. Both are instances of templates that `flip allow` installs.

Do not move this file. The guard applies only while it exists, because a flip without it opens no
gate.
"""

from __future__ import annotations

GATE = "flip-mount@"
EVICTOR = "flip-unmount@"


def gate_of(mount: str) -> str:
    """Return the unit without which systemd refuses to start a guarded mount."""
    return f"{GATE}{mount.removesuffix('.mount')}.service"


def evictor_of(mount: str) -> str:
    """Return the unit that ends the users of a guarded mount."""
    return f"{EVICTOR}{mount.removesuffix('.mount')}.service"


def is_helper(unit: str) -> bool:
    """Return whether a unit is a gate or an evictor."""
    return unit.startswith((GATE, EVICTOR))
