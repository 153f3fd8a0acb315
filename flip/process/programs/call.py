"""Hook calls: their program, arguments, environment and error messages.

The guard, a small process without Twisted, also imports this module, so it uses only a small part
of the standard library. (`dataclasses` alone would add a megabyte.)
"""

from __future__ import annotations

import errno
import os
import signal
from collections.abc import Mapping
from typing import NamedTuple

from flip.base.container import Remedy
from flip.base.durations import backoff
from flip.base.unit_names import KILL
from flip.process.programs import sudo

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# systemd sets these for the daemon alone. A hook that inherited them could act on its behalf.
PRIVATE = frozenset(
    ("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES")
)
FIRST_PAUSE = 0.5  # seconds before a failed call is retried
LONGEST_PAUSE = 30.0  # seconds
PROVIDERS = frozenset(("address",))  # these names cannot collide with an absolute path
# Ends the arguments in a record. No argument can contain NUL, and a version that does not know
# argument lists fails to start such a hook instead of running it with other arguments.
_END_OF_ARGUMENTS = "\0"
_END_OF_SERVICE = "\0service"  # between a service's record and the name of its provider
UNITS_PROGRAM = "/hooks/_units"  # ends the path of the bundled program for `units`


class Hook(NamedTuple):
    """A resolved executable, or a built-in provider.

    :ivar name: the name in the configuration, or the provider's name.
    :ivar argv: the executable, after its interpreter if it needs one, as absolute paths. Empty if
        there is no program.
    :ivar arguments: the configured arguments, which may be secret. None if the program receives
        those of the call: the data point and its config.
    :ivar service: beside a provider, the program that starts or stops the data point's service.
    """

    name: str
    argv: tuple[str, ...]
    arguments: tuple[str, ...] | None = None
    service: Hook | None = None

    @property
    def program(self) -> Hook:
        """The service beside a provider, or else this hook."""
        return self.service or self

    @property
    def units(self) -> tuple[str, ...]:
        """The systemd units that this hook controls."""
        argv = self.program.argv
        units = self.program.arguments
        if units and argv and argv[-1].endswith(UNITS_PROGRAM):
            return units
        return ()

    @property
    def provided(self) -> bool:
        """True if a built-in provider implements this hook."""
        return not self.argv and self.name in PROVIDERS

    @property
    def runnable(self) -> bool:
        """True if there is a program or a provider to call."""
        return bool(self.program.argv) or self.program.provided

    @property
    def recorded(self) -> tuple[str, ...]:
        """The hook in the form that the journal stores, which is one of these:

        - a program: its `argv`;
        - a program with configured arguments: those, `_END_OF_ARGUMENTS`, and its `argv`;
        - a provider: its name;
        - a provider with a service: the service's record, `_END_OF_SERVICE`, and the provider's
          name.
        """
        if self.service is not None:
            return (*self.service.recorded, _END_OF_SERVICE, self.name) if self.runnable else ()
        if self.arguments is not None:
            return (*self.arguments, _END_OF_ARGUMENTS, *self.argv)
        return (self.name,) if self.provided else self.argv

    @classmethod
    def of_record(cls, words: tuple[str, ...]) -> Hook:
        """Rebuild a hook from `recorded`. An empty record gives a hook that cannot be run."""
        if len(words) == 1 and words[0] in PROVIDERS:
            return cls(name=words[0], argv=())
        if words[-2:-1] == (_END_OF_SERVICE,):
            return cls(name=words[-1], argv=(), service=cls.of_record(words[:-2]))
        if _END_OF_ARGUMENTS in words:
            end = words.index(_END_OF_ARGUMENTS)
            return cls(name=words[-1], argv=words[end + 1 :], arguments=words[:end])
        return cls(name=words[-1] if words else "?", argv=words)


PROBE = Hook("probe", ())  # stands for a system's `verify` in the form of a TCP or HTTP check
VERIFY_SERVICE = "verify service"  # the key of `verify` if it does not cover the whole data point
# The event of a provider's check that the VIPs have been usable ever since their last `alive`.
CONTINUITY = "continuity"


