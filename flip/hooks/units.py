"""The hook `_units`, which starts, stops and checks the systemd units of one data point.

The state of a unit decides whether a job has worked. The exit status of `systemctl stop` does not:
it is 0 if processes are left over, and not 0 for a unit that does not exist.

Functions that return `Steps` are generators that run no command themselves: `status, output = yield
"start", "--", name` asks the caller to run that systemctl command. `run` does so on this host, and
the simulator on a simulated one. They read only three things directly from this host's file system:
whether systemd runs (`stop`), the control group of a unit with uncounted tasks (`populated`), and
whether the disk of a guarded mount is still to be freed (`stop`).

- A *trigger* is a socket, timer, path or target that may start other units at any time.
- A unit's parts are the units that systemd stops with it (PartOf=, BindsTo=).
- A unit's *followers* are ordered after it, so its stop job waits for theirs.
- A guarded mount has a gate and an evictor; see `flip.hooks.guarded_mounts`.
"""

from __future__ import annotations

import os
import sys
import time

from flip.base.unit_names import BETWEEN_RUNS, KILL, ORDERING_TARGET, RESTART, instance
from flip.hooks.failure import FAILED, HookError
from flip.hooks.guarded_mounts import evictor_of, gate_of, record_of

# Lists of properties, for `systemctl show`.
STATE = "LoadState,ActiveState,Result,Job,TasksCurrent,ControlGroup"
RESTART_RULES = "Restart,RestartForceExitStatus"
PROCESSES = "Type,MainPID,SubState"
PROPERTIES = f"{STATE},{RESTART_RULES},{PROCESSES},Triggers,Upholds,ConsistsOf,BoundBy,Before"
ACTIVE_STATES = ("active", "reloading", "refreshing")  # values of ActiveState
# Seconds between two queries while a unit stops.
FIRST_POLL = 0.01
LONGEST_POLL = 0.25
_POLL_GROWTH = 1.5  # the factor from one of those waits to the next
CGROUPS = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified")  # where cgroup v2 may be mounted
BOOTED = "/run/systemd/system"  # exists if systemd manages this host
# `flip cutover` creates the interface CUTOVER while it runs, and lists in the file SPARED the units
# that stay with this host's VIPs.
CUTOVER = "/sys/class/net/flip-cutover"
SPARED = "/run/flip-cutover.units"
UNKNOWN_COUNT = str(2**64 - 1)  # TasksCurrent, if systemd does not count tasks
# An automount is left out, because its stop unmounts a file system that may still be in use.
TRIGGER_TYPES = (".socket", ".timer", ".path", ".target")
ALONE = "--job-mode=ignore-dependencies"  # the job neither waits for other units nor stops them
NO_BLOCK = "--no-block"
KILL_INTERVAL = 1.0  # seconds that a killed service has for its ExecStopPost= commands

TYPE_CHECKING = False  # importing `typing` would slow down every check
if TYPE_CHECKING:
    from collections.abc import Generator

    # Yields the arguments of each systemctl command, and receives its exit status and its output.
    type Steps[T] = Generator[tuple[str, ...], tuple[int, str], T]


