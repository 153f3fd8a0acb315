"""Says what a new cluster will notice and report, and tries that on this host."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator, Sequence
from queue import Empty, SimpleQueue
from typing import NamedTuple

from flip.addresses.vips.view import data_of
from flip.base.escaping import escape_line
from flip.cli.installation import cloud_review
from flip.cluster.consensus.host import LocalHost
from flip.config import Config, Problem, System
from flip.config.build import seen_by
from flip.config.changes.effective import endpoint_text
from flip.config.hosts import is_address
from flip.config.sections.addresses import normal
from flip.config.sections.alert import lacks_tls
from flip.config.sections.checks import host_of
from flip.config.sections.cloud import uses_cloud
from flip.config.validation.data_warnings import tested_server
from flip.config.values import Alert
from flip.errors import DeliveryFailed, SystemdUnavailable, UnusableOption
from flip.monitoring.alerts.destinations.attempt import LONGEST_REASON, short_line
from flip.monitoring.alerts.destinations.courier.smtp import submit
from flip.monitoring.alerts.destinations.mail import mail_job
from flip.node.reconfiguration.used_vips import used_vips
from flip.units.service_trial import testable_service, try_service

MAIL_TIMEOUT = 10.0  # seconds for the whole trial of a mail server
TAKE_OVER = "If the cluster is to replace that host, add --take-over."
WITHOUT_WITNESS = (
    "Repeat the first 'flip init' with --arbiter ID=IP, or with --witness IP. If it has written"
    " flip.json and flip.key on a different host, move them away there."
)


class ProgramTrial(NamedTuple):
    """The result of `try_programs`.

    :ivar unrunnable: the programs of checks that the service lacks, so that it could not start.
    """

    lines: Sequence[str] = ()
    unrunnable: Sequence[Problem] = ()


def require_own_targets(config: Config) -> None:
    """Refuse a check with which a node would not test its own service.

    :raises UnusableOption: its target is a VIP, or one of the nodes.
    """
    remedy = "use 127.0.0.1, and let the service listen there too"
    for system in config.systems.values():
        vips = {ip for ip, _ in data_of(system)}
        for check in system.probed:
            target = host_of(check)
            if id := tested_server(config, system, check):
                raise UnusableOption(f"--check: every node would test {id}, not itself; {remedy}")
            # `verify` runs on the owner, which has the VIP.
            if check in system.checks and is_address(target) and normal(target) in vips:
                raise UnusableOption(
                    f"--check: every node would test the owner of {target}, not itself; {remedy}"
                )


def findings(config: Config, programs: ProgramTrial) -> Iterator[str]:
    """Yield the lines about the node's checks, alerts and dashboard. Tries the mail server."""
    for name in config.me.systems:
        yield from _about_system(config.systems[name])
    if config.http is not None:
        yield f"  dashboard on http://{endpoint_text(config.http.host, config.http.port)}/"
    yield from programs.lines
    if config.alert is None:
        yield (
            "note: there is no --alert, so flip tells nobody of a failover, an outage or a failed"
            " standby. Add \"alert\" later with 'flip edit', or have a monitor run 'flip health'."
        )
    else:
        yield from _about_alerts(config.alert)


def _about_system(system: System) -> Iterator[str]:
    if system.units:
        fence = "; fenced by the watchdog device" if system.fence else ""
        yield f"  units {', '.join(system.units)}{fence}"
    if draining := system.config.get("connection_draining"):
        yield (
            f"  connections drain for up to {draining / 1000:g} s; that harms some networks, so"
            " test yours as in 'flip explain guides/draining'"
        )
    if any(check.kind == "tcp" for check in system.probed):
        yield (
            "note: HOST:PORT must not be a port that a proxy forwards. That would test the backend,"
            " and a database may block this host for the unfinished logins. Check a URL that the"
            " proxy answers itself."
        )
    if (verify := system.verify_check) is not None:
        yield (
            "  the check runs only on the owner, and is not tried now. If it fails for"
            f" {verify.interval * verify.fall:g} s, even during a start, flip restarts the units"
        )
    elif system.units:
        yield (
            "note: there is no --check, so flip notices a unit that stops, but not a service that"
            " hangs. Add \"verify\" later with 'flip edit'."
        )
    elif not system.checks:
        yield (
            "note: there is no --check, so a VIP moves only if its host, link or flip fails, and"
            " stays on a host whose service is dead. Add \"check\" later with 'flip edit'."
        )


def probe_vips(config: Config, *, may_take_over: bool) -> list[str]:
    """Probe the VIPs of a new cluster on the LAN, and return the warnings about them. Blocks.

    :param may_take_over: whether a VIP may belong to a host outside the cluster.
    :raises UnusableOption: one does.
    """
    # The further hosts do not probe, so an arbiter does that in the place of a node.
    servers = (config.me, *config.servers.values())
    id = next((server.id for server in servers if server.systems), config.id)
    used = used_vips(LocalHost(str(config.path)), None, seen_by(config, id))
    messages = [issue.message for issue in used.issues]
    if messages and not may_take_over:
        raise UnusableOption(f"--vip: {'; '.join(messages)}. Correct the address. {TAKE_OVER}")
    return [*messages, *used.warnings.values()]


