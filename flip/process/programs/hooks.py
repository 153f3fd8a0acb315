"""Resolves the hook names in the configuration to executables."""

from __future__ import annotations

import codecs
import importlib.util
import json
import os
import re
import stat
import sys
from collections.abc import Iterator, Mapping
from functools import cache, partial
from itertools import chain
from pathlib import Path

from flip.config import Config, Problem, System
from flip.config.changes.disclosure import public_program
from flip.config.declarations import executable
from flip.config.locations import JsonPath, ValidationIssue, printable
from flip.config.sections.keepalived_notify import hook_key, programs_of
from flip.config.sections.secret_files import secret_file_warnings
from flip.config.sections.webhook_formats import format_warnings
from flip.config.values import UNITS_HOOK, Program
from flip.errors import ConfigError, HookNotFound
from flip.process.programs.call import PROBE, VERIFY_SERVICE, Hook
from flip.process.programs.users import launcher

OWN = Path(__file__).resolve().parents[2] / "hooks"  # the bundled hooks
# A node adopts a resource only if the path of its hook is unchanged. The package moves its
# code with each upgrade, so it names a permanent path.
if (OWN / "location").is_symlink():
    OWN = (OWN / "location").readlink()
FIRST_LINE = 256  # bytes; Linux reads no more of a `#!` line

_PYTHON_FLAGS = "-IS"  # for the bundled hooks; they halve the time that Python needs to start
_SHELL_SYNTAX = re.compile(r"[|&;<>$`*?(\n]|^\w+=|^!|(^|\s)~")


def find_hook(
    hook: Program, *, base: Path, hook_dir: Path | None, path: str, user: str | None = None
) -> Hook:
    """Find a hook: as a path, beside the configuration, in `hook_dir`, on PATH, or bundled.

    A name with a slash is never looked up on PATH. A file beside the configuration or in `hook_dir`
    that cannot be run ends the search, because the operator meant that file and must not silently
    get a different one.

    :param hook: for an argument list, the first item is looked up.
    :param base: the directory of the configuration file.
    :param path: the value of PATH. Relative entries are skipped, because they depend on the
        daemon's working directory.
    :param user: the user to run it as, if not the daemon's; see `launcher`.
    :raises HookNotFound: no runnable file was found; lists each location with the reason.
    """
    name = executable(hook)
    arguments = None if isinstance(hook, str) else hook[1:]
    if name == UNITS_HOOK:  # the bundled program behind `units`; its arguments are the units
        return Hook("units", _argv(OWN / name), arguments)
    refused = []
    for place, ends_search in _candidates(name, base, hook_dir, path):
        reason = _refusal(place, user)
        if reason is None:
            if arguments == () and _is_own(place):  # a list of only the name passes no arguments
                raise HookNotFound(f'{name} needs DATUM and CONFIG; write "{name}", not a list.')
            prefix = () if user is None else launcher(user, place)
            return Hook(name, (*prefix, *_argv(place)), arguments)
        refused.append(f"{place} {reason}")
        if ends_search and os.path.isfile(place):
            break
    else:  # no file has ended the search, so the name may be a command line
        if (advice := _as_list(name, arguments)) is not None:
            raise HookNotFound(advice)
    raise HookNotFound(f"{name!r}: {'; '.join(refused) or 'not a valid file name'}.")


def _as_list(name: str, arguments: tuple[str, ...] | None) -> str | None:
    """Return advice if the name of a missing program looks like a command line."""
    if "://" in name:
        return (
            "Give the name or path of a program, not a URL or a command line. Write arguments as"
            ' a list: ["curl", "-f", "URL"].'
        )
    public = public_program(name)
    missing = f"No program is named {public!r}"
    if len(name.split()) < 2:
        if "=" in name:
            return f'{missing}. To set a variable, write ["env", "NAME=VALUE", "PROGRAM"].'
        return None if public == name else f"{missing}."
    if arguments:
        return f"{missing}; write each argument as a separate item of the list."
    program = public_program(name.split()[0])
    words = ["sh", "-c", "COMMAND"] if _SHELL_SYNTAX.search(name) else [program, "ARGUMENT"]
    written = printable(json.dumps(words, ensure_ascii=False))
    return f"{missing}. To pass arguments, write a list: {written}."


def is_own(hook: Hook) -> bool:
    """Return whether a hook is bundled with flip, and its `down` is thus idempotent."""
    return bool(hook.argv) and _is_own(Path(hook.argv[-1]))


def is_bundled(hook: Hook) -> bool:
    """Like `is_own`, but also for a recorded hook of an installation that was elsewhere."""
    return hook.argv[1:-1] == (_PYTHON_FLAGS,)


def find_hooks(config: Config, path: str) -> dict[str, dict[str, Hook]]:
    """Resolve the hooks or provider of each of this node's systems, by system and event.

    Every system has "alive" and "down". It has "verify", "check", "on_acquire" and "on_release" if
    a program or the provider implements them, and a key for each of its notify scripts.

    :param path: the value of PATH.
    :raises ConfigError: lists every hook that cannot be found or executed.
    """
    hooks, problems = search_hooks(config, path)
    if problems:
        raise ConfigError(str(config.path), tuple(chain.from_iterable(problems.values())))
    return hooks


