"""What a script does besides exiting, as far as its text on this host shows. It blocks."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import Path

from flip.importer import script_control, shell
from flip.importer.model import ReportNote
from flip.importer.shell import Compound, SimpleCommand, Statement
from flip.importer.source import ImportRefused, Location, Obstacle, read_text

ACCOUNT = "flip"  # of the service
MAX_SOURCES = 16  # a script and those that it calls
GUARD = '[ -z "${FLIP_NODE-}" ] || exit'  # flip sets the variable, and keepalived does not

# Commands that work for every user, and change nothing but their output.
_READERS = re.compile(
    r"\[\[?|:|awk|basename|break|cat|cd|continue|curl|cut|date|dig|dirname|echo|exit|export|expr"
    r"|false|for|[efp]?grep|head|hostname|let|local|logger|ls|nc|netstat|pidof|ping|printf|ps|read"
    r"|return|seq|set|shift|sleep|sort|ss|tail|test|tr|true|uniq|wc"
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
_HOME = re.compile(r"(?<![\w/])(?:/root|/home|~|\$HOME|\$\{HOME\})/[\w./-]*")
_PATH = re.compile(r"(?<![^\s=<@])/[\w./@+-]+")
_LOCAL_PROGRAMS = ("/usr/local/sbin", "/usr/local/bin")
_PROCESS_OPTION = re.compile(r"-[A-Za-z]*p[A-Za-z]*|--pro(?:cess|gram)\w*")  # of ss and netstat
_IP_QUERY = re.compile(r"ip(?: -\S+)* \w+(?: (?:s|sh|show|l|ls|list|get)(?: .*)?)?")
# Arguments with which a reader can change something after all.
_ACTS = re.compile(
    r'awk .*(?:system *\(|\| *"|> *")'
    r"|curl.* (?:-[A-Za-z]*[XdFT]|--(?:request|data|form|json|upload))"
)
_SIGNAL_0 = re.compile(r"p?kill(?:all)?(?: -q)? -(?:s ?)?0 ")
_LOG = re.compile(r"(?:^|[/._-])logs?(?:$|[/._-])")
_PROGRAM = re.compile(r"[\w./+-]+")  # other words may be data, such as a token in a request

_TESTS = ReportNote("scripts that test keepalived", "keepalived will not be running; adapt them.")
_STOPS = ReportNote(
    "notify scripts that stop keepalived",
    "Under flip, that moves no address. If it should, add a check that fails in that case.",
)
_MAY_CONTROL = ReportNote(
    "notify scripts that may control keepalived",
    "Under flip, they must not start it, and stopping it moves no address.",
)
_UNJUDGED = ReportNote(
    "commands that the import cannot judge",
    "flip sees only the exit status of a check. If one of these commands causes the failover in a"
    " different way, as by stopping the host or removing a VIP, remove the check's weight and put"
    f" this before the command: {GUARD} 1",
)

_NEAR = 20  # statements within which an exit belongs to a command
_LONGEST_FUNCTION = 100  # statements that are searched for the use of an argument
_PARAMETER = re.compile(r"\$\{?[1-9@*]")
_BINDING = re.compile(r"^for (\w+) in |(?<![\w-])read (?:-\w+ )*(\w+)|^(\w+) =")
_EXIT = r"exit[ (]+(-?[0-9]{1,18})"
_EXITS = re.compile(rf"(?:sys\.)?{_EXIT}")
_KEEPS_STATUS = re.compile(r"exit(?: \$\?)?")
_GUARDED = re.compile(rf"FLIP_NODE.*{_EXIT}")
_JUMPS = re.compile(r"(?:sys\.)?exit|return|break|continue|exec")


@dataclass(frozen=True, slots=True, eq=False)
class Source:
    """The text of a script.

    :ivar path: None for a command line.
    :ivar around: the innermost compound command around each statement.
    :ivar commands: those of each statement, with the variables that have a constant value expanded.
    :ivar callers: the statements that run it as a process of its own, by script and position.
    """

    path: str | None
    text: str
    statements: Sequence[Statement]
    around: Sequence[Compound | None]
    functions: Mapping[str, Compound]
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
        """Whether it changes nothing on any host. A file does not show that: hosts can differ."""
        return not (self.files or self.unread or self.active)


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

    @property
    def place(self) -> str:
        """Where it is, for a message."""
        return self.source.place(self.statement)

    @property
    def text(self) -> str:
        """The statement for a message, or a placeholder if it might contain a password."""
        is_quotable = script_control.is_quotable(self.source.commands[self.at])
        return self.statement.text if is_quotable else "COMMAND"

    def remedy(self, status: int) -> str:
        """Return the edit that makes the script exit here under flip, but not under keepalived."""
        source, statement, place = self.source, self.statement, self.place
        if source.path is None:
            weight = ", and remove its weight" if status else ""
            return f"Replace that with 'exit {status}' in a copy of the file{weight}"
        if not source.is_shell:
            return (
                f"On every node, make the script exit with status {status} just before {place} if"
                " the environment has FLIP_NODE"
            )
        new = f"{{ {GUARD} {status}; {self.text}; }}"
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
        code = shell.statements(text)
        sources.append(source := Source(path, text, code, *shell.compounds(code)))
        if not source.is_shell:
            self.found.unknown.append(path or "sh")
        self._functions.update(source.functions)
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
        if "sudo" in wrappers and not script_control.is_named(" ".join(words)):
            privileged.append(f"{place} runs sudo {_shown(words)}".rstrip())
        if words and words[0] in self._functions:
            is_passive = True  # the statements of its body count instead
        elif not words or _is_reader(words):
            is_passive = _only_looks(wrappers, words)
        elif _is_privileged(words):
            if not script_control.is_named(" ".join(words)):  # those are `mentions`
                privileged.append(f"{place} runs {_shown(words)}")
            is_passive = _only_looks(wrappers, words)
        else:
            is_passive = self._call(source, at, wrappers, words, variables)
        if not (is_passive and all(map(_LOG.search, command.outputs))):
            self.found.active.append((source, at))

    def _call(
        self,
        source: Source,
        at: int,
        wrappers: Sequence[str],
        words: Sequence[str],
        variables: dict[str, str],
    ) -> bool:
        """Read the script that a command runs, and return whether it is accounted for."""
        is_sourced = bool({".", "source"}.intersection(wrappers))
        inherited = variables if is_sourced else {**variables}
        if (script := shell.inline_script(words)) is not None:
            called = self.read(None, script, inherited)
        else:
            called = self._follow(source, words[0], inherited, is_run=not wrappers)
        if called and not is_sourced:
            called.callers.append((source, at))
        return called is not None or words[0] in self.found.unread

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
        elif caller.path is None:
            found.unread.append(program)
        else:
            found.unknown.append(program if _PROGRAM.fullmatch(program) else caller.path)
        return None


def _shown(words: Sequence[str]) -> str:
    """Return the start of a command for a message; only its program if a password may follow."""
    has_options = words and os.path.basename(words[0]) in ("ss", "netstat", "docker", "podman")
    is_quotable = script_control.is_quotable([SimpleCommand(tuple(words))])
    return " ".join(words[: 3 if is_quotable else 2 if has_options else 1])


def _expanded(command: SimpleCommand, variables: Mapping[str, str]) -> SimpleCommand:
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
        return [words[0], *words[words.index("-c") :][:2]]
    at = 1
    while at < len(words) and words[at].startswith("-"):
        at += 2 if words[at] in ("-u", "-g", "--user", "--group") else 1
    return [words[0], *words[at:]]


def _assign(statement: Statement, first: SimpleCommand, variables: dict[str, str]) -> None:
    """Record a statement that assigns a constant, and forget a variable that gets anything else."""
    if first.name in shell.DECLARATIONS and (
        assignment := shell.ASSIGNMENT.fullmatch(statement.text)
    ):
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
        words = ()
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
    functions = {
        name: _with_parameters(source, body)
        for source in found.sources
        for name, body in source.functions.items()
    }
    for source in found.sources:
        code = source.statements
        for at, (statement, commands) in enumerate(zip(code, source.commands, strict=True)):
            text = statement.text
            if binding := shell.ASSIGNMENT.match(text) or _BINDING.search(text):
                value = [] if "$(" in text or "`" in text else [SimpleCommand(tuple(text.split()))]
                if script_control.concerns([*commands, *value], variables):
                    variables.add(next(filter(None, binding.groups())))
            if verb := _verb(commands, variables, functions, is_shell=source.is_shell):
                yield Mention(source, at, verb, _guard(code, at), _fails(code[at : at + _NEAR]))


def _guard(code: Sequence[Statement], at: int) -> int | None:
    """Return the status with which a script exits under flip just before a statement, or None."""
    before = [one.text for one in code[max(at - _NEAR, 0) : at] if one.text]
    return _status(_GUARDED.search(" ".join(before[-2:])))


def _status(exit: re.Match[str] | None) -> int | None:
    """Return the status that the parent sees after an `exit` with a number."""
    return int(exit[1]) % 256 if exit else None


def _verb(
    commands: Sequence[SimpleCommand],
    variables: set[str],
    functions: Mapping[str, Sequence[Sequence[SimpleCommand]]],
    *,
    is_shell: bool = True,
) -> str | None:
    """Return what a pipeline does to keepalived. A function is followed with its arguments."""
    own = [one for one in commands if one.name not in functions]
    verbs = []
    if script_control.concerns(own, variables):
        verbs.append(script_control.verb(own, is_shell=is_shell))
    for call in (one for one in commands if one.name in functions):
        for inner in functions[call.name]:
            bound = _verb([_called(one, call) for one in inner], variables, {})
            if bound and bound != _verb(inner, variables, {}):  # or it is a mention itself
                verbs.append(bound)
    return min(filter(None, verbs), key="tests".__eq__, default=None)


def _with_parameters(source: Source, body: Compound) -> list[list[SimpleCommand]]:
    """Return the pipelines of a function that use its arguments."""
    end = min(body.end or 0, body.start + _LONGEST_FUNCTION)
    return [
        commands
        for commands in source.commands[body.start : end + 1]
        if any(_PARAMETER.search(word) for one in commands for word in one.words)
    ]


def _called(command: SimpleCommand, call: SimpleCommand) -> SimpleCommand:
    """Return a command of a function with the arguments of a call."""
    arguments = {str(number): word for number, word in enumerate(call.words)}
    words: list[str] = []
    for word in command.words:
        words += call.words[1:] if word in ("$@", "$*") else [shell.expanded(word, arguments)]
    return SimpleCommand(tuple(words))


def _fails(code: Sequence[Statement]) -> bool:
    """Return whether the first statement always leads to an `exit` with a status other than 0."""
    for last, following in pairwise(code):
        if last.end != ";" or {*following.keywords} - {"fi"}:
            return False
        if _JUMPS.match(following.text):
            return bool(_status(_EXITS.match(following.text)))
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
        return bool(keeps or (rest and _status(_EXITS.match(rest[0].text))) or _fails(rest))
    for last, following in pairwise([statement, *rest]):
        if last.end not in (";", ";;") or {*following.keywords} - {"fi", "esac", "}"}:
            return following.keywords == (")",)
        if following.text:
            return _KEEPS_STATUS.fullmatch(following.text) is not None
    return (rest or [statement])[-1].end != "&"


def _ignoring_statements(
    source: Source, at: int, seen: set[Source | Compound]
) -> Iterator[tuple[Source, int]]:
    """Yield the subshells and calls around a statement at which the status of its exit is lost.

    :param seen: the scripts and compound commands whose surroundings have been examined.
    """
    pending = [(source, source.around[at] if source.is_shell else None)]
    while pending:
        source, inner = pending.pop()
        if (inner or source) in seen:
            continue
        seen.add(inner or source)
        code = source.statements
        # Each way out: its script and position, whether it passes the status on, and what follows.
        exits: list[tuple[Source, int, bool, Compound | None]] = []
        if inner is None:
            for caller, call in source.callers:
                keywords = caller.statements[call].keywords
                passes = not caller.is_shell or _passes_on(caller.statements, call, keywords)
                exits.append((caller, call, passes, caller.around[call]))
        elif inner.function:
            for call, commands in enumerate(source.commands):
                if any(one.name == inner.function for one in commands):
                    forks = code[call].is_piped or code[call].end == "&"
                    exits.append((source, call, not forks, source.around[call]))
        else:
            end = inner.end or inner.start
            passes = not inner.forks or _passes_on(code, end, inner.keywords)
            exits.append((source, end, passes, inner.parent))
        for script, position, passes, outer in exits:
            if passes:
                pending.append((script, outer))
            else:
                yield script, position


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb in ("stops", "restarts") for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a check controls keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    seen: set[Source | Compound] = set()
    return [*dict.fromkeys(it for one in mentions(effects(argv)) for it in _obstacles(one, seen))]


def unwanted_starts(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a notify script would start keepalived beside flip."""
    starts = (one for one in mentions(effects(argv)) if one.verb in ("starts", "restarts"))
    return [_unwanted_start(one) for one in starts if one.guard is None]


