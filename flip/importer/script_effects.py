"""What a script does besides exiting, as far as its text on this host shows. It blocks."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from flip.importer import shell
from flip.importer.shell import SimpleCommand, Statement
from flip.importer.source import ImportRefused, Location, Obstacle, read_text

ACCOUNT = "flip"  # of the service
MAX_SOURCES = 16  # a script and those that it calls
GUARD = '[ -z "${FLIP_NODE-}" ] || exit'  # flip sets the variable, and keepalived does not

# Commands that work for every user, and change nothing but their output.
_READERS = re.compile(
    r"\[\[?|:|awk|basename|break|cat|continue|curl|cut|date|dig|dirname|echo|exit|export|expr|false"
    r"|for|[efp]?grep|head|hostname|let|local|logger|ls|nc|netstat|pidof|ping|printf|ps|read|return"
    r"|seq|set|shift|sleep|sort|ss|tail|test|tr|true|uniq|wc"
)
_PRIVILEGED = re.compile(
    r"chmod|chown|conntrackd|cp|crictl|docker|exportfs|halt|ifconfig|ifdown|ifup|ip6?tables|ipvsadm"
    r"|p?kill|killall|ln|mkdir|modprobe|u?mount|mv|nft|podman|poweroff|reboot|rm|runuser|shutdown"
    r"|su|sudo|supervisorctl|sysctl|tee|touch"
)
_QUERIES = frozenset(("is-active", "is-failed", "is-enabled", "status", "show"))
_WRAPPERS = re.compile(
    rf"{'|'.join(shell.SHELLS)}|\.|source|exec|env|nohup|sudo|timeout|xargs|perl|python[0-9.]*"
)
_WRAPPER_OPTION = re.compile(r"-.*|[0-9.]+[smh]?|\w+=.*")
_WRITABLE = ("/var/lib/flip/", "/run/flip/")  # in the sandbox
_PRIVATE = ("/tmp/", "/var/tmp/")  # the sandbox has its own
_HOME = re.compile(r"(?<![\w/])(?:/root|/home|~|\$HOME|\$\{HOME\})/")
_PATH = re.compile(r"(?<![^\s=<@])/[\w./@+-]+")
_LOCAL_PROGRAMS = ("/usr/local/sbin", "/usr/local/bin")
_PROCESS_OPTION = re.compile(r"-[A-Za-z]*p[A-Za-z]*|--pro(?:cess|gram)\w*")  # of ss and netstat
_IP_QUERY = re.compile(r"ip(?: -\S+)* \w+(?: (?:s|sh|show|l|ls|list|get)(?: .*)?)?")
_DECLARATIONS = ("", "export", "local", "readonly")

_NEAR = 20  # statements within which an exit belongs to a command
_KEEPALIVED = re.compile(
    r"(?<![\w.-])(?:\[?k\]?eepalived?(?:\.service|\.pid)?|vrrp\.pid)(?![\w/.-])|\$\{?PPID"
)
_VERBS = {
    "restarts": re.compile(r"(?<![\w-])(?:try-|force-|cond)?re(?:start|load)(?!\w)"),
    "starts": re.compile(r"(?<![\w-])start(?![\w-])"),
    "stops": re.compile(r"(?<![\w-])(?:stop|--now|p?kill(?:all|proc)?(?! +-(?:s *)?0))(?![\w-])"),
}
_DAEMON = re.compile(r"(?:(?:sudo|nohup|exec) )*(?:\S*/s?bin/)?keepalived(?: -.*)?")
_VARIABLE = re.compile(r"\$\{?(\w+)")
_BINDING = re.compile(r"(?:export |local |readonly |for )?(\w+)(?: ?=| in )")
_SINKS = ("logger", "mail", "mailx", "curl", "tee")  # their arguments reach no other command
_MESSAGES = (*_SINKS, "echo", "printf", *_DECLARATIONS)
_FAILS = re.compile(r"(?:sys\.)?exit[ (]+-?[1-9]")
_KEEPS_STATUS = re.compile(r"exit(?: \$\?)?")
_GUARDED = re.compile(r"FLIP_NODE.*exit[ (]+([0-9])")
_JUMPS = re.compile(r"(?:sys\.)?exit|return|break|continue|exec")


@dataclass(frozen=True, slots=True, eq=False)
class Source:
    """The text of a script.

    :ivar path: None for a command line.
    :ivar commands: those of each statement, with the variables that have a constant value expanded.
    :ivar callers: the statements that run it as a process of its own, by script and position.
    """

    path: str | None
    text: str
    statements: Sequence[Statement]
    commands: list[list[SimpleCommand]] = field(default_factory=list)
    callers: list[tuple[Source, int]] = field(default_factory=list)

    @property
    def is_shell(self) -> bool:
        """Whether it names no interpreter other than a shell."""
        return not self.text.startswith("#!") or bool(re.match(r"#!.*sh\b", self.text))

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
    """

    sources: list[Source] = field(default_factory=list)
    unread: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    privileged: list[str] = field(default_factory=list)
    closed: list[str] = field(default_factory=list)

    @property
    def only_probes(self) -> bool:
        """Whether it changes nothing on any host. A file does not show that: hosts can differ."""
        files = [source for source in self.sources if source.path]
        others = self.unread or self.unknown or self.privileged
        return not (files or others or causes_failover(self))


