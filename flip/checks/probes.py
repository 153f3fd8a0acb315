"""The production health check probes: programs, TCP connections and HTTP requests."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from flip.config import Check, Config, System
from flip.errors import CheckFailed, HookFailed
from flip.programs.call import Hook, HookCall
from flip.programs.runner import Runner


class CheckProbe(Protocol):
    """One type of health check."""

    def look(self) -> Deferred[None]:
        """Probe once; fail with `CheckFailed` if the service is unhealthy."""


class RunProbe:
    """Runs a hook, for which exit status 0 means healthy.

    Unless the hook has its own arguments, it receives an empty data point and the system's config.
    The hook runner kills it after the check's timeout, starting with SIGTERM.
    """

    def __init__(self, node: str, system: System, check: Check, hook: Hook, runner: Runner) -> None:
        config = json.dumps(dict(system.config), sort_keys=True)
        self._call = HookCall(
            hook, "check", system.name, "", config, node, check.timeout, members=("",)
        )
        self._runner = runner

    def look(self) -> Deferred[None]:
        """Run the hook; fail with `CheckFailed` on a non-zero exit status or a timeout."""
        return self._runner.run(self._call).addCallbacks(lambda _: None, _failed)


class Probes:
    """The production implementation of `flip.checks.prober.Prober`.

    :param reactor: provides IReactorTCP, IReactorTime and name resolution.
    :param runner: runs hooks.
    :param hooks: the resolved hooks, by system and event; only "check" is used.
    """

    def __init__(
        self,
        config: Config,
        reactor: Any,
        runner: Runner,
        hooks: Mapping[str, Mapping[str, Hook]],
    ) -> None:
        self._probes: dict[str, CheckProbe] = {}
        for name in hooks:
            check = config.systems[name].check
            if check is None:
                continue
            if check.kind == "run":
                hook = hooks[name]["check"]
                probe: CheckProbe = RunProbe(config.id, config.systems[name], check, hook, runner)
            elif check.kind == "tcp":
                from flip.checks.tcp import TcpProbe

                probe = TcpProbe(reactor, check)
            else:
                from flip.checks.http import HttpProbe

                probe = HttpProbe(reactor, check)
            self._probes[name] = probe

    def probe(self, system: str) -> Deferred[None]:
        """Run the system's check once."""
        return self._probes[system].look()


def _failed(failure: Failure) -> None:
    failure.trap(HookFailed)
    error: HookFailed = failure.value  # type: ignore[assignment]
    raise CheckFailed(error.details)
