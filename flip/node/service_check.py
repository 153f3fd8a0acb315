"""``python -m flip.node.service_check FILE [ID]``: what a node would find with these rights.

It prints a `ServiceTrial` as JSON. It opens none of the node's sockets and changes none of its
state, so the node may be running.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from socket import AF_INET, AF_INET6
from typing import Any

lazy import msgspec
lazy from twisted.internet import defer
lazy from twisted.internet.interfaces import IReactorTime

from flip.config import Config, Problem
from flip.config.locations import ValidationIssue
from flip.errors import CheckFailed, ConfigError, NoReaction, TlsFileInvalid, TlsFileUnreadable
from flip.process import preflight
from flip.process.programs import sudo
from flip.units.systemd import Systemd
lazy from flip.cluster.consensus.active_config import read
lazy from flip.cluster.consensus.provided_hooks import missing_rights, reasons_to_keep_hooks
lazy from flip.cluster.membership import ping
lazy from flip.kernel import capabilities
lazy from flip.node.reconfiguration.inspection import with_units
lazy from flip.process.programs.call import Hook
lazy from flip.process.programs.hooks import alert_warnings
lazy from flip.process.programs.runner import HookRunner
lazy from flip.reconciler.checks.prober import Prober, by_probe
lazy from flip.reconciler.checks.probes import Probes
lazy from flip.reconciler.checks.resolver import ThreadedResolver
lazy from flip.units.findings import UnitFault
lazy from flip.units.service_trial import CHECK_LIMIT, FailedCheck, ServiceTrial, own_user
lazy from flip.units.survey import survey


def missing_permissions(config: Config) -> Iterator[ValidationIssue]:
    """Yield what a node with this process's rights could not do."""
    for name, reason in preflight.problems(config.state_dir, config.control).items():
        yield ValidationIssue((name,), f"cannot be used: {reason}")
    with_vips = [name for name in config.me.systems if config.systems[name].provider is not None]
    if with_vips and (missing := capabilities.problem(capabilities.missing())):
        where = ("cluster", "system", with_vips[0], "provider")
        yield ValidationIssue(where, f"not permitted here: {missing}")
    if config.witness is not None:
        families = [AF_INET6 if ":" in address else AF_INET for address in config.witness.addresses]
        if missing := ping.complaint(families):
            yield ValidationIssue(("witness",), f"cannot be pinged here: {missing}")


def tls_warnings(config: Config, *, expiry: bool = True) -> list[ValidationIssue]:
    """Load the TLS files as the daemon does, and return warnings.

    An unreadable file is only a warning: the daemon may run on a different host or as root.

    :param expiry: whether to report the certificate's period of validity.
    :raises ConfigError: the content of a file is invalid.
    """
    if config.http is None or config.http.tls is None:
        return []
    try:
        from flip.control.web.tls import Credentials
    except ModuleNotFoundError:
        return [ValidationIssue(("http", "certificate"), "TLS needs: pip install pyOpenSSL")]
    except Exception as error:  # noqa: BLE001 - a broken library can raise anything
        message = f"TLS cannot be loaded ({error!r}); repair the installation of pyOpenSSL"
        return [ValidationIssue(("http", "certificate"), message)]
    try:
        problem = Credentials(config.http.tls).problem()
    except TlsFileUnreadable as error:
        return [ValidationIssue(("http", error.setting), f"cannot be read here: {error.details}")]
    except TlsFileInvalid as error:
        invalid = ValidationIssue(("http", error.setting), error.details).problem
        raise ConfigError(str(config.path), (invalid,)) from error
    return [ValidationIssue(("http", "certificate"), problem)] if problem and expiry else []


def unit_faults(
    config: Config, systemd: Systemd, *, permissions: bool
) -> Iterator[tuple[ValidationIssue, UnitFault]]:
    """Yield what is wrong with the node's units, and optionally with the permissions for them."""
    systems = with_units(config)
    findings = survey(systemd, systems, permissions=permissions)
    for system in systems:
        for fault in findings.faults_of(system):
            where = ("cluster", "system", system.name, "units")
            yield ValidationIssue(where, f"on {config.id}, {fault}"), fault


async def failed_checks(config: Config, prober: Prober, clock: IReactorTime) -> list[FailedCheck]:
    """Run the node's health checks at once, as a start does, and return those that fail.

    A role check is left out, since it fails on every standby.
    """
    groups = by_probe(
        (name, check)
        for name in config.me.systems
        for check in config.systems[name].checks
        if not check.role
    )
    probes = [
        prober.probe(name, check.name).addTimeout(CHECK_LIMIT, clock)
        for (name, check), *_ in groups
    ]
    failures = []
    for group, probe in zip(groups, probes, strict=True):
        try:
            await probe
        except NoReaction:
            continue
        except CheckFailed as error:
            reason = error.details
        except defer.TimeoutError:
            reason = f"no result within {CHECK_LIMIT:g} s"
        else:
            continue
        failures += [FailedCheck(name, check.name, reason) for name, check in group]
    return failures


async def examine(reactor: Any, file: str, id: str | None) -> ServiceTrial:
    """Load a file as the daemon does, and test what it needs."""
    try:
        loaded = read(file, id)
        config = loaded.config
        issues = [*missing_permissions(config), *tls_warnings(config, expiry=False)]
    except ConfigError as error:
        placed = (
            Problem(problem.place or error.path, problem.message) for problem in error.problems
        )
        return ServiceTrial(tuple(placed), (), own_user())
    issues += (issue for issue, _ in unit_faults(config, Systemd(), permissions=True))
    places = os.environ.get("PATH", os.defpath)
    issues += alert_warnings(config, places)
    issues += _hooks_for_lack_of_rights(config, places)
    problems = tuple(issue.problem for issue in issues)
    prober = Probes(config, reactor, HookRunner(reactor, os.environ), loaded.hooks)
    failures = await failed_checks(config, prober, reactor)
    explained = (_with_sudo(failure, config, loaded.hooks) for failure in failures)
    return ServiceTrial(problems, tuple(explained), own_user())


def _hooks_for_lack_of_rights(config: Config, path: str) -> Iterator[ValidationIssue]:
    """Yield a warning for each system for whose hooks the provider would act with more rights."""
    for name, reason in reasons_to_keep_hooks(config, path).items():
        if name in config.me.systems and reason == missing_rights():
            message = f"the hooks run, not the address provider, because {reason}"
            yield ValidationIssue(("cluster", "system", name), message)


def _with_sudo(
    failure: FailedCheck, config: Config, hooks: Mapping[str, Mapping[str, Hook]]
) -> FailedCheck:
    """Name sudo as the likely cause of a failure, even if the script has hidden its output."""
    checks = {check.name: check for check in config.systems[failure.system].checks}
    hook = hooks[failure.system].get(checks[failure.name].hook_key)
    if hook is None or sudo.SUDO_DENIED in failure.reason:
        return failure
    if not sudo.would_be_denied((*hook.argv, *(hook.arguments or ()))):
        return failure
    return failure._replace(reason=f"{failure.reason}; it uses sudo, but {sudo.SUDO_DENIED}")


async def _main(reactor: Any, file: str, id: str | None = None) -> None:
    reactor.installNameResolver(ThreadedResolver(reactor))
    print(msgspec.json.encode(await examine(reactor, file, id)).decode(), flush=True)


if __name__ == "__main__":
    from twisted.internet.task import react

    from flip.process.reactor import daemon_reactor

    react(_main, sys.argv[1:], daemon_reactor())
