"""What a script does besides exiting, as far as its text on this host shows. It blocks."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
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
_WRITABLE = ("/tmp/", "/var/tmp/", "/var/lib/flip/", "/run/flip/")  # in the sandbox
_HOME = re.compile(r"(?<![\w/])/(?:root|home)/")

_NEAR = 20  # statements within which an exit belongs to a command
_KEEPALIVED = re.compile(
    r"(?<![\w.-])(?:\[?k\]?eepalived(?:\.service|\.pid)?|vrrp\.pid)(?![\w/.-])|\$\{?PPID"
)
_STARTS = re.compile(r"(?<![\w-])(?:re)?start(?![\w-])")
_STOPS = re.compile(r"(?<![\w-])(?:stop|--now|p?kill(?:all|proc)?(?! +-(?:s *)?0))(?![\w-])")
_VARIABLE = re.compile(r"\$\{?(\w+)")
_MESSAGES = ("echo", "printf", "logger", "mail", "mailx", "curl", "")
_FAILS = re.compile(r"(?:sys\.)?exit[ (]+[1-9]")
_GUARDED = re.compile(r"FLIP_NODE.*exit[ (]+([0-9])")
_JUMPS = re.compile(r"(?:sys\.)?exit|return|break|continue|exec")


@dataclass(frozen=True, slots=True)
class Source:
    """The text of a script.

    :ivar path: None for a command line.
    """

    path: str | None
    text: str
    statements: Sequence[Statement]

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

    :ivar verb: "stops", "starts" (also for a restart) or "tests".
    :ivar guard: the status with which the script exits just before it under flip, or None.
    :ivar fails: whether the script exits with a status other than 0 after it.
    """

    source: Source
    statement: Statement
    verb: str
    guard: int | None
    fails: bool

    def remedy(self, status: int) -> str:
        """Return the edit that makes the script exit here under flip, but not under keepalived."""
        source, statement = self.source, self.statement
        place = source.place(statement)
        if source.path is None:
            weight = ", and remove its weight" if status else ""
            return f"Replace that with 'exit {status}' in a copy of the file{weight}"
        interpreter = re.match(r"#!.*", source.text)
        if interpreter and not re.search(r"sh\b", interpreter[0]):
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
    found = Effects()
    _add(found, None, shlex.join(argv))
    for source in found.sources:  # grows while it is read
        for statement in source.statements:
            for command in statement.commands():
                _examine(found, source, statement, command)
    return found


def _add(found: Effects, path: str | None, text: str) -> None:
    if len(found.sources) == MAX_SOURCES:
        found.unknown.append(path or "sh")
    elif not any((one.path, one.text) == (path, text) for one in found.sources):
        found.sources.append(Source(path, text, shell.statements(text)))


def _examine(found: Effects, source: Source, statement: Statement, command: SimpleCommand) -> None:
    place, words = source.place(statement), command.words
    for target in command.outputs:
        if target.startswith(_WRITABLE):
            found.unknown.append(command.name)
        else:
            found.privileged.append(f"{place} writes to {target}")
    if home := next(filter(_HOME.search, words), None):
        found.privileged.append(f"{place} uses {home}")
    while words:
        name = os.path.basename(words[0])
        is_service = name in ("systemctl", "service") or "/init.d/" in words[0]
        if _READERS.fullmatch(name) or (is_service and _QUERIES.intersection(words)):
            return
        if is_service or _PRIVILEGED.fullmatch(name):
            if not _KEEPALIVED.search(" ".join(words)):  # those are `mentions`
                found.privileged.append(f"{place} runs {' '.join(words[:3])}")
            if name != "sudo":
                return
        if (script := shell.inline_script(words)) is not None:
            _add(found, None, script)
            return
        if not _WRAPPERS.fullmatch(name):
            _follow(found, source, words[0])
            return
        words = words[1:]
        while words and _WRAPPER_OPTION.fullmatch(words[0]):
            words = words[1:]


def _follow(found: Effects, caller: Source, program: str) -> None:
    """Add a program to the sources if it is a script."""
    path = program if os.path.isabs(program) else None
    if path is None and caller.path is None:
        path = shutil.which(program) if "\0" not in program else None
    elif path is None and caller.path and "/" in program:  # such as $(dirname "$0")/other.sh
        path = os.path.join(os.path.dirname(caller.path), os.path.basename(program))
    if path and (reason := why_closed(path)):
        found.closed.append(f"it cannot run {path}, because {reason}")
    if path and os.path.isfile(path) and os.access(path, os.R_OK):
        try:
            _add(found, path, read_text(path))
        except ImportRefused:  # a binary
            found.unknown.append(program)
    else:
        (found.unknown if caller.path else found.unread).append(program)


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
    """Yield the statements that stop, start or test keepalived, by name or through a variable."""
    variables: set[str] = set()
    for source in found.sources:
        code = source.statements
        for at, statement in enumerate(code):
            text = statement.text
            if not (_KEEPALIVED.search(text) or variables.intersection(_VARIABLE.findall(text))):
                continue
            if variable := re.match(r"(?:export |local |readonly |for )?(\w+)(?: ?=| in )", text):
                variables.add(variable[1])
            if verb := _verb(statement):
                before = [one.text for one in code[max(at - _NEAR, 0) : at] if one.text]
                guard = _GUARDED.search(" ".join(before[-2:]))
                status = int(guard[1]) if guard else None
                yield Mention(source, statement, verb, status, _fails(code[at : at + _NEAR]))


def _verb(statement: Statement) -> str | None:
    commands = [one for one in statement.commands() if one.name not in _MESSAGES]
    text = " ".join(
        word for one in commands if shell.inline_script(one.words) is None for word in one.words
    )
    if _STARTS.search(text):
        return "starts"
    if _STOPS.search(text):
        return "stops"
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


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb != "tests" for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a check stops or starts keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    return [
        Obstacle(
            Location(one.source.path, one.statement.line) if one.source.path else None,
            f"{one.source.place(one.statement)} {one.verb} keepalived ({one.statement.text}), but"
            " flip fails over only if the script exits with a status other than 0, and it must"
            f" exit with 0 while the service is healthy. {one.remedy(1)}",
        )
        for one in mentions(effects(argv))
        if one.verb != "tests" and not (one.guard or (one.fails and one.verb == "stops"))
    ]