class HookCall(NamedTuple):
    """One invocation of a hook for a data point.

    :ivar event: the kind of hook, such as "alive" or "down".
    :ivar datum: the data point's ID.
    :ivar config: the data point's config, as JSON.
    :ivar node: this node's ID.
    :ivar timeout: seconds, for all members together.
    :ivar members: the resources for which the program runs, in order; just the ID for a plain
        string. Several members form a group; see `flip.process.programs.groups`.
    :ivar undo: for a group's `alive`, the hook that rolls back if a member fails; None disables the
        rollback. For a `partial_stop`, the provider's hook.
    """

    hook: Hook
    event: str
    system: str
    datum: str
    config: str
    node: str
    timeout: float
    members: tuple[str, ...]
    undo: Hook | None = None

    @property
    def of_service(self) -> HookCall:
        """The call of the service beside a provider, which runs once for the whole data point."""
        return self._replace(hook=self.hook.program, members=(self.datum,), undo=None)

    @property
    def partial_stop(self) -> HookCall:
        """The `down` of the service alone, after which the data point must remain guarded.

        The mark is in `undo`, which guards of all versions can read and earlier ones ignore here.
        """
        return self.of_service._replace(undo=self.without_service.hook)

    @property
    def is_partial_stop(self) -> bool:
        """True for a `partial_stop`."""
        return self.event == "down" and self.undo is not None

    @property
    def with_kill(self) -> HookCall:
        """The `down` of units that first kills them; any other call is returned unchanged."""
        if self.event != "down" or not self.hook.units or self.kills:
            return self
        return self._replace(hook=self.hook._replace(arguments=(KILL, *self.hook.units)))

    @property
    def kills(self) -> bool:
        """True for the result of `with_kill`, if that has changed the call."""
        return KILL in self.hook.units

    @property
    def without_service(self) -> HookCall:
        """The call of the provider alone."""
        return self._replace(hook=self.hook._replace(service=None))

    @property
    def subject(self) -> str:
        """The data point, or its members, as named in logs and errors."""
        if self.members == (self.datum,):
            return self.datum
        return f"{', '.join(self.members)} of {self.datum}"

    @property
    def words(self) -> tuple[str, ...]:
        """The program's arguments; requires a call with one member."""
        (member,) = self.members
        return (member, self.config) if self.hook.arguments is None else self.hook.arguments

    @property
    def variables(self) -> dict[str, str]:
        """The `FLIP_*` environment variables; requires a call with one member."""
        (member,) = self.members
        return {
            "FLIP_EVENT": self.event,
            "FLIP_SYSTEM": self.system,
            "FLIP_DATUM": member,
            "FLIP_POINT": self.datum,
            "FLIP_NODE": self.node,
            "FLIP_CONFIG": self.config,
        }

    @property
    def given(self) -> bytes:
        """The content of standard input, which is empty for hooks."""
        return b""

    @property
    def frequent(self) -> bool:
        """True if the hook runs periodically, so that its output is logged at debug level."""
        return self.event == "check"


class EventCall(NamedTuple):
    """One invocation of a program that receives an event in its environment and standard input.

    :ivar event: the kind of event.
    :ivar variables: the variables added to the daemon's environment.
    :ivar given: the content of standard input.
    :ivar timeout: seconds.
    """

    hook: Hook
    event: str
    variables: Mapping[str, str]
    given: bytes
    timeout: float

    @property
    def system(self) -> str:
        """The log prefix, which takes the place of a hook's system name."""
        return "notify"

    @property
    def subject(self) -> str:
        """The program's name, as shown in logs."""
        return self.hook.name

    @property
    def words(self) -> tuple[str, ...]:
        """The program's arguments; flip adds none."""
        return self.hook.arguments or ()

    @property
    def frequent(self) -> bool:
        """Always true, so that the output is logged at debug level."""
        return True


