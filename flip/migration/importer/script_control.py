"""Recognizes from its words whether a shell pipeline stops, starts or tests keepalived itself.

Many check scripts cause a failover by stopping keepalived, which has no effect under flip.
`script_review` first asks whether a pipeline `concerns` keepalived, and then for its `verb`. Both
are heuristics. They ignore messages: arguments that are only logged or sent, such as "stopping
keepalived".

In the patterns, lookarounds before and after a name make it match only as a whole word.
"""

from __future__ import annotations

import os
import re
from collections.abc import Container, Iterator, Sequence

from flip.migration.importer import shell
from flip.migration.importer.shell import SimpleCommand

_VARIABLE = re.compile(r"\$\{?(\w+)")  # $NAME or ${NAME
# keepalived's program, unit or PID file, or the parent process of a script. Examples:
# keepalived.service, rckeepalived, ${UNIT:-keepalived}, the [k]eepalived of `ps | grep`, vrrp.pid
# and $PPID. The directory in /etc/keepalived/check.sh does not match.
_NAME = re.compile(
    r"""
    (?: (?<![\w.-]) | (?<=:-) )     # the start of a word, or of the default in ${UNIT:-...}
    (?: (?:rc)? \[?k\]? eepalived?  # also without the d, as in `grep keepalive`
        (?:\.service|\.pid)?
      | vrrp\.pid
    )
    (?![\w/.-])                     # the end of a word, and not a directory
    | \$\{?PPID
    """,
    re.VERBOSE,
)
_RELATED = re.compile(r"[\w-]*keepalived[\w@-]*")  # such as a container that is named after it
# The beginning of the name as a search pattern, such as keepal, ^keep or *keepaliv*.
_NAME_PREFIX = re.compile(r"[*^.]*\[?k\]?eep(?:al?i?v?)?(?:\.?[*+])?")
# Programs that take such a pattern.
_SEARCHERS = re.compile(r"[efp]?grep|pkill|killall|systemctl")
# Programs whose arguments with spaces are commands or patterns, not messages.
_TAKES_COMMAND = re.compile(r"[efp]?grep|awk|pkill|eval|trap|flock|runuser|ssh|su|sudo")
# Programs that stop keepalived, unless they are given a `_NONFATAL_SIGNAL`.
_SIGNALLERS = ("kill", "pkill", "killall", "killproc")
# Programs that test keepalived if none of the `_VERBS` applies.
_TESTERS = ("pgrep", "pidof", "ps", "systemctl", "service")
# Programs that can stop or start a service. Text that names one is code, even where it has spaces
# like a message, or is in a script in a different language.
_CONTROLLER = re.compile(
    r"(?<![\w-])(?:p?kill(?:all|proc)?|systemctl|(?:rc-)?service|init\.d|invoke-rc\.d|docker|podman"
    r"|supervisorctl|monit)(?![\w-])"
)
# A signal that does not end keepalived, written as in -HUP, -s HUP or --signal=SIGHUP.
_NONFATAL_SIGNAL = re.compile(
    r"""
    (?<!\S) (?: - | -[sn][ ]* | --signal[= ] ) (?:SIG)?
    (?: (?P<tests>
            0                   # only tests the process
          | 1[02] | USR[12]     # make it print its state
          | \$\(.*signum\S*     # as in $(keepalived --signum=DATA)
        )
      | 1 | HUP                 # reloads it
    )
    (?![\w-])
    """,
    re.VERBOSE,
)
_KILLS = re.compile(rf"(?<![\w-])(?:{'|'.join(_SIGNALLERS)})(?![\w-])")
# The subcommands of service managers, such as try-restart, --start and force-stop; --now is that of
# `systemctl disable --now`. The first verb that matches counts.
_VERBS = {
    "restarts": re.compile(r"(?<![\w-])(?:try-|force-|cond)?re(?:start|load)(?!\w)"),
    "starts": re.compile(
        r"(?<![\w-])(?:--)?start(?![\w-])"
        r"|^(?=.* enable(?!\S))(?=.* --now(?!\S))"  # `enable` and `--now`, in either order
    ),
    "stops": re.compile(r"(?<![\w-])(?:(?:--|force-|cond)?stop|--now)(?![\w-])"),
}
# A command that runs keepalived directly, such as `sudo /usr/sbin/keepalived -D`.
_DAEMON = re.compile(r"(?:(?:sudo|nohup|exec) )*(?:\S*/s?bin/)?keepalived(?: -.*)?")
# The options with which that command exits at once.
_ONLY_PRINTS = re.compile(r" (?:-[tvh]|--(?:config-test|version|help|signum))")
_SINKS = ("logger", "mail", "mailx", "curl", "tee")  # their arguments reach no other command
_PRINTERS = ("echo", "printf")  # their arguments are messages, unless piped to `_PIPE_RUNNERS`
_PIPE_RUNNERS = (*shell.SHELLS, "at", "batch", "xargs")  # they run what is piped to them


