"""The severities of the guard's notes: a syslog prefix of the text, or none for a warning.

It is not a field of `Note`, because a daemon of an earlier version may start this version's guard.
"""

CRITICAL = "<2>"
INFO = "<6>"


def without_severity(note: str) -> str:
    """Return the text of a note without its prefix."""
    return note.removeprefix(CRITICAL).removeprefix(INFO)
