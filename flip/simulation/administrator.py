"""A simulated operator who reconfigures the cluster with the production commands.

`World` passes it the changes that a schedule asks for. Each change is a task: a generator that
yields whenever it has to wait. Every `PACE` seconds, the oldest task runs until its next yield. A
file is the JSON of a configuration file, and a revision is a configuration that the nodes have
committed by consensus.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Code
from flip.cloud.worker.messages import FOREIGN
from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.revision import Values, fingerprint, local, shared
from flip.config.build import layout
from flip.config.changes.disabled import flags_of, with_flags, with_kept_flags
from flip.config.resources import system_origins
from flip.config.values import ERA
from flip.errors import CannotMove, EditConflict, FlipError
from flip.node.reconfiguration.config_commands import IN_FORCE
from flip.node.reconfiguration.disable_progress import STOPPED
from flip.node.reconfiguration.file_watch import summary
from flip.simulation.cloud import NOBODY, STRANGER
from flip.simulation.daemon import SimulatedNode
from flip.simulation.environment import Environment
from flip.simulation.machine import Machine
from flip.simulation.method import Method

PACE = 0.25  # seconds between actions
_AFTER_RECOVERY = 2.0  # seconds before a repeated change can count as lost again
_BETWEEN_POLLS = 0.5  # seconds between the requests of `flip disable` and `flip enable`
_BETWEEN_RESTARTS = 1.0  # seconds
_AFTER_RESTARTS = 3.0  # seconds for the restarted nodes to commit the file

File = Mapping[str, Any]
Task = Iterator[None]  # yields whenever it waits
_Answer = Generator[None, None, Any]  # a task that returns the result of a command


class Administrator:
    """An operator who makes changes in order, starts added nodes and stops removed ones.

    Failed commands are retried. An acknowledged change is repeated only if the cluster may
    legitimately have lost it, so `done` stays false after any other loss.

    :param install: creates the machine for a new server, given its ID and configuration file.
    :ivar stopped: the systems that `flip disable` has reported as stopped, and that must stay so.
    """

    def __init__(
        self, world: Environment[Machine], file: File, install: Callable[[str, File], None]
    ) -> None:
        self._world = world
        self._install = install
        self._rng = random.Random(f"{world.seed} administrator")
        self._tasks: deque[Task] = deque()
        self._ticking = False  # from the first task on
        self._file = file  # the latest one
        self._set_goal(shared(file))
        self.stopped: set[str] = set()
        self._renamed: dict[str, str] = {}  # the present name of a system, by each former one
        # Facts about the last change, which `_change` resets as it begins.
        self._refusals: set[str] = set()  # why nodes rejected the current change
        self._lagging: set[str] = set()  # the nodes that had not accepted the previous file
        # Each machine's node when the last change began.
        self._nodes_at_change: dict[str, object] = {}
        self._force = False  # whether the last change is forced

    @property
    def done(self) -> bool:
        """True if all nodes run the latest file and no task is pending."""
        return not self._tasks and all(map(self._is_current, self._world.machines.values()))

    @property
    def file(self) -> File:
        """The file that the operator has deployed last."""
        return self._file

    def change(self, method: Method, file: File | None = None) -> None:
        """Queue a change behind all earlier ones; without `file`, drop the previous key."""
        self._queue(self._drop_key() if file is None else self._change(method, file))

    def move(self, name: str, target: str) -> None:
        """Queue a `flip move` behind all earlier changes."""
        self._queue(self._move({"name": name, "target": target}))

    def set_disabled(self, system: str, *, disabled: bool) -> None:
        """Queue a `flip disable` or `flip enable` behind all earlier changes."""
        self._queue(self._disable(system) if disabled else self._enable(system))

    def _set_goal(self, cluster_wide: Values) -> None:
        """Set the expected settings: those of the latest file, and the flags of `flip disable`."""
        self._goal = cluster_wide
        self._fingerprint = fingerprint(cluster_wide)

    def _queue(self, task: Task) -> None:
        self._tasks.append(task)
        if not self._ticking:
            self._ticking = True
            self._tick()

    def _tick(self) -> None:
        self._world.schedule(PACE, self._tick)
        self._stop_or_restart_nodes()
        if not self._tasks and not self.done and self._may_have_lost_change():
            self._tasks.append(self._recover())
        if self._tasks:
            try:
                next(self._tasks[0])
            except StopIteration:  # the task has finished
                self._tasks.popleft()

    def _change(self, method: Method, file: File) -> Task:
        """Make a file the goal, bring it into the cluster by `method`, and deploy it everywhere."""
        self._refusals.clear()
        self._lagging = {
            machine.id for machine in self._members() if not self._has_accepted(machine)
        }
        self._nodes_at_change = {machine.id: machine.node for machine in self._members()}
        self._force = method is Method.FORCE
        goal = with_kept_flags(shared(file), self._goal)
        self._follow_systems(goal)
        if method in (Method.APPLY, Method.FORCE):
            yield from self._apply(file)  # while the goal is still the old file, for `_align`
        self._file = file
        self._set_goal(goal)
        if method is Method.RELOAD:
            yield from self._reload_all()
        elif method is Method.RESTART:
            yield from self._restart_all()
        self._deploy()

    def _move(self, request: File) -> Task:
        """Try a move once; unless it is impossible, adopt the file that the cluster then has."""
        self._refusals.clear()
        while not (running := self._usable_members()):
            yield
        machine = self._rng.choice(running)
        result = yield from self._command(
            machine, lambda node: node.parts.move_command.commit(request)
        )
        if isinstance(result, CannotMove):
            return
        cluster_wide = None
        while cluster_wide is None:  # ask again if too few nodes have responded
            cluster_wide = yield from self._ask(_confirmed_file)
            if isinstance(cluster_wide, FlipError) and self._any_committed():
                cluster_wide = None  # that node has missed the first revision
        if isinstance(cluster_wide, dict):  # otherwise it is the command's error
            self._file = {**cluster_wide, **local(self._file)}
            self._set_goal(cluster_wide)

    def _follow_systems(self, goal: Values) -> None:
        """Record the systems that a new goal renames, and which of them must stay stopped."""
        flags = flags_of(goal)
        origins = system_origins(layout(self._goal).systems, layout(goal).systems)
        renamed = {old: new for new in origins for old in origins[new] if old not in flags}
        earlier = {old: renamed.get(new, new) for old, new in self._renamed.items()}
        self._renamed = {old: new for old, new in (earlier | renamed).items() if old not in flags}
        self.stopped = {*filter(flags.get, (renamed.get(name, name) for name in self.stopped))}

    def _disable(self, system: str) -> Task:
        """Disable a system, and follow its stop for as long as no other task waits."""
        name = self._renamed.get(system, system)
        revision = yield from self._commit_flag(name, disabled=True)
        request = {"system": name, "disabled": True, "revision": revision}
        while revision is not None and len(self._tasks) == 1:
            progress = yield from self._ask(
                lambda node: node.parts.disable_command.progress(request)
            )
            if isinstance(progress, dict) and progress["state"] == STOPPED:
                self._world.note(f"flip disable reports that {name} has stopped")
                self.stopped.add(name)
                return
            yield from self._sleep(_BETWEEN_POLLS)

    def _enable(self, system: str) -> Task:
        name = self._renamed.get(system, system)
        self.stopped.discard(name)
        yield from self._commit_flag(name, disabled=False)

    def _commit_flag(self, name: str, *, disabled: bool) -> _Answer:
        """Retry a command until it is committed; return the revision, if the system exists."""
        if name not in flags_of(self._goal):
            return None
        self._refusals.clear()
        request = {"system": name, "disabled": disabled}
        while True:
            result = yield from self._ask(lambda node: node.parts.disable_command.commit(request))
            if _is_committed(result):
                break
            if not self._any_committed():
                yield from self._align()
            elif isinstance(result, FlipError) and "systemctl stop" in str(result):
                self._stop_strays()
            yield from self._sleep(_BETWEEN_POLLS)
        self._file = with_flags(dict(self._file), {name: None})  # `_move` may have copied the flag
        self._set_goal(with_flags(self._goal, {name: disabled or None}))
        return result["revision"]

    def _stop_strays(self) -> None:
        """Stop the units that were started by hand, as a refusal of `flip enable` advises."""
        for machine in self._members():
            for unit in machine.services.units.values():
                if unit.runs and unit.point is None:
                    machine.services.systemctl(("stop", "--", unit.name), lambda _: None)

    def _recover(self) -> Task:
        """Repeat the last change, which the cluster has lost."""
        if self._any_committed():
            yield from self._apply(self._file)
        else:
            yield from self._reload_all()
        for name, flag in flags_of(self._goal).items():
            systems = (machine.config.systems.get(name) for machine in self._members())
            if any(system and system.disabled != bool(flag) for system in systems):
                yield from self._commit_flag(name, disabled=bool(flag))
        yield from self._sleep(_AFTER_RECOVERY)

    def _apply(self, file: File) -> Task:
        """Retry `flip apply` on random nodes until the file is committed."""
        request = {"file": dict(file), "force": self._force}
        while True:
            result = yield from self._ask(lambda node: node.parts.config_commands.apply(request))
            if _is_committed(result):
                return
            if not self._any_committed():
                yield from self._align()

    def _unassign_strangers(self) -> None:
        """Take the addresses in a cloud from hosts outside the cluster, after a refusal."""
        cloud = self._world.cloud
        for address in [address for address, host in cloud.routes.items() if host == STRANGER]:
            cloud.route(address, NOBODY)

    def _align(self) -> Task:
        """Before the first revision, make all nodes run the deployed file."""
        for machine in self._members():
            if (node := _node(machine)) is not None and node.fingerprint != self._fingerprint:
                yield from self._command(machine, lambda node: node.parts.file_watch.reload())

    def _drop_key(self) -> Task:
        """Retry `flip key --drop` until it is committed; give up if there is no revision yet."""
        request = {"force": False}
        while True:
            result = yield from self._ask(lambda node: node.parts.key_command.drop_key(request))
            if _is_committed(result) or not self._any_committed():
                return

    def _reload_all(self) -> Task:
        """Reload the members in random order; fall back to `flip apply` after a conflict."""
        waiting = self._members()
        self._rng.shuffle(waiting)
        while waiting:
            machine = waiting.pop(0)
            machine.file = self._file
            result = yield from self._command(machine, lambda node: node.parts.file_watch.reload())
            # A reload proposes the differences from the file that the node accepted last. A node
            # that skipped the previous file therefore misses edits that revert that file.
            missed_edits = machine.id in self._lagging and _file_is_behind(machine)
            if isinstance(result, EditConflict) or missed_edits:
                yield from self._apply(self._file)
                return
            reloaded = isinstance(result, list)  # and not an error or None
            if not reloaded:
                waiting.append(machine)

    def _restart_all(self) -> Task:
        """Restart the members one by one with the file; reload them if that is not enough."""
        for machine in self._members():
            before = machine.node
            machine.file = self._file
            while machine.node is not None and machine.node is before:
                self._stop(machine, restart=True)
                yield
            yield from self._sleep(_BETWEEN_RESTARTS)
        # A node that lost its state cannot distinguish edits from outdated settings, and reports
        # this instead of applying them.
        yield from self._sleep(_AFTER_RESTARTS)
        if not all(map(self._is_current, self._members())):
            yield from self._reload_all()

    def _ask(self, command: Callable[[SimulatedNode], Deferred[Any]]) -> _Answer:
        """Run a command on a random node; the generator returns its result or error.

        A host with broken TCP is the last choice, because its command would only time out.
        """
        members = self._members()
        broken = self._world.network.largest_write
        connected = [machine for machine in members if machine.address not in broken]
        return (yield from self._command(self._rng.choice(connected or members), command))

    def _command(
        self, machine: Machine, command: Callable[[SimulatedNode], Deferred[Any]]
    ) -> _Answer:
        """Run a command on a node; the generator returns its result or its error.

        It returns None if the node is not running, is leaving, or exits before it answers.
        """
        node = _node(machine)
        reactor = machine.reactor
        results: list[Any] = []
        if node is not None and reactor is not None and not machine.leaving:
            reactor.deliver(
                lambda: command(node).addErrback(self._refused, machine).addCallback(results.append)
            )
            # Do not time out: an abandoned command could undo a later one.
            while not results and machine.node is node:
                yield
        yield  # always, so that a loop of retries lets time pass
        return results[0] if results else None

    def _refused(self, failure: Failure, machine: Machine) -> object:
        """Turn a command's error into its result; report only a change's first refusal."""
        failure.trap(FlipError)
        assert isinstance(failure.value, FlipError)
        reason = summary(failure.value)
        self._world.note(f"{machine.id} rejects the change: {reason}")
        if not self._refusals:
            for refused in self._world.observers.refused:
                refused(machine, reason)
        self._refusals.add(reason)
        if FOREIGN in str(failure.value):
            self._unassign_strangers()
        return failure.value

    def _sleep(self, seconds: float) -> Task:
        end = self._world.now + seconds
        while self._world.now < end:
            yield

    def _deploy(self) -> None:
        """Give every member the file, and start those that have been added."""
        for id in self._file["servers"]:
            if id not in self._world.machines:
                self._install(id, self._file)
            machine = self._world.machines[id]
            machine.file = self._file
            if machine.retired:
                machine.retired = False
                if machine.node is None:
                    machine.start()

    def _stop_or_restart_nodes(self) -> None:
        """Stop the nodes that were removed, and restart those whose key was revoked.

        A removed machine without a node is retired only once it serves nothing and is not listed.
        A revoked node is restarted only if it has no revision, so that it reads the file's key.
        """
        for machine in self._world.machines.values():
            node = _node(machine)
            alarm = _consensus_alarm(node)
            if machine.id not in self._file["servers"]:
                if alarm is AlarmCode.NODE_REMOVED:
                    machine.retired = True
                    self._stop(machine, restart=False)
                elif (
                    node is None
                    and not machine.resources.served
                    and not self._may_be_listed(machine.id)
                ):
                    machine.retired = True
            elif alarm is AlarmCode.KEY_REVOKED and node and not node.committed:
                self._stop(machine, restart=True)

    def _stop(self, machine: Machine, *, restart: bool) -> None:
        if machine.reactor is not None and not machine.leaving:
            machine.reactor.deliver(partial(_leave, machine, restart))

    def _members(self) -> list[Machine]:
        """Return the machines that the latest file lists."""
        return [self._world.machines[id] for id in self._file["servers"]]

    def _usable_members(self) -> list[Machine]:
        return [machine for machine in self._members() if machine.running and not machine.leaving]

    def _nodes(self) -> list[SimulatedNode]:
        return [node for node in map(_node, self._world.machines.values()) if node is not None]

    def _any_committed(self) -> bool:
        return any(node.committed for node in self._nodes())

    def _has_accepted(self, machine: Machine) -> bool:
        """Return whether the latest file is the one that a machine's node has accepted last."""
        node = _node(machine)
        consensus = None if node is None else node.parts.consensus
        return consensus is not None and consensus.base == shared(self._file)

    def _may_be_listed(self, id: str) -> bool:
        """Return whether a running node still lists a server, or no node runs at all."""
        return any(id in node.config.servers for node in self._nodes()) or not self._nodes()

    def _is_current(self, machine: Machine) -> bool:
        """Return whether a machine has fully reached the state that the latest file asks for."""
        node = _node(machine)
        if machine.id not in self._file["servers"]:
            return machine.retired and node is None
        if node is None or node.fingerprint != self._fingerprint:
            return False
        revision = node.committed
        if revision is None:
            return not self._any_committed()
        # A change of members, fencing or keys takes several revisions. A new key has taken effect
        # once it is `sealing`; `wanted` has the servers that the revision's file lists.
        in_transition = (
            revision.leaving or revision.newcomers or revision.fences or not revision.sealing
        )
        joined = revision.members.keys() == revision.wanted.keys() and not _lost_vote(node)
        return joined and not in_transition and node.config.revision == revision.number

    def _may_have_lost_change(self) -> bool:
        """Return whether running nodes lack the latest file for a reason that consensus allows.

        Consensus keeps a change only if a majority has stored it, and still has its disks. It
        promises nothing before the first revision, or across a forced reconfiguration.
        """
        nodes = self._nodes()
        newest = max(nodes, key=lambda node: node.config.revision, default=None)
        if newest is None:
            return False
        if newest.fingerprint == self._fingerprint and newest.config.revision:
            return False  # the latest revision has the change
        if all(node.fingerprint == self._fingerprint for node in nodes):
            return False
        if self._all_restarted_while_lagging():
            return True
        lost = sum(machine.disks_lost for machine in self._world.machines.values())
        half_lost_disks = 2 * lost >= len(self._file["servers"])
        # Revision 0 precedes consensus, and those from `ERA` follow a forced reconfiguration.
        is_ordinary_revision = 0 < newest.config.revision < ERA
        return half_lost_disks or not is_ordinary_revision

    def _all_restarted_while_lagging(self) -> bool:
        """Return whether every member lagged when the last change began, and has exited since.

        Restarting every node commits a deployed file that none has accepted yet, and its edits win
        over a concurrent change.
        """
        machines = self._world.machines
        restarted = {
            id for id, node in self._nodes_at_change.items() if machines[id].node is not node
        }
        members = self._nodes_at_change.keys()
        return bool(members) and members == restarted & self._lagging


