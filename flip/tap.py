"""``twistd flip``: options, and the service they make."""

from __future__ import annotations

import atexit
import gc
import os
import random
import secrets
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from twisted.application.service import IService, MultiService
from twisted.internet.defer import Deferred
from twisted.internet.error import ReactorNotRunning
from twisted.internet.threads import deferToThreadPool
from twisted.python import usage
from twisted.python.failure import Failure

import flip
from flip import log
from flip.alarms import AlarmCode
from flip.checks.probes import Probes
from flip.checks.resolver import ThreadedResolver
from flip.config import Config
from flip.consensus.acceptor_store import AGREEMENT, AcceptorState, AcceptorStore
from flip.consensus.active_config import ActiveConfig, start
from flip.consensus.history import REVISIONS, RevisionHistory
from flip.control.commands import commands
from flip.control.server import ControlService
from flip.control.socket_discovery import directories
from flip.errors import FlipError
from flip.escaping import escape_text
from flip.guard.daemon import RemoteGuard, longest_hook
from flip.journal.disk import StateDirectory
from flip.journal.journal import Journal
from flip.kernel.interface import Kernel
from flip.membership.witness import Echo
from flip.monitoring.notify import Notifier
from flip.node import Node
from flip.process import pidfile, realtime
from flip.process.output import Output
from flip.process.reaper import adopt
from flip.process.signals import Signals
from flip.programs.hooks import Hook
from flip.programs.runner import HookRunner
from flip.programs.running_hooks import RunningHooks
from flip.reconfiguration.config_commands import ConfigCommands
from flip.reconfiguration.file_watch import FileWatch, summary
from flip.reconfiguration.reload import Reload
from flip.web.service import WebService
from flip.wire.seal import stretch

BAD_CONFIGURATION = 2  # the exit code; two nodes with one id are one, too
GIVE_WAY = (
    0.001  # seconds for which a thread that works holds up the reactor; Python's own are 5 ms
)
TWISTD_PIDFILE = "twistd.pid"  # what twistd takes when nobody says otherwise

_log = log.Logger()


class Options(usage.Options):
    """``twistd flip``'s command line."""

    synopsis = "[-c FILE] [--id NODE]"
    optParameters = (
        ("config", "c", "flip.json", "The cluster's configuration file."),
        ("id", None, None, "Which of its servers this node is (default: FLIP_ID, then the file)."),
    )

    def postOptions(self) -> None:
        """Let several nodes run in one directory.

        twistd's one pidfile would refuse the second node. That no node runs twice
        is for the lock in the state directory to see, so a node in the foreground
        needs no such file, and a daemon takes its node's name for it.
        """
        twistd = self.parent
        if twistd is None or "pidfile" not in twistd:  # twist has none
            return
        node = self["id"] or os.environ.get("FLIP_ID")
        if twistd["pidfile"] == TWISTD_PIDFILE:
            if twistd["nodaemon"]:
                twistd["pidfile"] = ""
            elif node:
                twistd["pidfile"] = f"flip-{node}.pid"
        if twistd["pidfile"]:
            pidfile.clear(Path(twistd["pidfile"]), node)


def makeService(options: Mapping[str, Any]) -> IService:
    """Read the configuration and build the node.

    A bad configuration prints its report and exits with `BAD_CONFIGURATION`:
    here, before twistd becomes a daemon, somebody still reads what is printed.
    """
    from twisted.internet import reactor

    use_monotonic_clock(reactor)
    sys.setswitchinterval(GIVE_WAY)
    reactor.installNameResolver(ThreadedResolver(reactor))  # type: ignore[attr-defined]
    gc.freeze()  # it is looked through once, when all is there: `Daemon.startService`
    try:
        loaded, page = start(options["config"], options["id"], lambda: secrets.token_hex(8))
    except FlipError as error:
        print(escape_text(str(error)), file=sys.stderr)
        raise SystemExit(BAD_CONFIGURATION) from None
    log.set_level(loaded.config.log_level)
    output = Output()
    output.json = loaded.config.log_format == "json"
    output.intercept()
    return Daemon(loaded.config, reactor, loaded.hooks, output, (loaded, page))


