"""The production health check probes: programs, TCP connections, HTTP requests and links."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, Protocol, assert_never

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from flip.config import Check, Config, System
from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed, CheckTimedOut, HookFailed, NoAnswer, StandbyAnswer
from flip.process.programs.call import Hook, HookCall
from flip.process.programs.runner import Runner
from flip.reconciler.checks.link import LinkProbe
from flip.reconciler.checks.prober import LinkSource
lazy from flip.kernel.addressing.watch import TableWatch
lazy from flip.reconciler.checks.http import HttpProbe
lazy from flip.reconciler.checks.tcp import TcpProbe


class CheckProbe(Protocol):
    """One type of health check."""

    def look(self) -> Deferred[None]:
        """Probe once; fail with `CheckFailed` if the service is unhealthy."""


class RunProbe:
    """Runs a hook, for which exit status 0 means healthy.

    Unless the hook has its own arguments, it receives an empty data point and the system's config.
    For a shared check, the system's name and config are empty. The hook runner kills the hook after
    the check's timeout, starting with SIGTERM.

    :param seconds: returns the time on the runner's clock, which tells a timeout from a crash.
    """

    def __init__(
        self,
        node: str,
        system: System,
        check: Check,
        hook: Hook,
        runner: Runner,
        seconds: Callable[[], float] = lambda: 0.0,
    ) -> None:
        config = json.dumps({} if check.shared else dict(system.config), sort_keys=True)
        self._call = HookCall(
            hook,
            event="check",
            system="" if check.shared else system.name,
            datum="",
            config=config,
            node=node,
            timeout=check.timeout,
            members=("",),
        )
        self._runner = runner
        self._seconds = seconds
        self._standby = check.standby

    def look(self) -> Deferred[None]:
        """Run the hook; fail with `CheckFailed` on a non-zero exit status or a timeout."""
        deadline = self._seconds() + self._call.timeout
        running = self._runner.run(self._call)
        return running.addCallback(lambda _: None).addErrback(self._failed, deadline)

    def _failed(self, failure: Failure, deadline: float) -> None:
        failure.trap(HookFailed)
        error: HookFailed = failure.value  # type: ignore[assignment]
        if error.exit_status is None and self._seconds() >= deadline:
            raise CheckTimedOut(error.details)
        if error.exit_status is None:  # it could not start, or died of a signal
            raise NoAnswer(error.details)
        if error.exit_status == self._standby:
            raise StandbyAnswer(error.details)
        raise CheckFailed(error.details)


class Probes:
    """The production implementation of `flip.reconciler.checks.prober.Prober`.

    :param reactor: provides IReactorTCP, IReactorTime and name resolution.
    :param runner: runs hooks.
    :param hooks: the resolved hooks, by system and event; only those of checks are used.
    """

    def __init__(
        self,
        config: Config,
        reactor: Any,
        runner: Runner,
        hooks: Mapping[str, Mapping[str, Hook]],
    ) -> None:
        self._reactor = reactor

        def create(system: System, check: Check) -> CheckProbe:
            if check.kind == "run":
                hook = hooks[system.name][check.hook_key]
                return RunProbe(config.id, system, check, hook, runner, reactor.seconds)
            if check.kind == "link":
                return LinkProbe(self.links, check.target)
            if check.kind == "tcp":
                return TcpProbe(reactor, check)
            if check.kind == "http":
                return HttpProbe(reactor, check, config.path.parent)
            assert_never(check.kind)

        self._probes = {
            (name, check.name): create(config.systems[name], check)
            for name in hooks
            for check in config.systems[name].probed
            if check.kind != "run" or check.name != VERIFY_NAME  # that one runs as a hook
        }

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        """Run one of the system's checks once."""
        return self._probes[system, name].look()

    def links(self) -> LinkSource:
        """Return a new source of link states."""
        return TableWatch(self._reactor, addresses=False)
