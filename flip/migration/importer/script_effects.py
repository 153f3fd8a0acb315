"""Works out what a script does besides exiting, from its text on this host.

`effects` reads a command and the scripts that it calls, without running them. It finds what will
fail as flip's user in flip's sandbox, and which statements may change something. The import and the
cutover use that to decide whether flip can run a script in keepalived's place. The analysis is a
heuristic, and blocks while it reads files.

A *reader* is a command that any user can run and that changes nothing, except with arguments such
as those of `curl -X POST`. A wrapper, such as `sudo` or `timeout`, only runs the command that
follows it. `at` is the position of a statement in its script.
"""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from flip.migration.importer import script_control, shell
from flip.migration.importer.shell import Compound, SimpleCommand, Statement
from flip.migration.importer.source import ImportRefused, Location, read_text

ACCOUNT = "flip"  # of the service
MAX_SOURCES = 16  # a script and those that it calls

# Commands that work for every user, and change nothing but their output.
_READERS = re.compile(
    r"\[\[?|:|awk|basename|break|cat|cd|continue|curl|cut|date|dig|dirname|echo|exit|export|expr"
    r"|false|for|[efp]?grep|head|hostname|let|local|logger|ls|nc|netstat|pidof|ping|printf|ps|read"
    r"|return|seq|set|shift|sleep|sort|ss|tail|test|tr|true|uniq|wc"
)
# Commands that are expected to fail as flip's user or in its sandbox.
_PRIVILEGED = re.compile(
    r"chmod|chown|conntrackd|cp|crictl|docker|exportfs|halt|ifconfig|ifdown|ifup|ip6?tables|ipvsadm"
    r"|p?kill|killall|ln|mkdir|modprobe|u?mount|mv|nft|podman|poweroff|reboot|rm|runuser|shutdown"
    r"|su|sudo|supervisorctl|sysctl|tee|touch"
)
# The subcommands of systemctl, service and init scripts that only read.
_QUERIES = frozenset(("is-active", "is-failed", "is-enabled", "status", "show"))
_WRAPPERS = re.compile(
    rf"{'|'.join(shell.SHELLS)}|\.|source|exec|env|nohup|sudo|timeout|xargs|perl|python[0-9.]*"
)
# What may stand between a wrapper and its command: -n, the 5s of timeout, or the A=1 of env.
_WRAPPER_OPTION = re.compile(r"-.*|[0-9.]+[smh]?|\w+=.*")
_WRITABLE = ("/var/lib/flip/", "/run/flip/")  # in the sandbox
_PRIVATE = ("/tmp/", "/var/tmp/")  # the sandbox has its own
# A path in a home directory, such as /root/.my.cnf or ~/bin/check.
_HOME = re.compile(r"(?<![\w/])(?:/root|/home|~|\$HOME|\$\{HOME\})/[\w./-]*")
# An absolute path at the start of a word, or as in --file=/a, </a or @/a.
_PATH = re.compile(r"(?<![^\s=<@])/[\w./@+-]+")
_LOCAL_PROGRAMS = ("/usr/local/sbin", "/usr/local/bin")
_PROCESS_OPTION = re.compile(r"-[A-Za-z]*p[A-Za-z]*|--pro(?:cess|gram)\w*")  # of ss and netstat
# `ip addr` or `ip -4 route show dev eth0`, but not `ip addr add`.
_IP_QUERY = re.compile(r"ip(?: -\S+)* \w+(?: (?:s|sh|show|l|ls|list|get)(?: .*)?)?")
# Arguments with which a reader can change something after all.
_ACTS = re.compile(
    r'awk .*(?:system *\(|\| *"|> *")'
    r"|curl.* (?:-[A-Za-z]*[XdFT]|--(?:request|data|form|json|upload))"
)
# `killall -0 nginx`, which only tests whether the process exists.
_SIGNAL_0 = re.compile(r"p?kill(?:all)?(?: -q)? -(?:s ?)?0 ")
# The path of a log, such as /var/log/check or check.log.
_LOG = re.compile(r"(?:^|[/._-])logs?(?:$|[/._-])")
_PROGRAM = re.compile(r"[\w./+-]+")  # other words may be data, such as a token in a request