class Unit:
    """A unit's state, from the output of `systemctl show`."""

    def __init__(self, name: str, shown: str) -> None:
        self.name = name
        self.properties: dict[str, str] = {}
        for line in shown.splitlines():
            key, _, value = line.partition("=")
            self.properties[key] = value

    def __getitem__(self, name: str) -> str:
        return self.properties.get(name, "")

    def __str__(self) -> str:
        state = self["ActiveState"]
        if state in ("inactive", "failed") and self.populated:
            return f"{self.name} is {state}, but its processes still run"
        if state == "inactive" and self["LoadState"] != "loaded":
            return f"{self.name} is {self['LoadState'].replace('-', ' ')}"
        if state == "failed":
            return f"{self.name} is failed ({self['Result']})"
        return f"{self.name} is {state}"

    def names(self, key: str) -> list[str]:
        """Return the units that a property lists; systemctl quotes names with a backslash."""
        return self[key].replace('"', "").replace("\\\\", "\\").split()

    @property
    def parts(self) -> list[str]:
        """The units that systemd stops with this one, but perhaps after it."""
        return [*self.names("ConsistsOf"), *self.names("BoundBy")]  # reverse PartOf=, BindsTo=

    @property
    def activates(self) -> list[str]:
        """The units that this one, if it is a trigger, may start at any time."""
        if not self.name.endswith(TRIGGER_TYPES):
            return []
        return [*self.names("Triggers"), *self.names("Upholds")]

    @property
    def followers(self) -> list[str]:
        """The units that start after this one and stop before it, except for flip's own."""
        flip_prefixes = ("flip.service", "flip@")
        return [name for name in self.names("Before") if not name.startswith(flip_prefixes)]

    @property
    def guarded(self) -> bool:
        """True for a mount that `flip allow` has guarded."""
        return evictor_of(self.name) in self.followers

    @property
    def unmount_failed(self) -> bool:
        """After a stop job: true if the mount is still active because of an error."""
        return self.active and self["Result"] != "success"

    @property
    def stopping(self) -> bool:
        """True if a stop has begun, so that the unit's stop timeout applies."""
        return self["ActiveState"] == "deactivating"

    @property
    def busy(self) -> bool:
        """True if systemd has a job for the unit, or is stopping it."""
        return self["Job"] not in ("", "0") or self.stopping

    @property
    def active(self) -> bool:
        """True if the unit has started, and is not stopping or waiting for a restart."""
        return self["ActiveState"] in ACTIVE_STATES

    @property
    def recycles(self) -> bool:
        """True if systemd may restart the unit after a clean exit."""
        return self["Restart"] in ("always", "on-success") or bool(self["RestartForceExitStatus"])

    @property
    def between_runs(self) -> bool:
        """True if the unit is stopping, starting or waiting for its restart, without a failure."""
        changing = self.busy or self["ActiveState"] == "activating"
        return changing and self["Result"] in ("success", "")

    @property
    def awaits_restart(self) -> bool:
        """True if the unit has exited, and systemd has yet to restart it."""
        # A unit that is really starting has a job. During RestartSec, it has none.
        return self["ActiveState"] == "activating" and not self.busy

    @property
    def stopped(self) -> bool:
        """True if nothing of the unit runs or is about to."""
        idle = self["ActiveState"] in ("inactive", "failed") and not self.busy
        return idle and not self.populated

    @property
    def killable(self) -> bool:
        """True for a service whose processes still run, unless only its stop command can end it.

        A oneshot service without a main process stands for something outside its control group,
        such as a container. Killing its stop command would leave that active permanently.
        """
        is_wrapper = self["Type"] == "oneshot" and self["MainPID"] == "0"
        needs_stop_command = is_wrapper and self["SubState"] in ("exited", "stop", "stop-post")
        return self.name.endswith(".service") and not self.stopped and not needs_stop_command

    @property
    def populated(self) -> bool:
        """True if processes remain in the unit's control group."""
        tasks = self["TasksCurrent"]
        group = self["ControlGroup"]
        if tasks.isdigit() and tasks != UNKNOWN_COUNT:
            return tasks != "0"
        if not group:
            return False
        for root in CGROUPS:
            try:
                with open(f"{root}{group}/cgroup.events", "rb") as events:
                    return b"populated 1" in events.read()
            except OSError:
                continue
        return False


def main(event: str, datum: str, arguments: list[str]) -> int:
    """Handle `alive`, `down` or `check`, and return the exit status."""
    units = [unit for unit in arguments if unit not in (KILL, RESTART)]
    if event == "down" and _spared().issuperset(units):
        return 0
    if RESTART in arguments and _spared().issuperset(units):
        arguments = units  # `vip_first` misses their VIPs, but the cutover has kept those up
    try:
        run(handle(event, datum, arguments), kills=KILL in arguments)
    except HookError as failure:
        print(failure, file=sys.stderr)
        return failure.status
    return 0


def _spared() -> set[str]:
    """Return the units that must keep running, because a cutover is in progress."""
    try:
        with open(SPARED) as file:
            return set(file.read().split()) if os.path.exists(CUTOVER) else set()
    except OSError:
        return set()


