"""Notifies a chat or a pager with Apprise."""

from __future__ import annotations

import logging
import re
from pathlib import Path
from typing import Any

from apprise import Apprise, AppriseAsset, NotifyFormat, NotifyType, OverflowMode
from apprise.plugins.pagerduty import PagerDutyAction

from flip.config.sections.alert import SERVICE_NAMES, proxy_problem, service_problem
from flip.config.sections.secret_files import read_url, secret_url
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier.job import Notification, ServiceJob
from flip.monitoring.alerts.destinations.courier.transport import AppriseTransport

# The plugins that are tested. Some of the others act on this host, or would page for an OK.
PLUGINS = ("Discord", "GoogleChat", "Ntfy", "PagerDuty", "Slack", "Telegram", "Workflows")
TEAMS_BODY = 8000  # bytes, which JSON can triple; Teams takes 28 KB, but Apprise only 1,000

_TYPES = {
    "ok": NotifyType.SUCCESS,
    "warning": NotifyType.WARNING,
    "critical": NotifyType.FAILURE,
    "test": NotifyType.INFO,
}
# PagerDuty pages only when an alert opens, so each severity has its own. So has a certain outage,
# which the doubts of a node that is cut off must not hide. A report opens one alert before it
# resolves any, so that a failure in between leaves the incident open.
_OPEN, _RESOLVE = PagerDutyAction.TRIGGER, PagerDutyAction.RESOLVE
_PAGER_EVENTS = {
    "outage": ((_OPEN, "outage"),),
    "critical": ((_OPEN, "critical"),),
    "warning": ((_OPEN, "warning"), (_RESOLVE, "outage"), (_RESOLVE, "critical")),
    "ok": ((_RESOLVE, "outage"), (_RESOLVE, "critical"), (_RESOLVE, "warning")),
    "test": ((_RESOLVE, "test"),),
}
_DRY_RUN = Notification(node="flip", incident="flip", severity="test", title="flip", body="flip")

logging.getLogger("apprise").disabled = True  # even its warnings quote secrets


def notify(job: ServiceJob, hosts: list[str]) -> None:
    """Do a job. Blocks.

    :param hosts: receives the names to which it connects.
    :raises DeliveryFailed: the URL is unusable, or the service has not accepted the notification.
    """
    directory = Path(job.directory)
    service = _service(read_url(secret_url(job.url, directory), service_problem))
    proxy = job.proxy and read_url(secret_url(job.proxy, directory), proxy_problem)
    transport = AppriseTransport(proxy, job.addresses, hosts, is_offline=job.notification is None)
    send = _page if _plugin(service) == "PagerDuty" else _post
    with transport.installed():
        is_accepted = send(service, job.notification or _DRY_RUN)
    if not hosts:
        raise DeliveryFailed("the URL has no valid channel, chat or topic, or an unusable option")
    if job.notification is not None and not is_accepted:
        problem = transport.problem or "the service has refused the message"
        raise DeliveryFailed(problem, retry_after=transport.retry_after)


def is_native(url: str) -> bool:
    """Return whether a URL of HTTP belongs to one of the services."""
    return _plugin(_instantiated(url)) in PLUGINS


def url_problem(url: str) -> str:
    """Return why a URL is unusable, or "". This needs no network."""
    try:
        notify(ServiceJob(url=url, proxy=None, directory="/"), [])
    except DeliveryFailed as error:
        return error.details
    return ""


def _instantiated(url: str) -> Any:
    asset = AppriseAsset(
        app_id="flip",
        app_desc="flip",
        async_mode=False,
        image_url_mask="",  # the icons are links to GitHub
        image_url_logo="",
        image_path_mask=False,
        allow_path="",  # a URL can name a local file as its template
    )
    # Apprise would ignore the name that Discord itself gives this option.
    return Apprise.instantiate(re.sub(r"(?<=[?&])thread_id=", "thread=", url), asset=asset)


def _plugin(service: object) -> str:
    return type(service).__name__.removeprefix("Notify")


def _service(url: str) -> Any:
    service = _instantiated(url)
    plugin = _plugin(service)
    if plugin not in PLUGINS:
        raise DeliveryFailed(
            f"not a complete URL of {SERVICE_NAMES}; see 'flip explain operations/alerts'"
        )
    if not service.verify_certificate:
        raise DeliveryFailed("flip verifies every certificate; remove verify= from the URL")
    if plugin == "Telegram" and not service.targets:  # Apprise would pick the bot's last sender
        raise DeliveryFailed("the URL needs the ID of a chat: tgram://BOT_TOKEN/CHAT_ID")
    if plugin == "Slack" and service.access_token and not service.parse_url(url)["targets"]:
        raise DeliveryFailed("a URL with a bot's token needs a channel: slack://TOKEN/#CHANNEL")
    if plugin == "Workflows":
        type(service).body_maxlen = TEAMS_BODY
        type(service).maxlen_in_bytes = True
    type(service).request_rate_per_sec = 0  # the pause between requests, of up to 5.5 s
    service.overflow_mode = OverflowMode.TRUNCATE
    service.optional = False  # it would turn each failure into a success
    service.retry = 0
    return service


def _post(service: Any, notification: Notification) -> bool:
    kind = _TYPES[notification.severity]
    body = notification.body or notification.title
    return bool(Apprise(service).notify(body, notification.title, kind, NotifyFormat.TEXT))


def _page(service: Any, notification: Notification) -> bool:
    if service.source == "Apprise":
        service.source = notification.node
    service.details["report"] = notification.body
    kind = _TYPES[notification.severity]
    is_outage = notification.severity == "critical" and notification.served == "no"
    for action, alert in _PAGER_EVENTS["outage" if is_outage else notification.severity]:
        service.action = action
        service.dedup = f"{notification.incident}-{alert}"
        if not Apprise(service).notify(notification.title, "", kind, NotifyFormat.TEXT):
            return False
    return True