@dataclass(frozen=True, slots=True, eq=False)
class Source:
    """A script or command line, with its parsed statements.

    `commands` and the callers are filled in while the scripts are read.

    :ivar path: None for a command line.
    :ivar around: the innermost compound command around each statement.
    :ivar commands: those of each statement, with the variables that have a constant value expanded.
    :ivar callers: the statements that run it as a process of its own, by script and position.
    :ivar substituting_callers: those of the `callers` that do so in a command substitution.
    """

    path: str | None
    text: str
    statements: Sequence[Statement]
    around: Sequence[Compound | None]
    functions: Mapping[str, Compound]
    commands: list[list[SimpleCommand]] = field(default_factory=list)
    callers: list[tuple[Source, int]] = field(default_factory=list)
    substituting_callers: set[tuple[Source, int]] = field(default_factory=set)

    @property
    def is_shell(self) -> bool:
        """Whether it names no interpreter other than a shell."""
        return not self.text.startswith("#!") or bool(re.match(r"#!.*sh\b", self.text))

    def substituted(self, at: int) -> Sequence[SimpleCommand]:
        """Return the commands in the substitutions of a statement; none if it has a pipe."""
        return () if self.statements[at].is_piped else self.commands[at][1:]

    def location(self, statement: Statement) -> Location | None:
        """Return the file and line of a statement."""
        return Location(self.path, statement.line) if self.path else None

    def place(self, statement: Statement) -> str:
        """Return where a statement is, for a message."""
        return f"{self.path}:{statement.line}" if self.path else "the command"


@dataclass(slots=True)
class Effects:
    """The findings about a command and the scripts that it calls.

    :ivar unread: the programs that this host lacks, or this user cannot read.
    :ivar unknown: the other programs whose effects are unknown.
    :ivar privileged: what will fail in flip's sandbox, each as a clause with its place.
    :ivar closed: why flip's user cannot run a program, each as a clause.
    :ivar active: the statements that are not known to leave everything as it is, by script and
        position. Calls of `sources` and of `unread` programs are not among them.
    """

    sources: list[Source] = field(default_factory=list)
    unread: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    privileged: list[str] = field(default_factory=list)
    closed: list[str] = field(default_factory=list)
    active: list[tuple[Source, int]] = field(default_factory=list)

    @property
    def files(self) -> list[str]:
        """The paths of the scripts that were read."""
        return [source.path for source in self.sources if source.path]

    @property
    def only_probes(self) -> bool:
        """Whether it is known to change nothing, on any host.

        A command that runs a script file never is, because the file can differ on other hosts.
        """
        return not (self.files or self.unread or self.active)


def effects(argv: Sequence[str]) -> Effects:
    """Read a command, and the scripts on this host that it calls."""
    reader = _Reader()
    reader.read(None, shlex.join(argv), {})
    return reader.found


class _Reader:
    """Collects the effects of scripts, in the order of their text."""

    def __init__(self) -> None:
        self.found = Effects()
        self._functions: set[str] = set()

    def read(self, path: str | None, text: str, variables: dict[str, str]) -> Source | None:
        """Read a script unless it has been read; return None if there are too many."""
        sources = self.found.sources
        for source in sources:
            if source.path == path and source.text == text:
                return source
        if len(sources) == MAX_SOURCES:
            self.found.unknown.append(path or "sh")
            return None
        code = shell.statements(text)
        around, functions = shell.compounds(code)
        source = Source(path, text, code, around, functions)
        sources.append(source)
        if not source.is_shell:
            self.found.unknown.append(path or "sh")
        self._functions.update(source.functions)
        for at, statement in enumerate(source.statements):
            commands = [_expanded(command, variables) for command in statement.commands()]
            source.commands.append(commands)
            _assign(statement, commands[0], variables)
            for command in commands:
                self._examine(source, at, command, variables)
        return source

    def _examine(
        self, source: Source, at: int, command: SimpleCommand, variables: dict[str, str]
    ) -> None:
        """Record the effects of one command of a statement."""
        place = source.place(source.statements[at])
        self.found.privileged += (f"{place} {problem}" for problem in _file_problems(command))
        wrappers, words = _unwrapped(command.words)
        if "sudo" in wrappers:
            self._add_privileged(words, f"{place} runs sudo {_shown(words)}".rstrip())
        # A passive command adds nothing to `active`, unless it writes to a file that is no log.
        if words and words[0] in self._functions:
            is_passive = True  # the statements of its body count instead
        elif not words or _is_reader(words):
            is_passive = _only_looks(wrappers, words)
        elif _is_privileged(words):  # after the readers, because `systemctl status` is both
            self._add_privileged(words, f"{place} runs {_shown(words)}")
            is_passive = _only_looks(wrappers, words)
        else:  # a script that was read counts through its own statements
            is_passive = self._call(source, at, command, variables)
        writes_only_logs = all(map(_LOG.search, command.outputs))
        if not (is_passive and writes_only_logs):
            self.found.active.append((source, at))

    def _add_privileged(self, words: Sequence[str], clause: str) -> None:
        """Record a privileged command, unless it names keepalived: `script_review` reports that."""
        if not script_control.is_named(" ".join(words)):
            self.found.privileged.append(clause)

    def _call(
        self, source: Source, at: int, command: SimpleCommand, variables: dict[str, str]
    ) -> bool:
        """Read the script that a command runs; return whether it is in `sources` or `unread`."""
        wrappers, words = _unwrapped(command.words)
        is_sourced = bool({".", "source"}.intersection(wrappers))
        inherited = variables if is_sourced else {**variables}
        if (script := shell.inline_script(words)) is not None:
            called = self.read(None, script, inherited)
        else:
            called = self._follow(source, words[0], inherited, is_run=not wrappers)
        if called and not is_sourced:
            called.callers.append((source, at))
            if command in source.substituted(at):
                called.substituting_callers.add((source, at))
        return called is not None or words[0] in self.found.unread

    def _follow(
        self, caller: Source, program: str, variables: dict[str, str], *, is_run: bool
    ) -> Source | None:
        """Read a program if it is a script.

        :param is_run: whether it needs the permission to execute, and not only to read.
        """
        path = _locate(caller, program)
        found = self.found
        access = os.R_OK | os.X_OK if is_run else os.R_OK
        if path and (reason := why_closed(path, access)):
            found.closed.append(f"it cannot run {path}, because {reason}")
        if path and os.path.isfile(path) and os.access(path, os.R_OK):
            try:
                return self.read(path, read_text(path), variables)
            except ImportRefused:  # a binary
                found.unknown.append(program)
        elif caller.path is None:  # a command line names it: the configured one, or an `sh -c`
            found.unread.append(program)
        else:
            found.unknown.append(program if _PROGRAM.fullmatch(program) else caller.path)
        return None