def remarks(found: Effects, *, notifies: bool) -> Iterator[ReportNote]:
    """Yield a note for each statement that the user must review."""
    judged = set()
    for one in mentions(found):
        judged.add((one.source, one.at))
        if one.verb == "tests":
            yield _note(_TESTS, one.source, one.at)
        elif one.verb == "stops" and notifies:
            yield _note(_STOPS, one.source, one.at)
    for source, at in found.active:
        if (source, at) in judged or _guard(source.statements, at) is not None:
            continue
        if not notifies:
            yield _note(_UNJUDGED, source, at if source.is_shell else 0)
        elif script_control.may_concern(source.commands[at]):  # it is meant to change other things
            yield _note(_MAY_CONTROL, source, at)


def _note(note: ReportNote, source: Source, at: int) -> ReportNote:
    """Return a note with the line of a statement, or of the call that contains it."""
    if source.path is None and source.callers:
        source, at = source.callers[0]
    location = source.location(source.statements[at])
    return replace(note, locations=(location,) if location else ())


def _unwanted_start(one: Mention) -> Obstacle:
    problem = f"{one.place} {one.verb} keepalived, which would claim the VIPs beside flip"
    return Obstacle(one.source.location(one.statement), f"{problem}. {one.remedy(0)}")


def _obstacles(one: Mention, seen: set[Source | Compound]) -> Iterator[Obstacle]:
    subject = f"{one.place} {one.verb} keepalived ({one.text})"
    rule = f"{subject}, but flip fails over only if the script exits with a status other than 0"
    if one.verb == "starts" and one.guard is None:
        yield _unwanted_start(one)
    elif one.verb not in ("stops", "restarts"):
        return
    elif one.guard or (one.fails and one.verb == "stops"):
        for source, at in _ignoring_statements(one.source, one.at, seen):
            statement = source.statements[at]
            forks = statement.is_piped or statement.end == "&"
            yield Obstacle(
                source.location(statement),
                f"{rule}, and {source.place(statement)} ignores that status. On every node,"
                f" {'remove the pipe or & and ' * forks}follow the command or subshell there"
                " directly with: || exit 1",
            )
    else:
        problem = f"{rule}, and it must exit with 0 while the service is healthy. {one.remedy(1)}"
        yield Obstacle(one.source.location(one.statement), problem)