def search_hooks(
    config: Config, path: str
) -> tuple[dict[str, dict[str, Hook]], dict[str, tuple[Problem, ...]]]:
    """Resolve hooks like `find_hooks`, with a `missing_hook` for each that cannot be run.

    :returns: the hooks, and the problems by system; "" has those of the node-wide notify program.
    """
    hooks: dict[str, dict[str, Hook]] = {}
    faults: list[ValidationIssue] = []
    find = cache(partial(find_hook, base=config.path.parent, hook_dir=config.hook_dir, path=path))
    for name in config.me.systems:
        system = config.systems[name]
        hooks[name] = {}
        users = script_users(system, config.id)
        for event, setting, hook in (*wanted_programs(system), *programs_of(system, config.id)):
            try:
                hooks[name][event] = find(hook, user=users.get(event))
            except HookNotFound as error:
                hooks[name][event] = missing_hook(executable(hook))
                faults.append(ValidationIssue(("cluster", "system", name, *setting), str(error)))
        hooks[name] = with_built_in(system, hooks[name])
        faults += _unrunnable_checks(system, config.path.parent)
    problems: dict[str, tuple[Problem, ...]] = {}
    _, notify_faults = _notified(config, path)
    for fault in (*faults, *notify_faults):
        # The path of a system's setting begins with ("cluster", "system", NAME).
        name = str(fault.path[2]) if fault.path[0] == "cluster" else ""
        problems[name] = (*problems.get(name, ()), fault.problem)
    return hooks, problems


def missing_hook(name: str) -> Hook:
    """Return a hook that fails without starting a process, in place of a missing program."""
    return Hook(f"{public_program(name)} (missing)", ())


def find_notified(config: Config, path: str) -> dict[str, Hook]:
    """Resolve the notify programs by system; the key "" holds the node-wide program.

    Programs that `find_hooks` rejects are omitted.
    """
    hooks, _ = _notified(config, path)
    return hooks


def _notified(config: Config, path: str) -> tuple[dict[str, Hook], list[ValidationIssue]]:
    """Return the notify programs by system, and the errors of those that cannot be run."""
    wanted: list[tuple[str, JsonPath, Program | None]] = [("", ("notify",), config.notify)]
    for name in config.me.systems:
        wanted.append((name, ("cluster", "system", name, "notify"), config.systems[name].notify))
    hooks = {}
    faults = []
    for name, place, program in wanted:
        if program is not None:
            try:
                hooks[name] = find_hook(
                    program, base=config.path.parent, hook_dir=config.hook_dir, path=path
                )
            except HookNotFound as error:
                faults.append(ValidationIssue(place, str(error)))
    return hooks, faults


def alert_warnings(config: Config, path: str) -> Iterator[ValidationIssue]:
    """Yield a warning for each file or URL of `alert` that is unusable here; none is an error."""
    if config.alert is None:
        return
    yield from secret_file_warnings(config.alert, config.id)
    yield from format_warnings(config.alert)
    if config.alert.run is None:
        return
    try:
        find_hook(config.alert.run, base=config.path.parent, hook_dir=config.hook_dir, path=path)
    except HookNotFound as error:
        message = f"{config.id} cannot deliver alerts to this program: {error.details}"
        yield ValidationIssue(("alert", "run"), message)


def _unrunnable_checks(system: System, base: Path) -> Iterator[ValidationIssue]:
    """Yield an error for each health check whose prerequisites this host lacks."""
    for check in system.probed:
        path = system.place_of(check)
        if check.uses_tls and importlib.util.find_spec("OpenSSL") is None:
            message = "an https check requires pyOpenSSL; run 'pip install pyOpenSSL'"
            yield ValidationIssue((*path, "http"), message)
        if check.ca_file is not None and (reason := _without_certificate(base / check.ca_file)):
            yield ValidationIssue((*path, "ca_file"), f"{base / check.ca_file} {reason}")
        if check.kind == "link" and sys.platform != "linux":
            yield ValidationIssue((*path, "link"), "requires Linux; use a run check instead")


def _without_certificate(file: Path) -> str | None:
    """Return why a file provides no certificate, or None if it seems to."""
    try:
        if not stat.S_ISREG(file.stat().st_mode):  # opening a FIFO would block
            return "is not a regular file"
        has_certificate = b"CERTIFICATE-----" in file.read_bytes()
    except OSError as error:
        return f"cannot be read ({error.strerror})"
    except UnicodeEncodeError:
        return "is not a valid file name"
    return None if has_certificate else "has no certificate in PEM format"


def with_built_in(system: System, programs: Mapping[str, Hook]) -> dict[str, Hook]:
    """Return a system's resolved programs together with the hooks that flip implements."""
    hooks = dict(programs)
    if system.provider is not None:
        for event in ("alive", "down", "verify"):
            hooks[event] = Hook(system.provider, (), service=programs.get(event))
    if system.verify_check is not None:
        hooks.setdefault(VERIFY_SERVICE, PROBE)
    return hooks