def _shown(words: Sequence[str]) -> str:
    """Return the start of a command for a message; only its program if a password may follow."""
    if script_control.is_quotable([SimpleCommand(tuple(words))]):
        return " ".join(words[:3])
    if words and os.path.basename(words[0]) in ("ss", "netstat", "docker", "podman"):
        return " ".join(words[:2])  # with its options or subcommand
    return " ".join(words[:1])


def _expanded(command: SimpleCommand, variables: Mapping[str, str]) -> SimpleCommand:
    """Return a command with the known variables replaced, and without an account to run as."""
    words = [shell.expanded(word, variables) for word in command.words]
    if words and words[0] != command.words[0]:  # a variable can hold a whole command
        words[:1] = words[0].split()
    words = _without_account(words)
    outputs = (shell.expanded(word, variables) for word in command.outputs)
    return SimpleCommand(tuple(words), tuple(outputs))


def _without_account(words: list[str]) -> list[str]:
    """Remove the account from a command that changes the user, where it looks like a program."""
    if not words or os.path.basename(words[0]) not in ("sudo", "su", "runuser"):
        return words
    if os.path.basename(words[0]) != "sudo" and "-c" in words and "-u" not in words:
        at = words.index("-c")  # `su USER -c SCRIPT` becomes `su -c SCRIPT`
        return [words[0], *words[at : at + 2]]
    at = 1  # skip the options, of which these four take a value
    while at < len(words) and words[at].startswith("-"):
        at += 2 if words[at] in ("-u", "-g", "--user", "--group") else 1
    return [words[0], *words[at:]]


def _assign(statement: Statement, first: SimpleCommand, variables: dict[str, str]) -> None:
    """Record a statement that assigns a constant, and forget a variable that gets anything else."""
    assignment = shell.ASSIGNMENT.fullmatch(statement.text)
    if assignment is None or first.name not in shell.DECLARATIONS:
        return
    name, value = assignment.groups()
    if "$(" in value or "`" in value:
        variables.pop(name, None)
    else:
        variables[name] = shell.expanded(shell.unquoted(value), variables)


def _unwrapped(words: Sequence[str]) -> tuple[list[str], Sequence[str]]:
    """Split a command into the names of the programs that only run another, and the rest."""
    wrappers: list[str] = []
    for at, word in enumerate(words):
        if shell.inline_script(words[at : at + 3]) is not None:  # `sh -c SCRIPT` remains whole
            return wrappers, words[at:]
        if _WRAPPERS.fullmatch(name := os.path.basename(word)):
            wrappers.append(name)
        elif not (wrappers and _WRAPPER_OPTION.fullmatch(word)):
            return wrappers, words[at:]
    return wrappers, ()


