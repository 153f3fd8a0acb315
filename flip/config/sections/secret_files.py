"""The secrets of `alert` that stay in a file on each host, so that a revision has only its path.

Loading a configuration reads none of these files: a node without one still starts and serves.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from flip.config.locations import JsonPath, ValidationIssue
from flip.config.values import Alert, SecretFile, SecretUrl
from flip.errors import DeliveryFailed

PREFIX = "file:"  # begins the value of a setting whose URL is in a file
MAX_SIZE = 8192  # bytes
PASSWORD_PLACE = 'the file that "smtp_password_file" names'

Rule = Callable[[str], str]  # returns why a value is invalid, without quoting it, or ""

# Messages quote a path, so it has none of the punctuation of a URL.
_PATH = re.compile(r"[\w./-][\w./@+ -]{0,1000}")
_PASSWORD_NAME = re.compile(r"(.*[._-])?(password|passwd|pass|pw|secret)|.*\.(txt|key)")


def secret_url(written: str, directory: Path) -> SecretUrl:
    """Return the value of a valid setting, in a configuration file in `directory`."""
    if written.startswith(PREFIX):
        return SecretFile(written, directory / written.removeprefix(PREFIX))
    return written


def written_problem(written: str, rule: Rule) -> str:
    """Return why a setting is neither a URL that follows `rule` nor names a file, or ""."""
    if written.startswith(PREFIX):
        return path_problem(written.removeprefix(PREFIX))
    if _PATH.fullmatch(written) and (written.startswith(("/", ".")) or written.endswith(".url")):
        return f'expected a URL; if it is in a file, write "{PREFIX}PATH"'
    return rule(written)


def path_problem(path: str) -> str:
    """Return why a text is not the path of a secret's file, or "" if it is one."""
    if _PATH.fullmatch(path):
        return ""
    return "expected the path of a file that has the secret, of letters, digits and ./-_@+"


def urls_of(alert: Alert) -> dict[JsonPath, SecretUrl]:
    """Return each setting that is a URL, by its path."""
    named = {"webhook": alert.webhook, "proxy": alert.proxy}
    return {
        **{("alert", name): url for name, url in named.items() if url is not None},
        **{("alert", "send", at): url for at, url in enumerate(alert.send)},
    }


def secrets_of(alert: Alert | None) -> dict[JsonPath, SecretUrl]:
    """Return each setting that is a URL or a file with a secret, by its path."""
    return {**urls_of(alert), **secret_files(alert)} if alert else {}


def secret_files(alert: Alert) -> dict[JsonPath, SecretFile]:
    """Return each file with a secret, by the path of its setting."""
    values = {**urls_of(alert), ("alert", "smtp_password_file"): alert.smtp_password_file}
    return {path: value for path, value in values.items() if isinstance(value, SecretFile)}


def secret_file_warnings(alert: Alert, id: str) -> Iterator[ValidationIssue]:
    """Yield a warning for each file that this process cannot use."""
    for path, file in secret_files(alert).items():
        try:
            read_secret(file)
        except DeliveryFailed as error:
            yield ValidationIssue(path, f"{id} cannot deliver these alerts: {error.details}")


def is_quotable(file: SecretFile) -> bool:
    """Return whether a message may have a file's path, which could be a misplaced password."""
    is_evident = file.written.startswith(PREFIX) or _PASSWORD_NAME.fullmatch(file.path.name)
    return bool(is_evident) or os.path.lexists(file.path)


def read_url(url: SecretUrl, rule: Rule) -> str:
    """Return a URL. This blocks if it is in a file.

    :raises DeliveryFailed: the file is unusable, or its content does not follow `rule`.
    """
    if isinstance(url, str):
        return url
    text = read_secret(url).strip()
    if problem := rule(text):
        raise DeliveryFailed(f"in {url.path}: {problem}")
    return text


def read_secret(file: SecretFile) -> str:
    """Return the one line of a file. Blocks.

    :raises DeliveryFailed: the file is unusable.
    """
    try:
        # Without the flag, a named pipe would wait for a writer.
        with open(os.open(file.path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as stream:
            content = stream.read(MAX_SIZE + 1) or b""
        text = content.decode().removeprefix("\ufeff").rstrip("\r\n")
    except OSError as error:
        shown = file.path if is_quotable(file) else PASSWORD_PLACE
        raise DeliveryFailed(f"cannot read {shown}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise DeliveryFailed(f"{file.path} is not UTF-8 text") from None
    if len(content) > MAX_SIZE or len(text.splitlines()) != 1:
        raise DeliveryFailed(f"{file.path} must have the secret in one line, and nothing else")
    return text