def run[T](steps: Steps[T], *, kills: bool = False) -> T:
    """Run the commands of `steps` on this host, and return its result.

    A "stop" without options is not run literally. `systemctl stop` does not wait for the unit's
    parts, and during a shutdown its job waits for flip's exit, so `_await_stop` takes its place.

    :param kills: whether such a stop keeps killing the unit while it waits.
    """
    try:
        command = next(steps)
        while True:
            is_ordinary_stop = command[:2] == ("stop", "--")
            if is_ordinary_stop:
                unit_name = command[-1]
                command = steps.send(_await_stop(unit_name, kills=kills))
            elif command[0] == "kill":
                command = steps.send(_kill_and_report(command))
            else:
                command = steps.send(systemctl(*command))
    except StopIteration as end:
        result: T = end.value
        return result


def _kill_and_report(command: tuple[str, ...]) -> tuple[int, str]:
    """Run `systemctl kill`, and print its outcome for the log."""
    status, output = systemctl(*command)
    names = ", ".join(command[command.index("--") + 1 :])
    if status:
        print(f"cannot kill {names}: {first_line(output)}", file=sys.stderr, flush=True)
    else:
        print(f"killed {names}", file=sys.stderr, flush=True)
    return status, output


def handle(event: str, datum: str, arguments: list[str]) -> Steps[None]:
    """Handle `alive`, `down` or `check`; raise `HookError` on failure.

    :param datum: the data point, which becomes the instance name of each template.
    :param arguments: the units in start order. Those after `RESTART` are stopped first. With
        `KILL`, all are killed first.
    """
    names = [instance(unit, datum) for unit in arguments if unit not in (KILL, RESTART)]
    if KILL in arguments:
        yield from kill(names)
    if event == "down":
        yield from stop(names)
    elif RESTART in arguments:
        yield from stop(names[arguments.index(RESTART) :])
    if event == "alive":
        yield from start(names)
    elif event != "down":  # "check"
        yield from check(names)


def start(names: list[str]) -> Steps[None]:
    """Start the units in order, from the first that is not active.

    Later units are stopped first, because they have been running without that one. So are the
    earlier triggers that could start them again too soon.

    For web.socket, db.service and web.service, of which only db.service is inactive, this stops
    web.socket and web.service, and then starts all three in order.
    """
    units = yield from states(names)
    first_inactive = next((at for at, unit in enumerate(units) if not unit.active), len(units))
    earlier = units[:first_inactive]
    remaining = units[first_inactive:]
    later = remaining[1:]  # those after the first inactive unit
    running_later = [unit.name for unit in later if not unit.stopped]
    triggers = [unit for unit in earlier if set(unit.activates).intersection(running_later)]
    yield from _stop_triggers(triggers)
    yield from stop(running_later)
    if remaining and remaining[0].awaits_restart:
        # A start would wait for RestartSec, which prolongs the outage and delays a quarantine.
        yield "stop", ALONE, "--", remaining[0].name
    # All gates open first, because a unit may pull in a mount that is listed after it.
    for unit in units:
        if unit.guarded:
            yield from _open_gate(unit)
    for unit in (*triggers, *remaining):
        yield from _start_unit(unit)
    final_states = yield from states(names)
    _require_active(final_states)


def _open_gate(mount: Unit) -> Steps[None]:
    """Let a guarded mount start. An active one also needs that after a failed unmount."""
    gate = gate_of(mount.name)
    status, output = yield "start", "--", gate
    if status and not mount.active:
        raise HookError(f"cannot start {gate}: {first_line(output)}")


def _start_unit(unit: Unit) -> Steps[None]:
    if unit["ActiveState"] == "failed":
        yield "reset-failed", "--", unit.name  # or its start limit may refuse the job
    status, output = yield "start", "--", unit.name
    if status:
        raise HookError(f"cannot start {unit.name}: {first_line(output)}")


def kill(names: list[str]) -> Steps[None]:
    """Kill the services among the units, their parts and what they trigger, all at once.

    There is no time left to keep the order. A refusal is no error, because the ordinary stop that
    follows may still succeed.
    """
    units = yield from states(names)
    related = [name for unit in units for name in (*unit.parts, *unit.names("Triggers"))]
    units += yield from states([name for name in related if name not in names])
    services = [unit.name for unit in reversed(units) if unit.killable]
    if services:
        yield "stop", NO_BLOCK, "--", *services  # first, or systemd might restart them
        yield "kill", "--signal=SIGKILL", "--", *services