def _is_service(words: Sequence[str]) -> bool:
    """Return whether a command is systemctl, service or an init script."""
    return os.path.basename(words[0]) in ("systemctl", "service") or "/init.d/" in words[0]


def _is_reader(words: Sequence[str]) -> bool:
    name = os.path.basename(words[0])
    if _is_service(words):
        return bool(_QUERIES.intersection(words))
    if name == "ip":
        return bool(_IP_QUERY.fullmatch(" ".join((name, *words[1:]))))
    return bool(_READERS.fullmatch(name)) and not _is_privileged(words)


def _only_looks(wrappers: Sequence[str], words: Sequence[str]) -> bool:
    """Return whether a command is known to change nothing, whatever privileges it needs."""
    if not words:
        return {*wrappers} <= {"exec"}  # an interpreter would run its input
    name = os.path.basename(words[0])
    line = " ".join((name, *words[1:]))
    is_query = _is_reader(words) or name in ("ss", "netstat") or _SIGNAL_0.match(line)
    return bool(is_query) and not _ACTS.match(line)


def _is_privileged(words: Sequence[str]) -> bool:
    name = os.path.basename(words[0])
    if name in ("ss", "netstat"):  # they name only the processes of their own user
        return any(map(_PROCESS_OPTION.fullmatch, words[1:]))
    return _is_service(words) or bool(_PRIVILEGED.fullmatch(name))


def _file_problems(command: SimpleCommand) -> Iterator[str]:
    """Yield a clause for each file in a command that flip's user cannot use as root did."""
    _, words = _unwrapped(command.words)
    name = os.path.basename(words[0]) if words else ""
    if name in ("echo", "printf", "logger") or shell.inline_script(words) is not None:
        words = ()  # the arguments are text, or a script that is read separately
    if home := _HOME.search(" ".join(words)):
        yield f"uses {home[0]}"
    named = [path for word in words[1:] for path in _PATH.findall(word)]
    for path in (*named, *command.outputs):
        if path.startswith(_PRIVATE):
            yield f"uses {path}, but flip has temporary directories of its own"
        elif path in command.outputs:
            if not path.startswith(_WRITABLE):
                yield f"writes to {path}"
        elif reason := why_closed(path, _access(name, path)):
            yield f"cannot open {path}, because {reason}"


def _access(program: str, path: str) -> int:
    """Return the permission that a program needs on a file among its arguments."""
    if program in ("[", "[[", "test"):
        return os.F_OK
    with suppress(OSError):
        return os.W_OK if Path(path).is_socket() else os.R_OK
    return os.R_OK


def _locate(caller: Source, program: str) -> str | None:
    """Return the probable path of a program, or None.

    A bare name in a script is searched for only beside that script and in /usr/local, so the
    programs of the distribution are not read.
    """
    if os.path.isabs(program) or "\0" in program:
        return program
    if caller.path is None:
        return shutil.which(program)
    beside = os.path.join(os.path.dirname(caller.path), os.path.basename(program))
    if "/" in program:  # such as $(dirname "$0")/other.sh
        return beside
    local = (os.path.join(directory, program) for directory in _LOCAL_PROGRAMS)
    return next(filter(os.path.isfile, (beside, *local)), None)


def why_closed(path: str, access: int = os.R_OK | os.X_OK) -> str | None:
    """Return why the modes on this host keep flip's user from an existing file, or None."""
    try:
        account = pwd.getpwnam(ACCOUNT)
        uid = account.pw_uid
        gid = account.pw_gid
    except KeyError:
        uid = gid = -1  # the account will own nothing
    with suppress(OSError, ValueError):
        real = Path(os.path.realpath(path))
        for part in (*reversed(real.parents), real):
            status = part.stat()
            wanted = access if part == real else os.X_OK
            if _permissions(status, uid, gid) & wanted != wanted:
                subject = "its mode" if part == real else f"the mode of {part}"
                return f"{subject} is {status.st_mode & 0o777:o}"
    return None


def _permissions(status: os.stat_result, uid: int, gid: int) -> int:
    """Return the bits of a file's mode that apply to a user, as `R_OK`, `W_OK` and `X_OK`."""
    if status.st_uid == uid:
        return (status.st_mode & stat.S_IRWXU) >> 6
    if status.st_gid == gid:
        return (status.st_mode & stat.S_IRWXG) >> 3
    return status.st_mode & stat.S_IRWXO
