"""Converts common check commands to equivalents that need no privileges.

`killall -0 NAME` and its like test for a process by signalling it, which flip's user may not do.
They become `pgrep`. A shell's `</dev/tcp/HOST/PORT` becomes a `tcp` check::

    killall -0 nginx                      pgrep -x nginx
    pkill -0 -f nginx                     pgrep -f [n]ginx
    sh -c 'kill -0 $(cat /run/web.pid)'   pgrep -F /run/web.pid
    sh -c '</dev/tcp/localhost/80'        "tcp": "localhost:80"

In the patterns, `*+`, `++` and `(?>...)` never backtrack, which keeps matching fast.
"""

from __future__ import annotations

import getopt
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from flip.migration.importer import shell
from flip.migration.importer.script_effects import why_closed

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
# The start of an argument that is empty, an option, or shell syntax such as 2>/dev/null.
_NOT_A_NAME = re.compile(r"$|-|[0-9]?[>&|;]")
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
    words: Sequence[str] = argv
    script = shell.inline_script(argv)  # of `sh -c SCRIPT`
    if script is not None:
        command = _SILENCED.sub("", script)
        if equivalent := _tcp_check(script) or _pid_file_check(command):
            return equivalent
        if _PLAIN_WORDS.fullmatch(command) and "\n" not in command:
            words = shlex.split(command) or argv
    return _signal_check(words) or Equivalent({"run": [*argv]})


def _tcp_check(script: str) -> Equivalent | None:
    """Convert `</dev/tcp/HOST/PORT`; return None for any other script."""
    tcp = _TCP.fullmatch(script)
    if tcp is None:
        return None
    host, port = tcp.groups()
    return Equivalent(
        {"tcp": f"{host}:{port}"},
        "flip connects by itself. In keepalived, </dev/tcp works only where /bin/sh is"
        " bash, and elsewhere always fails.",
    )


def _pid_file_check(command: str) -> Equivalent | None:
    """Convert `kill -0 $(cat FILE)`; return None for other commands, or an unreadable file."""
    match = _PID_FILE.fullmatch(command)
    if match is None:
        return None
    path = match[1]
    if why_closed(path, os.R_OK):  # its mode keeps flip's user out
        return None
    caveat = "flip runs pgrep -F, so its user must be able to read the PID file."
    return Equivalent({"run": ["pgrep", "-F", path]}, caveat)


def _signal_check(words: Sequence[str]) -> Equivalent | None:
    """Convert `killall -0` or `pkill -0`; return None for any other command."""
    program = os.path.basename(words[0])
    if program == "killall":
        return _killall(words[1:])
    if program == "pkill":
        return _pkill(words[1:])
    return None


def _killall(arguments: Sequence[str]) -> Equivalent | None:
    """Convert the arguments of `killall -0`; return None for any other use of killall."""
    try:
        words = ["-s0" if word == "-0" else word for word in arguments]  # a form that getopt knows
        pairs, names = getopt.gnu_getopt(words, "s:u:qverI", _KILLALL_OPTIONS)
    except getopt.GetoptError:
        return None
    # The first letter identifies each option, whether it is short or long: -I and --ignore-case
    # are both "i".
    options = {option.lstrip("-")[0].lower(): value for option, value in pairs}
    unusual = any(not name.isascii() or _NOT_A_NAME.match(name) for name in names)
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