def stop(names: list[str]) -> Steps[None]:
    """Stop the units in reverse order, up to the first that does not stop.

    Triggers are stopped twice. First each stops `ALONE`, so that it cannot start a stopped unit
    again. That leaves the units which depend on it running, so it gets an ordinary stop at its
    place in the order. The unit that it triggers may still run, and is stopped next.
    """
    try:
        units = yield from states(names)
    except HookError:
        if os.path.isdir(BOOTED):
            raise
        return  # without systemd, no unit can be active
    triggers = [unit for unit in units if unit.activates and not unit.stopped]
    yield from _stop_triggers(triggers)
    for unit in reversed(units):
        if unit in triggers:
            yield from _stop_unit(unit.name)
        else:
            yield from _stop_if_running(unit.name)
        for triggered in unit.names("Triggers"):
            yield from _stop_if_running(triggered)
        if unit.guarded and (not unit.stopped or os.path.exists(record_of(unit.name))):
            yield from _free_disk(unit.name)
    final_states = yield from states(names)
    for unit in final_states:
        if not unit.stopped:
            raise HookError(f"{unit.name} was started again; see journalctl -u '{unit.name}'")


def _free_disk(mount: str) -> Steps[None]:
    """End whatever still holds the disk of a guarded mount that has stopped."""
    evictor = evictor_of(mount)
    status, _ = yield "start", ALONE, "--", evictor
    if status:
        raise HookError(
            f"cannot stop {mount}: its disk is still in use; see journalctl -u '{evictor}'"
        )


def _stop_triggers(triggers: list[Unit]) -> Steps[None]:
    """Stop triggers, but not yet the services that require them."""
    for trigger in reversed(triggers):
        status, output = yield "stop", ALONE, "--", trigger.name
        if status:
            (current,) = yield from states([trigger.name])
            if current.active:
                raise HookError(f"cannot stop {trigger.name}: {first_line(output)}")


def _stop_if_running(name: str) -> Steps[None]:
    """Request no job for a stopped unit, so that a node without permission can drop its claim."""
    running = yield from _first_unstopped(name)
    if running is not None:
        yield from _stop_unit(name)


def _stop_unit(name: str) -> Steps[None]:
    """Stop a unit, and raise `HookError` if it or one of its parts still runs."""
    status, output = yield "stop", "--", name  # `run` turns this into `_await_stop`
    running = yield from _first_unstopped(name)
    if running is not None and running.guarded and running.unmount_failed and not status:
        yield from _unmount_without_users(running.name)
        running = yield from _first_unstopped(name)
    if running is not None:
        reason = first_line(output) if status else f"{running}; see journalctl -u '{running.name}'"
        raise HookError(f"cannot stop {name}: {reason}")


def _unmount_without_users(mount: str) -> Steps[None]:
    """End the processes that keep a guarded mount busy, and stop it again."""
    evictor = evictor_of(mount)
    eviction_status, _ = yield "start", ALONE, "--", evictor  # `ALONE` works during a shutdown
    yield "stop", "--", mount
    (unit,) = yield from states([mount])
    if unit.stopped:
        yield "reset-failed", "--", mount  # or the first attempt leaves the host "degraded"
    elif eviction_status:
        raise HookError(
            f"cannot stop {mount}: its users were not ended; see journalctl -u '{evictor}'"
        )


def _first_unstopped(name: str) -> Steps[Unit | None]:
    """Return the first of a unit and its parts that has not stopped, or None."""
    (unit,) = yield from states([name])
    parts = yield from states(unit.parts)
    return next((candidate for candidate in (unit, *parts) if not candidate.stopped), None)


def _await_stop(name: str, *, kills: bool) -> tuple[int, str]:
    """Do what `systemctl stop` does, but also wait for the parts, and work during a shutdown.

    If systemctl has refused the request, wait only while a stop is running, because a job that is
    merely queued may be waiting for flip's exit.

    :param kills: whether to kill the unit after each `KILL_INTERVAL`.
    """
    (requested,) = show([name])
    names = [name, *requested.parts, ORDERING_TARGET]
    delay = FIRST_POLL
    next_kill = time.monotonic() + KILL_INTERVAL
    result = systemctl("stop", NO_BLOCK, "--", name)
    while True:
        *units, target = show(names)
        if not any(unit.busy for unit in units):
            return result
        if target.busy:  # systemd is stopping the target, so the host is shutting down
            newer_result = _overtake_shutdown(units)
            if newer_result is not None:
                result = newer_result
        if _has_failed(result) and not _stop_is_running(units):
            return result
        if kills and time.monotonic() >= next_kill:
            run(kill([name]))
            next_kill = time.monotonic() + KILL_INTERVAL
        time.sleep(delay)
        delay = min(_POLL_GROWTH * delay, LONGEST_POLL)