def try_cloud(config: Config, *, may_take_over: bool) -> list[str]:
    """Try the node's cloud, if it has one, and return the lines about it. Blocks.

    :param may_take_over: whether a VIP may belong to a host outside the cluster.
    :raises UnusableOption: the node could not take over until an operator acts.
    """
    if not uses_cloud(config):
        return []
    mistakes, doubts, takeovers, context = cloud_review.review(config)
    if not may_take_over:
        mistakes += takeovers
    if mistakes:
        lines = [f"the trial of the cloud has failed {context}; correct this, and try again:"]
        lines += [escape_line(f"  {problem.message}") for problem in mistakes]
        if any(problem.place == "witness.ping" for problem in mistakes):
            lines.append(WITHOUT_WITNESS)
        if takeovers and not may_take_over:
            lines.append(TAKE_OVER)
        raise UnusableOption("\n".join(lines))
    effect = "flip takes it from that host once the cluster has started"
    lines = [escape_line(f"warning: {takeover.message}. {effect}") for takeover in takeovers]
    if not doubts:
        lines.append(f"  the cloud's API works {context}, and would assign the VIPs to this host")
    retry = "Until that works, this node cannot take over; 'flip check' tries it again"
    return lines + [escape_line(f"warning: {doubt.message}. {retry}") for doubt in doubts]


def try_programs(config: Config) -> ProgramTrial:
    """Run the health checks, and look for all programs, as the service would. Blocks."""
    systems = [config.systems[name] for name in config.me.systems]
    has_alert_program = config.alert is not None and config.alert.run is not None
    if not (has_alert_program or any(system.probed for system in systems)):
        return ProgramTrial()
    unit = testable_service(config.path, config.id)
    try:
        trial = try_service(unit, config.path, config.id)
    except SystemdUnavailable as error:
        return ProgramTrial([escape_line(f"warning: nothing can be tried here: {error.details}")])
    context = trial.context(unit)
    problems = [problem for problem in trial.problems if _is_relevant(problem, unit)]
    lines = [f"warning: {context}: {problem}" for problem in problems]
    retry = "'flip check'" if unit else "repeating this command"
    for _system, name, reason in trial.failures:
        check = f"check {name}" if name else "check"
        lines.append(
            f"warning: {context}, the {check} fails: {reason}. This node gets no VIP until it"
            f" passes, unless it fails on all nodes; {retry} tries it again"
        )
    if any(system.checks for system in systems) and not lines:
        lines.append(f"  the check passes {context}")
    unrunnable = [problem for problem in trial.obstacles if problem.place.endswith(".run")]
    return ProgramTrial([*map(escape_line, lines)], unrunnable)


def _is_relevant(problem: Problem, unit: str | None) -> bool:
    """Return whether the node will have a problem that the trial has had."""
    if unit is None:  # this process may have fewer rights than the node, as in a one-off container
        return not problem.place or problem.place.endswith(".run")
    return not problem.place.endswith(".units")  # their permissions are granted and tested later


def _about_alerts(alert: Alert) -> Iterator[str]:
    if alert.mail:
        server = endpoint_text(*alert.smtp)
        if problem := mail_problem(alert):
            yield (
                f"warning: this host cannot send alerts through the mail server {server}:"
                f" {problem}. {_mail_advice(alert, problem)}"
            )
        else:
            yield f"  the mail server {server} accepts mail for {', '.join(alert.mail)}"
    destinations = {
        "a chat or pager": alert.send,
        "a webhook": alert.webhook,
        "a program": alert.run,
    }
    if untried := " and ".join(name for name, given in destinations.items() if given):
        yield f"  alerts go to {untried}; once the node runs, try that with 'flip test-notify'"


def _mail_advice(alert: Alert, problem: str) -> str:
    if problem.startswith("the mail server refused the login"):
        return "Check --smtp-user and the password, and repeat this command"
    if problem.startswith("the mail server refused"):
        return (
            "It must relay for every node, and accept the sender. --smtp names a different server,"
            " --smtp-user a login, and --mail-from a different sender"
        )
    if "certificate" in problem:
        return "It must have the name in --smtp, and come from an authority that this host trusts"
    if lacks_tls(alert):
        return "This port usually needs --smtp-tls tls"
    return "--smtp names a different server or port, and --smtp-tls the kind of TLS"


def mail_problem(alert: Alert) -> str:
    """Return why the mail server would refuse an alert from this host, or "". Sends no message."""
    results: SimpleQueue[str] = SimpleQueue()
    # The timeout of a socket limits neither the lookup of a name nor a server that answers slowly.
    threading.Thread(target=lambda: results.put(_refusal(alert)), daemon=True).start()
    try:
        return short_line(results.get(timeout=MAIL_TIMEOUT), LONGEST_REASON)
    except Empty:
        return f"no answer within {MAIL_TIMEOUT:g} s"


def _refusal(alert: Alert) -> str:
    """Begin a message to each recipient as the node would, and return what goes wrong, or ""."""
    try:
        for address in alert.mail:
            submit(mail_job(alert, address, socket.gethostname()))
    except DeliveryFailed as error:
        return error.details
    return ""