def is_named(text: str) -> bool:
    """Return whether a text names keepalived, its unit or its process."""
    return _NAME.search(text) is not None


def concerns(commands: Sequence[SimpleCommand], variables: Container[str]) -> bool:
    """Return whether commands name keepalived, or search for the beginning of its name.

    :param variables: the shell variables that stand for keepalived, such as PID after
        `PID=$(pidof keepalived)`. A command that uses one concerns keepalived too.
    """
    for command in commands:
        words = _without_messages(command)
        # `grep -v keepalived` selects everything but keepalived.
        excludes_matches = command.name.endswith("grep") and "-v" in words
        if command.name in _SINKS or excludes_matches:
            continue
        text = " ".join(words)
        if is_named(text) or any(name in variables for name in _VARIABLE.findall(text)):
            return True
        # The program is the first word, or the second after one such as sudo.
        searches = any(_SEARCHERS.fullmatch(os.path.basename(word)) for word in words[:2])
        if searches and any(map(_NAME_PREFIX.fullmatch, words)):
            return True
    return False


def verb(commands: Sequence[SimpleCommand], *, is_shell: bool = True) -> str | None:
    """Return "stops", "starts", "restarts" or "tests" for commands that concern keepalived.

    Return None if they do none of these.

    :param is_shell: False for a script in a different language, in which only the lines that name a
        program such as systemctl count.
    """
    lines = [*_command_lines(commands, is_shell)]
    if kill := next(filter(_KILLS.search, lines), None):
        signal = _NONFATAL_SIGNAL.search(kill)
        if signal is None:
            return "stops"
        return "tests" if signal["tests"] else "restarts"
    if any(_DAEMON.fullmatch(line) and not _ONLY_PRINTS.search(line) for line in lines):
        return "starts"
    for name, pattern in _VERBS.items():
        if any(map(pattern.search, lines)):
            return name
    return "tests" if any(command.name in _TESTERS for command in commands) else None


def _command_lines(commands: Sequence[SimpleCommand], is_shell: bool) -> Iterator[str]:
    """Yield the commands as text, without the messages among their arguments."""
    runs_input = any(command.name in _PIPE_RUNNERS for command in commands)
    for command in commands:
        only_reports = command.name in _SINKS or (command.name in _PRINTERS and not runs_input)
        # The script of `sh -c` is skipped here because `script_effects` reads it as a source of its
        # own.
        if only_reports or command.name in shell.DECLARATIONS or shell.inline_script(command.words):
            continue
        line = " ".join(_without_messages(command))
        if is_shell or _CONTROLLER.search(line):
            yield line


def _without_messages(command: SimpleCommand) -> list[str]:
    """Return the words of a command, without those that are sentences for a person.

    A word with a space is taken for one, unless it is a substitution or names a `_CONTROLLER`.
    """
    if _TAKES_COMMAND.fullmatch(command.name):
        return [*command.words]
    return [
        word
        for word in command.words
        if " " not in word or word.startswith("$(") or _CONTROLLER.search(word)
    ]


def may_concern(commands: Sequence[SimpleCommand]) -> bool:
    """Return whether commands name keepalived, or something that is named after it."""
    words = (word for command in commands if command.name not in _SINKS for word in command.words)
    return concerns(commands, ()) or any(map(_RELATED.fullmatch, words))


def is_quotable(commands: Sequence[SimpleCommand]) -> bool:
    """Return whether commands are safe to show: none of their programs takes a password."""
    without_passwords = (
        *_SIGNALLERS,
        *_TESTERS,
        "keepalived",
        "cat",
        "grep",
        "awk",
        "cut",
        "xargs",
    )
    for command in commands:
        words = command.words[1:] if command.name == "sudo" else command.words
        if words and os.path.basename(words[0]) not in without_passwords:
            return False
    return True
