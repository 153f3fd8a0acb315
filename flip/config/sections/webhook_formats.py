"""Recognises the URLs of services that need a different format than that of `webhook`.

Such a URL is not an error, because a node must start with it, and because some of these services
can be set up to read any JSON.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress

from flip.config.locations import ValidationIssue
from flip.config.sections.alert import url_problem
from flip.config.sections.secret_files import read_url
from flip.config.values import Alert
from flip.errors import DeliveryFailed

# Each pattern matches the beginning of a URL without its scheme, login and port.
_SERVICES = {
    "Discord": r"(\w+\.)?discord(app)?\.com/(?![^?]*/slack/?(\?|$))",
    "Google Chat": r"chat\.googleapis\.com/",
    "ntfy": r"ntfy\.sh/(?!.*[?&](x-template|template|tpl)=)",
    "PagerDuty": r"events\.(eu\.)?pagerduty\.com/",
    "Teams": r"[\w.-]+\.(logic\.azure|api\.powerplatform)\.com/",
    "Telegram": r"api\.telegram\.org/(?!.*/sendMessage\?(.*&)?chat_id=)",
}
_ORIGIN = re.compile(r"\w+://([^/?]*@)?(?P<host>[^/?:]*?)\.?(:\d*)?(/|(?=\?)|$)")


def format_warnings(alert: Alert) -> Iterator[ValidationIssue]:
    """Warn if the webhook has a `format_problem`. This blocks if its URL is in a file."""
    with suppress(DeliveryFailed):  # an unusable file has a warning of its own
        if alert.webhook and (problem := format_problem(read_url(alert.webhook, url_problem))):
            yield ValidationIssue(("alert", "webhook"), problem)


def format_problem(url: str) -> str:
    """Return why a webhook's service will probably not show the reports, or ""."""
    origin = _ORIGIN.match(url)
    if origin is None:
        return ""
    target = f"{origin['host']}/{url[origin.end() :]}"
    for service, pattern in _SERVICES.items():
        if re.match(pattern, target, re.IGNORECASE):
            return (
                f"{service} needs a format of its own, and by default refuses, drops or garbles the"
                ' JSON of "webhook"; use "send" instead'
            )
    return ""
