"""Converts common check commands to equivalents that need no privileges.

`killall -0 NAME` and its like test for a process by signalling it, which flip's user may not do.
They become `pgrep`. A shell's `</dev/tcp/HOST/PORT` becomes a `tcp` check.
"""

from __future__ import annotations

import getopt
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from flip.importer import shell
from flip.importer.script_effects import why_closed

PROCESS_NAME = 15  # bytes that the kernel keeps
SHELL = "/bin/sh"

# </dev/tcp/HOST/PORT, with a group for each.
_TCP = re.compile(r"<\s*/dev/tcp/([\w.-]+)/([0-9]{1,5})\s*")
_REGEX_SYNTAX = re.compile(r"[][\\.^$*+?(){}|]")
# Redirections at the end of a command that only discard its output, such as >/dev/null 2>&1.
_SILENCED = re.compile(r"(?>(?:\s++[12&]?>\s*+(?:/dev/null|&[12]))+)\s*+$")
# A command without variables, operators or escapes, which a shell only splits into words.
_PLAIN_WORDS = re.compile(r"""(?>(?:[\w\s./:=@+,-]|'[^']*+'|"[^"$`\\]*+")+)""")
# `kill -0 $(cat /run/NAME.pid)`, also with backquotes or `$(<...)`; the group is the file.
_PID_FILE = re.compile(
    r"""\s*(?:/usr)?(?:/bin/)?kill\s+-(?:s\s*)?0\s+"?(?:\$\(|`)\s*(?:cat\s|<)\s*"""
    r"""((?:/var)?/run/[\w./@-]+)\s*[)`]"?\s*"""
)
_KILLALL_OPTIONS = ["signal=", "user=", "quiet", "verbose", "exact", "regexp", "ignore-case"]
_SIGNAL_0 = re.compile(r"(?<!\S)(?:-0|--signal[= ]0)(?!\S)")


@dataclass(frozen=True, slots=True)
class Equivalent:
    """The `run` or `tcp` setting of a check.

    :ivar caveat: how it differs from the command that it replaces.
    """

    settings: Mapping[str, Any]
    caveat: str = ""


def probe(argv: Sequence[str]) -> Equivalent:
    """Return a check that tests what a command does. `pidof` and `systemctl` need no change."""
    words = [*argv]
    if (script := shell.inline_script(argv)) is not None:
        if tcp := _TCP.fullmatch(script):
            host, port = tcp.groups()
            return Equivalent(
                {"tcp": f"{host}:{port}"},
                "flip connects by itself. In keepalived, </dev/tcp works only where /bin/sh is"
                " bash, and elsewhere always fails.",
            )
        script = _SILENCED.sub("", script)
        if (file := _PID_FILE.fullmatch(script)) and not why_closed(file[1], os.R_OK):
            caveat = "flip runs pgrep -F, so its user must be able to read the PID file."
            return Equivalent({"run": ["pgrep", "-F", file[1]]}, caveat)
        if _PLAIN_WORDS.fullmatch(script) and "\n" not in script:
            words = shlex.split(script) or words
    convert = {"killall": _killall, "pkill": _pkill}.get(os.path.basename(words[0]))
    equivalent = convert(words[1:]) if convert else None
    return equivalent or Equivalent({"run": [*argv]})


def _killall(arguments: Sequence[str]) -> Equivalent | None:
    """Convert the arguments of `killall -0`; return None for any other use of killall."""
    try:
        words = ["-s0" if word == "-0" else word for word in arguments]
        pairs, names = getopt.gnu_getopt(words, "s:u:qverI", _KILLALL_OPTIONS)
    except getopt.GetoptError:
        return None
    # The first letter identifies each option, whether it is short or long.
    options = {option.lstrip("-")[0].lower(): value for option, value in pairs}
    # Leave the command as it is if a name is empty, an option, or not ASCII. Shell syntax among the
    # names makes killall fail; the report says so.
    unusual = any(not name.isascii() or re.match(r"$|-|[0-9]?[>&|;]", name) for name in names)
    if options.get("s") != "0" or not names or unusual:
        return None
    return _pgrep_all(names, options)


def _pgrep_all(names: Sequence[str], options: Mapping[str, str]) -> Equivalent:
    """Return a check that passes if each name has a process.

    :param options: those of killall, by their first letter in lower case.
    """
    flags = []
    if "i" in options:  # --ignore-case
        flags.append("-i")
    if "u" in options:  # --user
        flags += ["-U", options["u"]]
    caveat = ""
    if "r" in options:  # --regexp
        commands = [["pgrep", *flags, name] for name in names]
    else:
        commands = [["pgrep", *flags, *pgrep(os.path.basename(name))[1:]] for name in names]
        if any("/" in name or len(name) > PROCESS_NAME for name in names):
            caveat = (
                f"flip runs pgrep, which compares only the first {PROCESS_NAME} characters of the"
                " process name; killall also compares the path or the rest of the name."
            )
    if len(commands) == 1:
        return Equivalent({"run": commands[0]}, caveat)
    return Equivalent({"run": [SHELL, "-c", " && ".join(map(shlex.join, commands))]}, caveat)


def _pkill(arguments: Sequence[str]) -> Equivalent | None:
    """Convert the arguments of `pkill -0`; return None for any other use of pkill."""
    line, signals = _SIGNAL_0.subn("", shlex.join(arguments), count=1)
    if not signals:
        return None
    words = [word for word in shlex.split(line) if word not in ("-e", "--echo")]
    match words:
        case ["-f" | "--full" as flag, pattern] if pattern[:1].isalnum():
            # Two systems can run the same check at once, and must not find each other. The pattern
            # [n]ginx matches nginx, but not itself.
            words = [flag, f"[{pattern[0]}]{pattern[1:]}"]
    return Equivalent({"run": ["pgrep", *words]})


def pgrep(name: str) -> list[str]:
    """Return the command that finds a process by its name."""
    return ["pgrep", "-x", literal(name[:PROCESS_NAME])]


def literal(text: str) -> str:
    """Return the POSIX extended regular expression that matches a text."""
    return _REGEX_SYNTAX.sub(r"\\\g<0>", text)
