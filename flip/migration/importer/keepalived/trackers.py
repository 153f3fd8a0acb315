"""Reads the scripts, processes and interfaces that instances and sync groups track.

`reading` calls `read_script` and `read_process` for the blocks that define a tracker, and
`read_tracked` for the `track_*` lists that use one. When a tracker without a weight fails, the
instance enters FAULT and releases its addresses. A negative weight is added to the priority while
the tracker is down, and a positive one while it is up.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from flip.migration.importer import script_effects, script_review
from flip.migration.importer.keepalived import corrections, process_delays, vocabulary
from flip.migration.importer.keepalived.ledger import Block, Ledger, quoted
from flip.migration.importer.keepalived.probes import SHELL, literal, pgrep, probe
from flip.migration.importer.source import ImportRefused
from flip.migration.importer.syntax import Directive

MAX_WEIGHT = 254
_SHORTEST_TIME = 100  # milliseconds, for the interval and timeout of a check
_DAY = 86400  # seconds
_UNUSED = "no check results from it"


@dataclass(frozen=True, slots=True)
class Command:
    """A program that keepalived runs.

    :ivar user: "NAME" or "NAME:GROUP"; None for keepalived's default.
    """

    directive: Directive
    argv: tuple[str, ...]
    user: str | None = None

    @property
    def account(self) -> str:
        """The `user`, or keepalived's default on this host."""
        return self.user or corrections.default_account()


@dataclass(frozen=True, slots=True)
class Tracker:
    """A script, process or interface whose state affects an instance.

    :ivar directive: the line that defines it or, once it is tracked, the line that tracks it.
    :ivar check: the settings of a flip check that passes while it is up.
    :ivar weight: 0 if a failure means FAULT.
    :ivar reverse: whether being up counts as the failure.
    :ivar lines: the directives that the check replaces.
    :ivar stops: whether its script causes a failover by stopping keepalived.
    :ivar only_probes: whether it is known to have no effect besides its result.
    :ivar tolerates_timeout: whether its script `stops`, but a timeout costs at most the weight.
    """

    name: str
    directive: Directive
    check: Mapping[str, Any]
    weight: int = 0
    reverse: bool = False
    lines: tuple[Directive, ...] = ()
    command: Command | None = None
    stops: bool = False
    only_probes: bool = True
    tolerates_timeout: bool = False

    @property
    def bonus(self) -> int:
        """What it adds to the priority of a healthy node."""
        raises_priority = self.weight <= 0 if self.reverse else self.weight > 0
        return abs(self.weight) if raises_priority else 0


Definitions = Mapping[tuple[str, str], Tracker]  # by the keyword that tracks them, and name


def read_command(ledger: Ledger, directive: Directive, user: str | None) -> Command | None:
    """Read a `script` or `notify*` line as keepalived 2 runs it; None if it is refused."""
    try:
        line = directive.script()
    except ImportRefused as error:
        for obstacle in error.obstacles:
            ledger.refuse(obstacle.location, obstacle.message)
        return None
    argv = line.argv
    if line.command.lstrip().startswith("<"):  # such as </dev/tcp/HOST/PORT; needs a shell
        argv = (SHELL, "-c", line.command)
    elif line.needs_shell:
        ledger.action(
            "shell syntax",
            "keepalived 2 and flip pass these pipes, redirections and variables to the program as"
            " plain arguments; only keepalived 1 used a shell. If you need one, write the program"
            f' as ["{SHELL}", "-c", "COMMAND"].',
            directive,
        )
    if line.rest and directive.keyword != "script":
        user = ":".join(line.rest[:2])  # notify COMMAND USER [GROUP]
    if line.rest:
        ledger.action(
            "words after a script",
            "keepalived does not pass words outside the quotes to the script, and neither does"
            " flip; after notify they name a user and a group. If they are arguments, add them"
            " to the program's list.",
            directive,
        )
    return Command(directive, argv, user)


def read_script(ledger: Ledger, directive: Directive, user: str | None) -> Tracker | None:
    """Read a `vrrp_script` block.

    :param user: the `script_user`.
    """
    block = Block(ledger, directive.block)
    script = block.last("script")
    account = block.last("user")
    weight = block.last("weight")
    interval, interval_line = block.number("interval", least=0, most=_DAY, whole=False)
    timeout, timeout_line = block.number("timeout", least=0, most=_DAY, whole=False)
    rise, rise_line = block.number("rise", least=1, most=process_delays.MOST_POLLS)
    fall, fall_line = block.number("fall", least=1, most=process_delays.MOST_POLLS)
    init_fail = block.last("init_fail", values=0)
    block.finish(vocabulary={})
    _report_fraction(ledger, interval, interval_line)
    _report_fraction(ledger, timeout, timeout_line)
    timing_lines = (interval_line, timeout_line, rise_line, fall_line, init_fail)
    if account:
        ledger.not_needed(account, "only --script-users keeps it")
    if script is None:
        ledger.refuse(directive.location, "this vrrp_script has no script; add one or remove it")
        return None
    if account:
        user = ":".join(account.words[1:3])  # user USER [GROUP]
    command = read_command(ledger, script, user)
    if command is None:
        return None
    # In keepalived, the timeout defaults to the interval, and that to 1 s.
    timeout = interval if timeout is None else timeout
    check = {
        **probe(command.argv).settings,
        "interval": max(_SHORTEST_TIME, round((interval or 1) * 1000)),
        "timeout": max(_SHORTEST_TIME, round((timeout or 1) * 1000)),
        "rise": int(rise or 1),
        "fall": int(fall or 1),
    }
    if init_fail:
        check["rise_on_start"] = True
        ledger.difference(
            "init_fail",
            "In flip, this check counts as failed after a start until it has passed 'rise' times."
            " keepalived 2.2.7 and 2.3.3 accept init_fail but ignore it, so one success is enough.",
            init_fail,
        )
    tracker = Tracker(directive.words[1], directive, check, command=command)
    if "run" in check:
        effects = script_effects.effects(check["run"])
        stops = script_review.causes_failover(effects)
        tracker = replace(tracker, stops=stops, only_probes=effects.only_probes)
    return _defined(ledger, tracker, weight, (directive, script, weight, *timing_lines))


