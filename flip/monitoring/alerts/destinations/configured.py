"""Creates the destinations of the `alert` setting.

Each kind is imported here if it is configured, so that the node loads nothing from the disk for a
delivery.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, fail

from flip.base.unexpected import UnexpectedErrors
from flip.config.sections.secret_files import PREFIX
from flip.config.values import Alert, Config, Program, SecretUrl
from flip.errors import DeliveryFailed, FlipError
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.report import Destination, Report
from flip.process.programs.hooks import find_hook
from flip.process.programs.runner import HookProcesses
lazy from flip.monitoring.alerts.destinations.chat import ChatDestination
lazy from flip.monitoring.alerts.destinations.courier.job import ServiceJob
lazy from flip.monitoring.alerts.destinations.dispatch import Dispatcher
lazy from flip.monitoring.alerts.destinations.mail import MailDestination, mail_job
lazy from flip.monitoring.alerts.destinations.program import ProgramDestination
lazy from flip.monitoring.alerts.destinations.webhook import WebhookDestination


def destinations_of(
    config: Config,
    reactor: Any,
    runner: HookProcesses,
    environ: Mapping[str, str],
    addresses: AddressBook,
) -> list[Destination]:
    """Return the configured destinations. One that cannot be created fails each delivery."""
    alert = config.alert
    if alert is None:
        return []
    destinations = []
    for address in dict.fromkeys(alert.mail):
        create = partial(_mail, reactor, environ, addresses, alert, address)
        destinations.append(_created(f"mail to {address}", address, create))
    for number, url in enumerate(alert.send, 1):
        name = _chat_name(number, url)
        create = partial(_chat, reactor, environ, addresses, config, name, url)
        destinations.append(_created(name, f"send {url}", create))
    if alert.webhook is not None:
        create = partial(_webhook, reactor, addresses, alert.webhook, alert.proxy)
        destinations.append(_created("webhook", str(alert.webhook), create))
    if alert.run is not None:
        path = environ.get("PATH", os.defpath)
        create = partial(_program, reactor, runner, alert.run, config, path)
        destinations.append(_created("program", json.dumps(alert.run), create))
    return destinations


def _mail(
    reactor: Any, environ: Mapping[str, str], addresses: AddressBook, alert: Alert, address: str
) -> Destination:
    job = mail_job(alert, address, socket.gethostname())
    return MailDestination(address, job, Dispatcher(reactor, environ), addresses)


def _chat_name(number: int, url: SecretUrl) -> str:
    """Return a name that no other destination has. Even the host of such a URL can be a secret."""
    if isinstance(url, str):
        return f"service {number} ({url.partition(':')[0]})"
    return f"service in {url.written.removeprefix(PREFIX)}"


def _chat(
    reactor: Any,
    environ: Mapping[str, str],
    addresses: AddressBook,
    config: Config,
    name: str,
    url: SecretUrl,
) -> Destination:
    job = ServiceJob.of(config, url)
    return ChatDestination(name, job, Dispatcher(reactor, environ), addresses)


def _webhook(
    reactor: Any, addresses: AddressBook, url: SecretUrl, proxy: SecretUrl | None
) -> Destination:
    return WebhookDestination(reactor, addresses, url, proxy)


def _program(
    reactor: Any, runner: HookProcesses, program: Program, config: Config, path: str
) -> Destination:
    find = partial(find_hook, base=config.path.parent, hook_dir=config.hook_dir, path=path)
    return ProgramDestination(reactor, runner, program, find)


def _created(name: str, identity: str, create: Callable[[], Destination]) -> Destination:
    try:
        with UnexpectedErrors(f"preparing the {name}", DeliveryFailed).converted():
            return create()
    except FlipError as error:
        return _Unusable(name, identity, error.details)


@dataclass(frozen=True)
class _Unusable:
    """Stands for a destination that could not be created."""

    name: str
    identity: str = field(repr=False)
    reason: str

    def prepare(self) -> Deferred[None]:
        return fail(DeliveryFailed(self.reason))

    def send(self, report: Report) -> Deferred[None]:
        return fail(DeliveryFailed(self.reason))