Call = HookCall | EventCall


class HookResult(NamedTuple):
    """The result of a successful hook.

    :ivar duration: seconds from start to exit.
    """

    duration: float


def arguments(call: Call) -> list[bytes]:
    """Return the argument list for a call with one member.

    :raises UnicodeEncodeError: an argument contains an unpaired surrogate.
    """
    return [*map(os.fsencode, call.hook.argv), *(word.encode() for word in call.words)]


def environment(call: Call, inherited: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Return a program's environment: the inherited one plus the call's variables.

    :raises UnicodeEncodeError: a variable contains an unpaired surrogate.
    """
    kept = {name: value for name, value in inherited.items() if name not in _PRIVATE}
    added = {name.encode(): text.encode() for name, text in call.variables.items()}
    return {b"PATH": DEFAULT_PATH.encode(), **kept, **added}


def verdict(code: int | None) -> str | None:
    """Describe a failing exit code, or return None for success.

    :param code: negative for a signal; None if the status is unknown.
    """
    if code is None:
        return "exit status unknown (reaped by other code in this process)"
    if code == 0:
        return None
    if code > 0:
        return f"exit status {code}"
    try:
        return f"killed by {signal.Signals(-code).name}"
    except ValueError:  # a real-time signal
        return f"killed by signal {-code}"


def pause(failures: int) -> float:
    """Return the backoff in seconds after consecutive failures: 0.5, 1, 2 ... 30."""
    return backoff(failures - 1, FIRST_PAUSE, LONGEST_PAUSE)


def failed(call: Call, verdict: str, last_line: str) -> str:
    """Return the error message for a failed hook, including its last line of output."""
    text = f"{call.hook.name}: {verdict}"
    if sudo.is_denied(last_line):
        text += f", probably because {sudo.SUDO_DENIED}"
    return f"{text} (last output: {last_line})" if last_line else text


def not_started(call: Call, error: Exception) -> str:
    """Return the error message for a process that could not be started."""
    return f"{call.hook.name} cannot be started: {why_not(call, error)}"


def no_executable(call: Call) -> str:
    """Return the error message for a hook that has no program."""
    return f"{call.hook.name}: no executable is known for this hook"


def is_absent(call: Call, message: str) -> bool:
    """Return whether an error message, such as the guard's, says that there was nothing to run."""
    call = call._replace(hook=call.hook.program)
    if not call.hook.argv:
        return not call.hook.provided
    # Only the text of the error is left, so compare it with those that `why_not` would give.
    errors = (OSError(number, "") for number in (errno.ENOENT, errno.ENOEXEC, errno.EACCES))
    return any(why_not(call, error) in message for error in errors)


def why_not(call: Call, error: Exception) -> str:
    """Explain a spawn error in terms that an operator can act on."""
    path = call.hook.argv[0]
    if isinstance(error, UnicodeEncodeError):
        return f"{error.object!r:.200} contains an unpaired surrogate, which is not valid UTF-8"
    if not isinstance(error, OSError):
        return f"{error} in its path, arguments or environment"
    match error.errno:
        case errno.ENOENT:
            return f"{path} or its #! interpreter no longer exists"
        case errno.ENOEXEC:
            return f"{path} is neither a binary for this platform nor a script with a #! line"
        case errno.EACCES:
            return f"{path} is no longer executable (chmod +x {path})"
        case errno.E2BIG:
            size = sum(len(text.encode()) for text in (*call.words, *call.variables.values()))
            return f"its arguments and environment ({size} bytes) exceed the kernel's limit"
        case errno.EMFILE | errno.ENFILE:
            return f"too many open files ({Remedy.OPEN_FILES})"
        case errno.EAGAIN | errno.ENOMEM:
            return (
                f"{error.strerror} (too many processes, {Remedy.PROCESS_LIMIT}, or out of memory)"
            )
        case _:
            return f"{path}: {error.strerror}"


_PRIVATE = frozenset(name.encode() for name in PRIVATE)