def _report_fraction(ledger: Ledger, seconds: float | None, line: Directive | None) -> None:
    if line and seconds and seconds % 1:
        ledger.difference(
            "fractions of a second",
            "flip keeps the fraction, as keepalived 2.3 does. keepalived 2.2.7 drops it, and"
            " uses at least 1 s.",
            line,
        )


def read_process(ledger: Ledger, directive: Directive) -> Tracker | None:
    """Read a `vrrp_track_process` block."""
    block = Block(ledger, directive.block)
    process = block.last("process", first=True)
    weight = block.last("weight", first=True)
    full_command = block.last("full_command", values=0)
    param_match = block.last("param_match", values=0)
    # With `quorum_max 0`, the tracker is up only while no such process runs.
    forbidden = any(line.words[:2] == ("quorum_max", "0") for line in directive.block or ())
    limit = block.last("quorum_max", preferred="0") if forbidden else None
    timing, delays = process_delays.read(ledger, block, forbidden=forbidden)
    _take_default_quorum(ledger, block)
    block.finish(vocabulary.PROCESS)
    if process is None:
        ledger.refuse(directive.location, "this block has no process; add one or remove it")
        return None
    name, *parameters = process.words[1:]
    if full_command or parameters or param_match:
        end = _pattern_end(param_match, has_parameters=bool(parameters))
        run = ["pgrep", "-f", f"^{literal(' '.join(process.words[1:]))}{end}"]
    else:
        run = pgrep(name)
    if forbidden:  # only status 1 means that no process matches; "absent" is the shell's $0
        run = [SHELL, "-c", '"$@"; test $? = 1', "absent", *run]
    tracker = Tracker(directive.words[1], directive, {"run": run, **timing})
    lines = (directive, process, weight, full_command, param_match, limit, *delays)
    return _defined(ledger, tracker, weight, lines)


def _take_default_quorum(ledger: Ledger, block: Block) -> None:
    """Take `quorum 1`, and leave any other number to be reported as unsupported."""
    values = {line.words[1:] for line in block.remaining if line.keyword == "quorum"}
    if values == {("1",)}:
        for line in block.settings("quorum"):
            ledger.not_needed(line, "the default")


def _pattern_end(param_match: Directive | None, *, has_parameters: bool) -> str:
    """Return the regular expression for what may follow the configured command line.

    With `process nginx -g`, these command lines match::

        param_match          nginx -g   nginx -g x   nginx -gx
        partial              yes        yes          yes
        initial              yes        yes          no
        no mode, or absent   yes        no           no

    Without parameters and without `param_match`, any parameters may follow, as with `initial`.
    """
    mode = param_match.words[-1] if param_match else ""
    if mode == "partial":
        return ""
    is_exact = mode != "initial" and (has_parameters or param_match is not None)
    return "$" if is_exact else "( |$)"


def _defined(
    ledger: Ledger, tracker: Tracker, weight: Directive | None, lines: tuple[Directive | None, ...]
) -> Tracker:
    """Complete a definition. Its lines count as unused until a system has a check for it."""
    tracker = replace(tracker, lines=tuple(filter(None, lines)))
    for line in tracker.lines:
        ledger.not_needed(line, _UNUSED)
    if weight is None:
        return tracker
    value = ledger.number(weight, weight.words[1], -MAX_WEIGHT, MAX_WEIGHT)
    return replace(tracker, weight=int(value or 0), reverse="reverse" in weight.words)


def link(interface: str, directive: Directive) -> Tracker:
    """Return the tracker of an interface."""
    return Tracker(interface, directive, {"link": interface})


def read_tracked(ledger: Ledger, block: Block, definitions: Definitions) -> Iterator[Tracker]:
    """Take the `track_*` lists of an instance or sync group.

    :param definitions: the scripts and processes above it; keepalived knows no later ones.
    """
    for keyword in ("track_script", "track_process", "track_interface"):
        seen = set()
        for entry in block.items(keyword):
            tracker = definitions.get((keyword, entry.keyword))
            if keyword == "track_interface":
                tracker = link(ledger.interface(entry, entry.keyword), entry)
            if tracker is None:
                ledger.unsupported(
                    entry,
                    "Nothing of this name is defined above, so keepalived ignores the line, as"
                    " flip does. To use it, define it above and import again.",
                )
            elif entry.keyword in seen:
                ledger.not_needed(entry, "a duplicate")
            else:
                seen.add(entry.keyword)
                yield _with_options(ledger, replace(tracker, directive=entry))


def _with_options(ledger: Ledger, tracker: Tracker) -> Tracker:
    """Apply the `weight` and `reverse` of a `track_*` entry, which override the definition's."""
    entry = tracker.directive
    match entry.words[1:]:
        case ():
            return tracker
        case ("weight", word, *rest) if {*rest} <= {"reverse", "noreverse", "no_reverse"}:
            weight = int(ledger.number(entry, word, -MAX_WEIGHT, MAX_WEIGHT) or 0)
            reverse = "reverse" in rest if rest else tracker.reverse
            return replace(tracker, weight=weight, reverse=reverse)
    ledger.refuse(
        entry.location,
        f"expected only 'weight NUMBER [reverse]' after {quoted(entry.keyword)}; write one entry"
        " per line",
    )
    return tracker