def _node(machine: Machine) -> SimulatedNode | None:
    return machine.node if isinstance(machine.node, SimulatedNode) else None


def _file_is_behind(machine: Machine) -> bool:
    """Return whether a machine's node reports that its file is behind the committed revision."""
    node = _node(machine)
    consensus = None if node is None else node.parts.consensus
    return consensus is not None and bool(consensus.file_note)


def _consensus_alarm(node: SimulatedNode | None) -> Code | None:
    """Return the code of the alarm that a node's consensus has raised, if any."""
    if node is None or node.parts.consensus is None:
        return None
    alarm = node.parts.consensus.alarm
    return alarm.code if alarm else None


def _lost_vote(node: SimulatedNode) -> bool:
    """Return whether a node has lost its disk, and awaits the revision that readmits it."""
    consensus = node.parts.consensus
    return consensus is not None and consensus.acceptor_set.has_lost_vote()


def _confirmed_file(node: SimulatedNode) -> Deferred[File | None]:
    """Return the cluster's latest file, or None if too few nodes respond."""

    async def confirmed() -> File | None:
        decision = await node.parts.config_commands.consensus.confirm()
        file: File = node.parts.config_commands.config({})["file"]
        return file if decision.outcome is Outcome.DECIDED else None

    return Deferred.fromCoroutine(confirmed())


def _is_committed(result: object) -> bool:
    """Return whether a command's result says that its change was, or has now been, committed."""
    return isinstance(result, dict) and result["outcome"] in (IN_FORCE, Outcome.DECIDED.value)


def _leave(machine: Machine, restart: bool) -> None:
    if not machine.leaving:
        left = machine.leave()
        if restart:
            left.addCallback(lambda _: machine.start())