@dataclass(frozen=True, slots=True)
class Mention:
    """A statement that concerns keepalived itself.

    :ivar verb: "stops", "starts", "restarts" (also for a reload) or "tests".
    :ivar at: the position of the statement in the source.
    :ivar guard: the status with which the script exits just before it under flip, or None.
    :ivar fails: whether the script exits with a status other than 0 after it.
    """

    source: Source
    at: int
    verb: str
    guard: int | None
    fails: bool

    @property
    def statement(self) -> Statement:
        """The statement itself."""
        return self.source.statements[self.at]

    def remedy(self, status: int) -> str:
        """Return the edit that makes the script exit here under flip, but not under keepalived."""
        source, statement = self.source, self.statement
        place = source.place(statement)
        if source.path is None:
            weight = ", and remove its weight" if status else ""
            return f"Replace that with 'exit {status}' in a copy of the file{weight}"
        if not source.is_shell:
            return (
                f"On every node, make the script exit with status {status} just before {place} if"
                " the environment has FLIP_NODE"
            )
        new = f"{{ {GUARD} {status}; {statement.text}; }}"
        if statement is source.statements[-1] and source.statements[-2:][0].end == "&&":
            new += "; exit 0"  # or it would fail while the service is healthy
        return f"On every node, replace that command at {place} with: {new}"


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
        if known := next((one for one in sources if (one.path, one.text) == (path, text)), None):
            return known
        if len(sources) == MAX_SOURCES:
            self.found.unknown.append(path or "sh")
            return None
        sources.append(source := Source(path, text, shell.statements(text)))
        if not source.is_shell:
            self.found.unknown.append(path or "sh")
        self._functions.update(shell.functions(source.statements))
        for at, statement in enumerate(source.statements):
            source.commands.append([_expanded(one, variables) for one in statement.commands()])
            _assign(statement, source.commands[at][0], variables)
            for command in source.commands[at]:
                self._examine(source, at, command, variables)
        return source

    def _examine(
        self, source: Source, at: int, command: SimpleCommand, variables: dict[str, str]
    ) -> None:
        place, privileged = source.place(source.statements[at]), self.found.privileged
        privileged += (f"{place} {problem}" for problem in _file_problems(command))
        wrappers, words = _unwrapped(command.words)
        if "sudo" in wrappers and not _KEEPALIVED.search(" ".join(words)):
            privileged.append(f"{place} runs {' '.join(command.words[:3])}")
        if not words or words[0] in self._functions or _is_reader(words):
            return
        if _is_privileged(words):
            if not _KEEPALIVED.search(" ".join(words)):  # those are `mentions`
                privileged.append(f"{place} runs {' '.join(words[:3])}")
            return
        is_sourced = bool({".", "source"}.intersection(wrappers))
        inherited = variables if is_sourced else {**variables}
        if (script := shell.inline_script(words)) is not None:
            called = self.read(None, script, inherited)
        else:
            called = self._follow(source, words[0], inherited, is_run=not wrappers)
        if called and not is_sourced:
            called.callers.append((source, at))

    def _follow(
        self, caller: Source, program: str, variables: dict[str, str], *, is_run: bool
    ) -> Source | None:
        """Read a program if it is a script.

        :param is_run: whether it needs the permission to execute, and not only to read.
        """
        path, found = _locate(caller, program), self.found
        if path and (reason := why_closed(path, os.R_OK | (os.X_OK if is_run else 0))):
            found.closed.append(f"it cannot run {path}, because {reason}")
        if path and os.path.isfile(path) and os.access(path, os.R_OK):
            try:
                return self.read(path, read_text(path), variables)
            except ImportRefused:  # a binary
                found.unknown.append(program)
        else:
            (found.unknown if caller.path else found.unread).append(program)
        return None


