"""What a node asks of the courier, and what it answers, as JSON.

After an upgrade, a node that has not restarted yet may start the new courier. So only ever add
fields, with a default.
"""

from __future__ import annotations

from msgspec import Struct

from flip.config.values import Config, SecretUrl
from flip.errors import DeliveryFailed


class MailJob(Struct, frozen=True, kw_only=True, tag="mail"):
    """One message for one recipient.

    :ivar addresses: those of `host`; if there are none, the courier looks it up.
    :ivar tls: the setting `smtp_tls`.
    :ivar hostname: the name of the sending host.
    :ivar message: 7-bit lines that end with CR LF; None only asks if the server would accept one.
    :ivar connects: False only reads the password.
    """

    host: str
    port: int
    addresses: tuple[str, ...] = ()
    tls: str | None = None
    user: str | None = None
    password_file: str | None = None
    hostname: str
    sender: str
    recipient: str
    message: str | None = None
    connects: bool = True


class Notification(Struct, frozen=True, kw_only=True):
    """The parts of a `flip.monitoring.alerts.report.Report` that a chat or a pager gets."""

    node: str
    incident: str
    severity: str
    title: str
    body: str
    served: str = "unknown"


class ServiceJob(Struct, frozen=True, kw_only=True, tag="service"):
    """One notification for one URL of `send`.

    :ivar url: like `proxy`, the setting as it is written in a configuration file in `directory`.
    :ivar addresses: those of some host names; the courier looks the others up.
    :ivar notification: None only validates the URL and finds its host, without a network.
    """

    url: str
    proxy: str | None
    directory: str
    addresses: dict[str, tuple[str, ...]] = {}
    notification: Notification | None = None

    @classmethod
    def of(cls, config: Config, url: SecretUrl) -> ServiceJob:
        """Return the job that validates one of a configuration's URLs."""
        proxy = config.alert and config.alert.proxy
        directory = str(config.path.parent.absolute())
        return cls(url=str(url), proxy=str(proxy) if proxy else None, directory=directory)


Job = MailJob | ServiceJob


class JobOutcome(Struct):
    """The result of a job.

    :ivar error: why it has failed, without secrets.
    :ivar retry_after: see `DeliveryFailed`.
    :ivar hosts: the names to which a `ServiceJob` connects.
    """

    error: str | None = None
    retry_after: float = 0.0
    hosts: list[str] = []

    def require_success(self) -> None:
        """:raises DeliveryFailed: the job has failed."""
        if self.error is not None:
            raise DeliveryFailed(self.error, retry_after=self.retry_after)