def use_monotonic_clock(reactor: Any) -> None:
    """Make the reactor's time immune to steps of the wall clock, and count suspends.

    Twisted follows the wall clock by default: an NTP step of -5 s would delay
    every timer by 5 s. Nothing has been scheduled yet when twistd calls us.
    """
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    reactor.seconds = lambda: time.clock_gettime(clock)


class Daemon(MultiService):
    """The node and its control socket, with the process around them."""

    def __init__(
        self,
        config: Config,
        reactor: Any,
        hooks: Mapping[str, Mapping[str, Hook]],
        output: Output | None = None,
        agreed: tuple[ActiveConfig, AcceptorState] | None = None,
    ) -> None:
        """
        :param output: what takes the log.
        :param agreed: from `flip.consensus.active_config.start`; without it this node takes no part in
            what all agree on.
        """
        super().__init__()
        self._reactor = reactor
        self._output = output or Output()
        self._signals = Signals(reactor, self._output, self._hung_up)
        self._prepared = False
        self._not_realtime: str | None = None
        running_hooks = RunningHooks(config.state_dir / "hooks")
        self._runner = runner = HookRunner(reactor, os.environ, running_hooks=running_hooks)
        self._guard = _guard(config, reactor, runner)
        disk = StateDirectory(config.state_dir)
        loaded = ActiveConfig(config, hooks, tuple(map(stretch, config.keys)), {}, {})
        history = RevisionHistory(config.state_dir / REVISIONS, self._elsewhere)
        acceptor_store = None
        if agreed is not None:
            loaded, page = agreed
            save = partial(disk.save, name=AGREEMENT)
            acceptor_store = AcceptorStore(page, save, self._elsewhere, time.time, history.keep)
        reload = Reload(
            loaded, lambda: self.node.parts, self._elsewhere, self._switch, prober=self._prober
        )
        self.node = Node(
            config,
            reactor,
            random.SystemRandom(),
            keys=loaded.keys,
            wall=time.time,
            journal=Journal(disk, now=time.time, elsewhere=self._elsewhere),
            runner=runner,
            hooks=hooks,
            failed=self._fail,
            guard=self._guard,
            kernel=lambda: _kernel(reactor),
            echo=_echo(config, reactor),
            prober=self._prober(loaded),
            agreed=None if acceptor_store is None else (acceptor_store, reload),
        )
        config_commands = ConfigCommands(lambda: self.node.parts, reload, history.keys)
        self._file = FileWatch(lambda: self.node.parts, reload, config_commands)
        self.control = ControlService(
            reactor,
            config.control,
            commands(
                lambda: self.node.parts,
                self._file.reload,
                {
                    "apply": config_commands.apply,
                    "config": config_commands.config,
                    "revisions": history.answer,
                    "drop-key": config_commands.drop_key,
                },
            ),
            next(iter(directories(os.environ, os.geteuid())), None),
        )
        self.web = WebService(reactor, config.http, lambda: self.node.parts)
        self.notifier = Notifier(
            reactor,
            HookRunner(reactor, os.environ, running_hooks=running_hooks),
            config.id,
            loaded.notified,
            lambda: self.node.parts.events,
        )

    def privilegedStartService(self) -> None:
        """What may take root, before --uid gives that away, and after the fork of a daemon."""
        self._prepared = True
        self._output.start()  # its thread must not be real-time, nor lost in the fork
        realtime.precede()
        self._not_realtime = realtime.enter(self.node.config.realtime)
        super().privilegedStartService()

    def startService(self) -> None:
        """Start; what an operator can mend is one line in the log, not a traceback."""
        if not self._prepared:  # twist has no such step
            self.privilegedStartService()
        self._signals.listen()
        adopt(self._reactor)
        _log.info("this is flip {version}", version=flip.__version__)
        for doubt in self.node.config.warnings:  # Twisted has its own idea of a key "warning"
            _log.warn("doubtful configuration: {doubt}", doubt=doubt)
        try:
            self.node.setServiceParent(self)
            self.control.setServiceParent(self)
            self.web.setServiceParent(self)
            self.notifier.setServiceParent(self)
            super().startService()
        except FlipError as error:
            _log.critical("{error}", error=error)
            # Not SystemExit: of that twistd tells nothing to its first process, which waits in the
            # terminal until the daemon has started, and leaves the pidfile behind.
            sys.excepthook = _say_no_more
            raise
        self._file.start()
        # All this stays. To look through it for garbage takes 20 ms, and comes when much is new:
        # in the middle of a takeover.
        gc.unfreeze()
        gc.collect()
        gc.freeze()
        if self._not_realtime is not None:
            self._tell_priority(self._not_realtime)

    def _tell_priority(self, why: str | None) -> None:
        message = why and f"this node is not real-time, and may be late on a busy host: {why}"
        self.node.parts.alarms.set(AlarmCode.REALTIME_DENIED, message)

    def _elsewhere(self, work: Callable[..., Any], *args: object) -> Deferred[Any]:
        """What would hold up the reactor runs in a thread."""
        return deferToThreadPool(self._reactor, self._reactor.getThreadPool(), work, *args)

    def _prober(self, loaded: ActiveConfig) -> Probes:
        return Probes(loaded.config, self._reactor, self._runner, loaded.hooks)

    def _hung_up(self) -> None:
        def refused(failure: Failure) -> None:
            failure.trap(FlipError)
            error: Any = failure.value
            _log.error("the old configuration stays in force: {error}", error=summary(error))

        self._file.reload().addErrback(refused).addErrback(
            lambda failure: _log.failure("an error while reloading", failure)
        )

    async def _switch(self, loaded: ActiveConfig) -> None:
        """Go by another configuration, all or nothing."""
        config, reactor, before = loaded.config, self._reactor, self.node.config
        longest = longest_hook(config)
        if self._guard is None:
            self._guard = _guard(config, reactor, self._runner)
        elif longest is not None:
            self._guard.switch(longest)
        with self.control.moving(config.control), self.web.moving(config.http):
            await self.node.parts.membership.move(config)
            self.node.switch(
                config,
                keys=loaded.keys,
                hooks=loaded.hooks,
                prober=self._prober(loaded),
                guard=self._guard,
                echo=_echo(config, reactor),
            )
        self.notifier.switch(loaded.notified)
        log.set_level(config.log_level)
        self._output.json = config.log_format == "json"
        if config.realtime != before.realtime:
            if not config.realtime:
                realtime.leave()
            self._tell_priority(realtime.enter(config.realtime))

    def stopService(self) -> Deferred[None]:
        """Leave in order."""
        self._signals.leaving()
        # Twisted takes no notice of how this ends.
        return Deferred.fromCoroutine(self._stop()).addErrback(
            lambda failure: _log.failure("an error while stopping", failure)
        )

    async def _stop(self) -> None:
        self._file.stop()
        # The node leaves first, so that ``flip status`` can be asked meanwhile.
        await self.node.stopService()
        await self.notifier.stopService()
        await self.control.stopService()
        await self.web.stopService()
        self._output.finish()  # from here on it does no harm to wait for who reads the log

    def _fail(self) -> None:
        # twistd itself ends with 0 whenever the reactor stops without a signal.
        atexit.register(os._exit, BAD_CONFIGURATION)
        with suppress(ReactorNotRunning):  # a signal was faster
            self._reactor.stop()


def _guard(config: Config, reactor: Any, runner: HookRunner) -> RemoteGuard | None:
    """The guard of this server's exclusive systems; where it has none, nothing is spent on it."""
    longest = longest_hook(config)
    if longest is None:
        return None
    from flip.guard.link import ProcessLink
    from flip.guard.lock import GuardLock

    lock = str(config.state_dir / "guard")
    words = [config.id, lock]
    if config.realtime:
        words.append(str(config.realtime))
    return RemoteGuard(
        reactor,
        lambda received, lost: ProcessLink(reactor, words, os.environ, received, lost),
        runner,
        GuardLock(lock, lambda text: _log.warn("guard: {text}", text=text), daemon=None),
        longest,
    )


def _kernel(reactor: Any) -> Kernel:
    """The host's addresses; a node whose addresses are the work of hooks needs none of it."""
    from flip.kernel.linux import LinuxKernel

    return LinuxKernel(reactor)


def _echo(config: Config, reactor: Any) -> Echo | None:
    """What pings the witnesses, where there are some."""
    if config.witness is None:
        return None
    from flip.membership.ping import Pinger

    return Pinger(reactor, random.SystemRandom())


def _say_no_more(*_: object) -> None:
    """In place of a traceback, for an error that the log has told."""