def _expanded(command: SimpleCommand, variables: Mapping[str, str]) -> SimpleCommand:
    words = [shell.expanded(word, variables) for word in command.words]
    if words and words[0] != command.words[0]:  # a variable can hold a whole command
        words[:1] = words[0].split()
    outputs = (shell.expanded(word, variables) for word in command.outputs)
    return SimpleCommand(tuple(words), tuple(outputs))


def _assign(statement: Statement, first: SimpleCommand, variables: dict[str, str]) -> None:
    """Record a statement that assigns a constant, and forget a variable that gets anything else."""
    if first.name in _DECLARATIONS and (assignment := shell.ASSIGNMENT.fullmatch(statement.text)):
        name, value = assignment.groups()
        if "$(" in value or "`" in value:
            variables.pop(name, None)
        else:
            variables[name] = shell.expanded(shell.unquoted(value), variables)


def _unwrapped(words: Sequence[str]) -> tuple[list[str], Sequence[str]]:
    """Split a command into the names of the programs that only run another, and the rest."""
    wrappers, at = [], 0
    for at, word in enumerate([*words, ""]):
        if shell.inline_script(words[at : at + 3]) is not None:
            break
        if _WRAPPERS.fullmatch(name := os.path.basename(word)):
            wrappers.append(name)
        elif not (wrappers and _WRAPPER_OPTION.fullmatch(word)):
            break
    return wrappers, words[at:]


def _is_service(words: Sequence[str]) -> bool:
    return os.path.basename(words[0]) in ("systemctl", "service") or "/init.d/" in words[0]


def _is_reader(words: Sequence[str]) -> bool:
    name = os.path.basename(words[0])
    if _is_service(words):
        return bool(_QUERIES.intersection(words))
    if name == "ip":
        return bool(_IP_QUERY.fullmatch(" ".join((name, *words[1:]))))
    return bool(_READERS.fullmatch(name)) and not _is_privileged(words)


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
        words = ()
    if home := next(filter(_HOME.search, words), None):
        yield f"uses {home}"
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
    if program in ("[", "[[", "test"):
        return os.F_OK
    with suppress(OSError):
        return os.W_OK if Path(path).is_socket() else os.R_OK
    return os.R_OK


def _locate(caller: Source, program: str) -> str | None:
    """Return the probable path of a program; in a script, none for those of the distribution."""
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
        uid, gid = pwd.getpwnam(ACCOUNT)[2:4]
    except KeyError:
        uid = gid = -1
    try:
        real = Path(os.path.realpath(path))
        for part in (*reversed(real.parents), real):
            found, wanted = part.stat(), access if part == real else os.X_OK
            shift = 6 if found.st_uid == uid else 3 if found.st_gid == gid else 0
            if found.st_mode >> shift & wanted != wanted:
                subject = "its mode" if part == real else f"the mode of {part}"
                return f"{subject} is {found.st_mode & 0o777:o}"
    except (OSError, ValueError):
        pass
    return None


def mentions(found: Effects) -> Iterator[Mention]:
    """Yield the statements that control or test keepalived, by name or through a variable."""
    variables: set[str] = set()

    def concerns(text: str) -> bool:
        return bool(_KEEPALIVED.search(text) or variables.intersection(_VARIABLE.findall(text)))

    for source in found.sources:
        code = source.statements
        for at, (statement, commands) in enumerate(zip(code, source.commands, strict=True)):
            variable = _BINDING.match(statement.text)
            if variable and concerns(statement.text):
                variables.add(variable[1])
            words = (word for one in commands if one.name not in _SINKS for word in one.words)
            if concerns(" ".join(words)) and (verb := _verb(commands)):
                before = [one.text for one in code[max(at - _NEAR, 0) : at] if one.text]
                guard = _GUARDED.search(" ".join(before[-2:]))
                status = int(guard[1]) if guard else None
                yield Mention(source, at, verb, status, _fails(code[at : at + _NEAR]))


