"""The names of systemd units, and the conventions between the daemon and its units hook."""

from __future__ import annotations

LONGEST_NAME = 255  # bytes; systemd's limit
# An argument of `flip.hooks.units`: it makes `alive` first stop the units that follow it.
RESTART = "--restart"
KILL = "--kill"  # as the first argument, it makes `down` kill the services that still run
BETWEEN_RUNS = 3  # the exit status of a check whose unit has not failed, but is not active either
ORDERING_TARGET = "flip-units.target"  # starts after the units and before flip; see `flip allow`
_PLAIN = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789:_.")


def is_template(unit: str) -> bool:
    """Return whether a name has the form ``name@.service``."""
    return unit.rpartition(".")[0].endswith("@")


def escape(text: str) -> str:
    """Return a text as `systemd-escape` writes it in a unit name."""
    escaped = "".join(map(_escape_byte, text.encode(errors="surrogatepass")))
    return f"\\x2e{escaped[1:]}" if escaped.startswith(".") else escaped


def _escape_byte(byte: int) -> str:
    if byte in _PLAIN:
        return chr(byte)
    return "-" if byte == ord("/") else f"\\x{byte:02x}"


def instance(unit: str, datum: str) -> str:
    """Return the unit that a data point runs: an instance of a template, or the unit itself."""
    stem, _, kind = unit.rpartition(".")
    return f"{stem}{escape(datum)}.{kind}" if is_template(unit) else unit