def _overtake_shutdown(units: list[Unit]) -> tuple[int, str] | None:
    """Start the stop jobs that a shutdown of the host holds back until flip has exited.

    `flip allow` orders the units before flip, so flip would otherwise wait for a job that waits for
    flip. A job still waits for a follower that is stopping by itself, such as a user of a mount.

    :returns: the first successful result of systemctl, or else the first; None if no job was due.
    """
    results = []
    for unit in units:
        queued = unit.busy and not unit.stopping
        if queued and not any(later.stopping for later in show(unit.followers)):
            results.append(systemctl("stop", NO_BLOCK, ALONE, "--", unit.name))
    for result in results:
        if not _has_failed(result):
            return result
    return results[0] if results else None


def _has_failed(result: tuple[int, str]) -> bool:
    status, _output = result
    return status != 0


def _stop_is_running(units: list[Unit]) -> bool:
    """Return whether one of the units is stopping, or any unit that their jobs wait for."""
    pending = {unit.name for unit in units}
    seen: set[str] = set()
    while pending:
        busy = [unit for unit in show(sorted(pending)) if unit.busy]
        if any(unit.stopping for unit in busy):
            return True
        seen |= pending
        pending = {name for unit in busy for name in unit.followers} - seen
    return False


def check(names: list[str]) -> Steps[None]:
    """Raise `HookError` if systemd reports a unit that is not active.

    The error has the status `BETWEEN_RUNS` if the units are only being restarted after a clean
    exit.

    It is no failure if systemd does not answer: the node could neither restart nor stop the units,
    so it would only take the VIPs from a service that may work. `flip.units.survey` reports that
    case.
    """
    try:
        units = yield from states(names)
    except HookError:
        return
    _require_active(units)
    # Any unit that is not active now is one that `_require_active` has excused.
    if restarting := [str(unit) for unit in units if not unit.active]:
        raise HookError("; ".join(restarting), BETWEEN_RUNS)


def _require_active(units: list[Unit]) -> None:
    """Raise `HookError` for the units that are not active, unless a clean restart explains that.

    The restart of one unit extends to those that require it, so it excuses all that are
    `between_runs`.
    """
    if any(unit.recycles for unit in units):
        units = [unit for unit in units if not unit.between_runs]
    if inactive := [str(unit) for unit in units if not unit.active]:
        raise HookError("; ".join(inactive))


def show(names: list[str]) -> list[Unit]:
    """Return the state of each unit on this host."""
    return run(states(names))


def states(names: list[str]) -> Steps[list[Unit]]:
    """Return the state of each unit."""
    if not names:
        return []
    status, output = yield ("show", f"--property={PROPERTIES}", "--", *names)
    sections = output.strip().split("\n\n")
    if status or len(sections) != len(names):
        raise HookError(f"cannot read the state of {', '.join(names)}: {first_line(output)}")
    return [Unit(name, section) for name, section in zip(names, sections, strict=True)]


def systemctl(*arguments: str) -> tuple[int, str]:
    """Run systemctl until it exits, and return its exit status and all of its output."""
    reader, writer = os.pipe()
    outputs = [(os.POSIX_SPAWN_DUP2, writer, target) for target in (1, 2)]  # stdout, stderr
    command = ["systemctl", "--no-ask-password", "--no-pager", *arguments]
    with open(reader, errors="replace") as pipe:
        try:
            pid = os.posix_spawnp(command[0], command, os.environ, file_actions=outputs)
        except OSError as error:
            return FAILED, f"cannot run systemctl: {error.strerror}"
        finally:
            os.close(writer)
        output = pipe.read()
    _, wait_status = os.waitpid(pid, 0)
    return os.waitstatus_to_exitcode(wait_status), output


def first_line(output: str) -> str:
    """Return the reason in the output of a command that has failed."""
    lines = (line for line in output.splitlines() if line and not line.startswith("Warning"))
    return next(lines, "systemctl gave no reason")