def _verb(commands: Sequence[SimpleCommand]) -> str | None:
    commands = [one for one in commands if one.name not in _MESSAGES]
    lines = [" ".join(one.words) for one in commands if shell.inline_script(one.words) is None]
    if any(map(_DAEMON.fullmatch, lines)):
        return "starts"
    for verb, pattern in _VERBS.items():
        if any(map(pattern.search, lines)):
            return verb
    testers = ("pgrep", "pidof", "ps", "kill", "killall", "pkill", "systemctl", "service")
    return "tests" if any(one.name in testers for one in commands) else None


def _fails(code: Sequence[Statement]) -> bool:
    """Return whether the first statement always leads to an `exit` with a status other than 0."""
    for last, following in pairwise(code):
        if last.end != ";" or {*following.keywords} - {"fi"}:
            return False
        if _JUMPS.match(following.text):
            return _FAILS.match(following.text) is not None
    return False


def _passes_on(code: Sequence[Statement], at: int, keywords: tuple[str, ...]) -> bool:
    """Return whether the script, or the subshell, fails if the statement at a position does.

    :param keywords: those in front of the statement, or of the subshell that it ends.
    """
    statement, rest = code[at], code[at + 1 : at + _NEAR]
    if statement.text.startswith("exec ") or _fails([statement, *rest]):
        return True
    if statement.is_piped:
        return False
    if statement.end == "||" or keywords[-2:] == ("if", "!"):
        keeps = statement.end == "||" and rest and _KEEPS_STATUS.fullmatch(rest[0].text)
        return bool(keeps or (rest and _FAILS.match(rest[0].text)) or _fails(rest))
    for last, following in pairwise([statement, *rest]):
        if last.end not in (";", ";;") or {*following.keywords} - {"fi", "esac", "}"}:
            return following.keywords == (")",)
        if following.text:
            return _KEEPS_STATUS.fullmatch(following.text) is not None
    return (rest or [statement])[-1].end != "&"


def _ignoring_statements(
    source: Source, at: int, seen: set[Source]
) -> Iterator[tuple[Source, int]]:
    """Yield the subshells and calls around a statement at which the status of its exit is lost."""
    code = source.statements
    opened: list[tuple[int, tuple[str, ...]]] = []
    for position, statement in enumerate(code if source.is_shell else ()):
        if ")" in statement.keywords and opened:
            start, keywords = opened.pop()
            if start <= at < position and not _passes_on(code, position, keywords):
                yield source, position
        words = statement.keywords
        opened += ((position, words[:n]) for n, word in enumerate(words) if word == "(")
    seen.add(source)
    for caller, call in source.callers:
        code = caller.statements
        if caller.is_shell and not _passes_on(code, call, code[call].keywords):
            yield caller, call
        elif caller not in seen:
            yield from _ignoring_statements(caller, call, seen)


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb in ("stops", "restarts") for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a check controls keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    return [*dict.fromkeys(it for one in mentions(effects(argv)) for it in _obstacles(one))]


def _obstacles(one: Mention) -> Iterator[Obstacle]:
    subject = f"{one.source.place(one.statement)} {one.verb} keepalived ({one.statement.text})"
    rule = f"{subject}, but flip fails over only if the script exits with a status other than 0"
    if one.verb == "starts" and one.guard is None:
        problem = f"{subject}, which would claim the VIPs beside flip. {one.remedy(0)}"
        yield Obstacle(one.source.location(one.statement), problem)
    elif one.verb in ("starts", "tests"):
        return
    elif one.guard or (one.fails and one.verb == "stops"):
        for source, at in _ignoring_statements(one.source, one.at, set()):
            statement = source.statements[at]
            yield Obstacle(
                source.location(statement),
                f"{rule}, and {source.place(statement)} ignores that status. On every node, follow"
                " the command or subshell there directly with: || exit 1",
            )
    else:
        problem = f"{rule}, and it must exit with 0 while the service is healthy. {one.remedy(1)}"
        yield Obstacle(one.source.location(one.statement), problem)