def wanted_programs(system: System) -> Iterator[tuple[str, JsonPath, Program]]:
    """Yield the event, the setting's path and the name of each of a system's programs."""
    if system.runs_programs:
        yield "alive", ("alive",), system.alive
        yield "down", ("down",), system.down
    if system.verify is not None:
        # With a provider or units, the program does not cover the whole data point.
        event = VERIFY_SERVICE if system.provider or system.units else "verify"
        yield event, ("verify",), system.verify
    if system.verify_check is not None and system.verify_check.kind == "run":
        yield VERIFY_SERVICE, ("verify", "run"), system.verify_check.program
    for setting, program in (("on_acquire", system.on_acquire), ("on_release", system.on_release)):
        if program is not None:
            yield setting, (setting,), program
    for check in system.checks:
        if check.kind == "run":
            within_system = system.place_of(check)[3:]  # without ("cluster", "system", NAME)
            yield check.hook_key, (*within_system, "run"), check.program


def script_users(system: System, server: str) -> dict[str, str]:
    """Return the `user` of each of a server's programs that has one, by the key of its hook."""
    users = {check.hook_key: check.user for check in system.checks}
    for index, entry in enumerate(system.keepalived_notify):
        if not entry.servers or server in entry.servers:
            users |= {hook_key(index, setting): entry.user for setting in entry.programs}
    return {key: user for key, user in users.items() if user is not None}


def _candidates(
    hook: str, base: Path, hook_dir: Path | None, path: str
) -> Iterator[tuple[Path, bool]]:
    """Yield the candidate paths in order, each with whether a file there ends the search."""
    if not hook or not _is_file_name(hook):
        return
    if os.path.isabs(hook):
        yield Path(hook), True
        return
    for directory in (base, hook_dir):
        if directory is not None:
            yield Path(os.path.abspath(directory / hook)), True
    if "/" not in hook:
        for entry in path.split(os.pathsep):
            if os.path.isabs(entry):
                yield Path(entry, hook), False
        # The directory also has modules and internal programs, which are not hooks.
        if not hook.startswith((".", "_")) and not hook.endswith(".py"):
            yield OWN / hook, False


def _is_file_name(hook: str) -> bool:
    try:
        return b"\0" not in os.fsencode(hook)
    except UnicodeEncodeError:  # an unpaired surrogate, such as \ud800 in JSON
        return False


def _refusal(place: Path, user: str | None = None) -> str | None:
    """Return the reason why a file cannot be run as a hook, or None if it can."""
    try:
        mode = place.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        if place.is_symlink():
            return f"is a link to {os.readlink(place)}, which does not exist"
        return "does not exist"
    except OSError as error:
        return f"cannot be accessed ({error.strerror})"
    if stat.S_ISDIR(mode):
        return "is a directory"
    if not stat.S_ISREG(mode):
        return "is not a regular file"
    if not mode & (stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH):
        return f"is not executable (chmod +x {place})"
    if user is None and not os.access(place, os.X_OK):  # `launcher` tests any other user
        return (
            f"cannot be executed by user {os.getuid()} (check its mode, {stat.S_IMODE(mode):o},"
            " and whether its file system is mounted noexec)"
        )
    return None if _is_own(place) else _unrunnable(place)


def _unrunnable(place: Path) -> str | None:
    """Detect a problem that exec would otherwise report only during a failover, and tersely."""
    try:
        with place.open("rb") as file:
            start = file.read(FIRST_LINE)
    except PermissionError:
        return None  # an execute-only binary
    except OSError as error:
        return f"cannot be read ({error.strerror})"
    if not start:
        return "is empty"
    if start.startswith(codecs.BOM_UTF8):
        return (
            "begins with a byte order mark, which hides its #! line (save it as UTF-8 without BOM,"
            " or fix with: sed -i '1s/^\\xef\\xbb\\xbf//; s/\\r$//')"
        )
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "begins with the byte order mark of UTF-16 (save it as UTF-8 without BOM)"
    if not start.startswith(b"#!"):
        # A NUL byte indicates a binary, which only the kernel can validate.
        return None if b"\0" in start else "is a script without a #! line such as #!/bin/sh"
    line = start[2:].split(b"\n", 1)[0]
    words = line.split()
    interpreter = os.fsdecode(words[0]) if words else ""
    if line.endswith(b"\r"):
        return "has Windows (CR LF) line endings (fix with: sed -i 's/\\r$//')"
    if not os.path.isabs(interpreter):
        return f"names the interpreter {interpreter!r}, which is not an absolute path"
    if not os.access(interpreter, os.X_OK):
        return f"needs the interpreter {interpreter}, which does not exist or is not executable"
    return None


def _is_own(place: Path) -> bool:
    """Return whether a file is a bundled hook that the daemon's interpreter can run."""
    return place.parent == OWN and bool(sys.executable)


def _argv(place: Path) -> tuple[str, ...]:
    if _is_own(place):
        # The daemon's interpreter is known to exist, whereas /usr/bin/env may not find python3 or
        # support -S.
        return (sys.executable, _PYTHON_FLAGS, str(place))
    return (str(place),)
