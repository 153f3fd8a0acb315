"""Recognises the URLs of the services of `send`, and says which form each needs.

In `webhook`, such a URL is not an error, because a node must start with it, and because some of
these services can be set up to read any JSON.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress

from flip.config.locations import JsonPath, ValidationIssue
from flip.config.sections.alert import URL_RULES, url_problem
from flip.config.sections.secret_files import Rule, read_url
from flip.config.values import Alert, SecretFile, SecretUrl
from flip.errors import DeliveryFailed

# By service, the pattern of a URL that it needs `send` for, and the form to write there. A pattern
# matches Apprise's scheme, or the beginning of a URL of HTTP without its scheme, login and port.
_SERVICES = {
    "Discord": (
        r"discord:|(\w+\.)?discord(app)?\.com/(?![^?]*/slack/?(\?|$))",
        "https://discord.com/api/webhooks/ID/TOKEN",
    ),
    "Google Chat": (
        r"gchat:|chat\.googleapis\.com/",
        "https://chat.googleapis.com/v1/spaces/SPACE/messages?key=KEY&token=TOKEN",
    ),
    "ntfy": (r"ntfy\.sh/(?!.*[?&](x-template|template|tpl)=)", "https://ntfy.sh/TOPIC"),
    "PagerDuty": (
        r"pagerduty:|events\.(eu\.)?pagerduty\.com/",
        "pagerduty://INTEGRATION_KEY@none, with ?region=eu in Europe",
    ),
    "Slack": (r"hooks\.slack\.com/", "https://hooks.slack.com/services/TEAM/BOT/TOKEN"),
    "Teams": (
        r"[\w.-]+\.(logic\.azure|api\.powerplatform)\.com/",
        "https://HOST/.../workflows/ID/triggers/manual/paths/invoke?...&sig=SIGNATURE",
    ),
    "Telegram": (
        r"api\.telegram\.org/(?!.*/sendMessage\?(.*&)?chat_id=)",
        "tgram://BOT_TOKEN/CHAT_ID",
    ),
}
_ORIGIN = re.compile(r"(?i:https?)://([^/?]*@)?(?P<host>[^/?:]*?)\.?(:\d*)?(/|(?=\?)|$)")


def format_warnings(alert: Alert) -> Iterator[ValidationIssue]:
    """Warn if the webhook has a `format_problem`. This blocks if its URL is in a file."""
    with suppress(DeliveryFailed):  # an unusable file has a warning of its own
        if alert.webhook and (problem := format_problem(read_url(alert.webhook, url_problem))):
            yield ValidationIssue(("alert", "webhook"), problem)


def format_problem(url: str) -> str:
    """Return why a webhook's service will probably not show the reports, or ""."""
    service = service_of(url)
    if service is None or service == "Slack":  # the JSON is in Slack's format
        return ""
    return (
        f"{service} needs a format of its own, and by default refuses, drops or garbles the JSON of"
        f' "webhook"; use "send" instead, with {_SERVICES[service][1]}'
    )


def service_of(url: str) -> str | None:
    """Return the service of `send` that a URL is meant for, even if it is incomplete."""
    origin = _ORIGIN.match(url)
    target = f"{origin['host']}/{url[origin.end() :]}" if origin else url
    for service, (pattern, _) in _SERVICES.items():
        if re.match(pattern, target, re.IGNORECASE):
            return service
    return None


def url_faults(
    path: JsonPath, url: SecretUrl, text: str, apprise: Rule
) -> Iterator[ValidationIssue]:
    """Yield what loading cannot find: the error in a file, or one that only Apprise knows.

    :param text: the URL itself, or the line in its file.
    """
    setting = str(path[1])
    text = text.strip()
    problem = URL_RULES[setting](text)
    if setting == "send":
        problem = problem or apprise(text)
        if problem and (service := service_of(text)):
            problem += f". For {service}, write {_SERVICES[service][1]}"
    if problem:
        place = f"in {url.path}: " if isinstance(url, SecretFile) else ""
        yield ValidationIssue(path, place + problem)
