"""The secrets of `alert` in the commands that set a host up, or check it.

``flip init`` puts each into a file beside flip.json, and an invitation carries those files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.config.sections import alert
from flip.config.sections.secret_files import (
    PASSWORD_PLACE,
    PREFIX,
    is_quotable,
    read_secret,
    secret_files,
    urls_of,
)
from flip.config.sections.webhook_formats import url_faults
from flip.config.values import SecretFile
from flip.errors import ConfigError, DeliveryFailed, UnusableOption
lazy from flip.monitoring.alerts.destinations.courier.services import url_problem

MEMBER = "secrets"  # of an invitation
PASSWORD_FILE = "smtp.password"

Secrets = Mapping[str, str]  # by the name of their file

# An invitation can create only these, so that it cannot plant a program or a key.
_CARRIED = re.compile(r"\w[\w.-]*\.(?:url|password)")


def separated(settings: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, str]]:
    """Return a valid `alert` with a file in place of each secret URL, and those secrets."""
    secrets = {}

    def reference(name: str, url: str) -> str:
        secrets[f"{name}.url"] = url
        return f"{PREFIX}{name}.url"

    public = dict(settings)
    if "send" in settings:
        urls = enumerate(settings["send"], 1)
        public["send"] = [reference(f"send{number}", url) for number, url in urls]
    if "webhook" in settings:
        public["webhook"] = reference("webhook", settings["webhook"])
    if "@" in settings.get("proxy", ""):
        public["proxy"] = reference("proxy", settings["proxy"])
    return public, secrets


def files_of(secrets: Secrets, directory: Path) -> dict[Path, str]:
    """Return the text of the file of each secret.

    :raises UnusableOption: an invitation has a name that flip would not choose.
    """
    if not all(map(_CARRIED.fullmatch, secrets)):
        raise UnusableOption("this invitation has a file that is not a secret of the alerts")
    return {directory / name: f"{secret}\n" for name, secret in secrets.items()}


def invited(file: Mapping[str, Any], directory: Path) -> tuple[dict[str, Secrets], list[str]]:
    """Return the member of an invitation with this host's secrets, and notes on those it lacks."""
    destinations = alert.alert(file, directory)
    if destinations is None:
        return {}, []
    secrets = {}
    notes = []
    for secret in secret_files(destinations).values():
        name = secret.written.removeprefix(PREFIX)
        with suppress(DeliveryFailed):
            if _CARRIED.fullmatch(name):
                secrets[name] = read_secret(secret)
        if name not in secrets:
            shown = name if is_quotable(secret) else PASSWORD_PLACE
            notes.append(f"the invitation lacks the secret in {shown}; copy it to the new host")
    return {MEMBER: secrets} if secrets else {}, notes


def validate_urls(config: Config) -> None:
    """Validate what loading cannot: the URLs in files, and all that only Apprise understands.

    :raises ConfigError: one is invalid.
    """
    if problems := tuple(issue.problem for issue in _url_faults(config)):
        raise ConfigError(str(config.path), problems)


def _url_faults(config: Config) -> Iterator[ValidationIssue]:
    if config.alert is None:
        return
    for path, url in urls_of(config.alert).items():
        with suppress(DeliveryFailed):  # only a warning, because the node works without the file
            text = read_secret(url) if isinstance(url, SecretFile) else url
            yield from url_faults(path, url, text, _apprise_problem)


def _apprise_problem(url: str) -> str:
    return url_problem(url)
