"""Reads and edits the `disabled` flags in the JSON value of a valid configuration file.

Commands set the flag, so files usually lack it. A file without the flag therefore does not ask for
the default: it leaves a disabled system disabled.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.config.build import layout
from flip.config.changes.canonical import Values
from flip.config.resources import system_origins

DISABLED = "disabled"


def flags_of(file: Values) -> dict[str, bool | None]:
    """Return the flag of each system; None where the file omits it."""
    systems = file.get("cluster", {}).get("system", {})
    return {name: system.get(DISABLED) for name, system in systems.items()}


def with_flags(file: Values, flags: Mapping[str, bool | None]) -> Values:
    """Return a file with these flags, where None removes one; the same object if it has them."""
    if flags.items() <= flags_of(file).items():
        return file
    systems = dict(file["cluster"]["system"])
    for name, flag in flags.items():
        systems[name] = {**systems[name], DISABLED: flag}
        if flag is None:
            del systems[name][DISABLED]
    return {**file, "cluster": {**file["cluster"], "system": systems}}


def kept_disabled(file: Values, committed: Values) -> list[str]:
    """Return the systems that stay disabled because a file omits their flag.

    They include a new system whose resources come only from disabled ones, as after a renaming.
    """
    before = flags_of(committed)
    if not any(before.values()):
        return []
    omitted = [name for name, flag in flags_of(file).items() if flag is None]
    kept = [name for name in omitted if before.get(name)]
    if new := [name for name in omitted if name not in before]:
        origins = system_origins(layout(committed).systems, layout(file).systems)
        kept += (name for name in new if origins[name] and all(map(before.get, origins[name])))
    return kept


def with_kept_flags(file: Values, committed: Values) -> Values:
    """Return a file with the flags of `kept_disabled`; the same object if there are none."""
    return with_flags(file, dict.fromkeys(kept_disabled(file, committed), True))


def describe_kept(name: str) -> str:
    """Say that a change leaves a system disabled."""
    return f"{name} stays disabled; 'flip enable {name}' starts it"
