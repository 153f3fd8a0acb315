"""Finds the secrets that every user of this host can read, which are unsafe set-ups. It blocks.

`flip.config.validation.insecure_keys` does the same for the cluster key.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from flip.config.loading import read_settings
from flip.config.locations import JsonPath
from flip.config.sections.alert import inline_secrets
from flip.config.sections.secret_files import secret_files, urls_of
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.insecure_keys import chmod_for
from flip.config.values import Config
from flip.errors import ConfigError

_LOGIN = re.compile(rb"^\s*AUTH\s", re.IGNORECASE | re.MULTILINE)  # of Redis, in a check's `send`


def readable_secrets(config: Config, content: object = None) -> Iterator[UnsafeSetup]:
    """Yield a set-up for each world-readable file that has a secret of a configuration.

    :param content: the JSON value that the configuration file is about to get.
    """
    for file, setting in _secret_files(config).items():
        if chmod := chmod_for(file):
            yield readable_secret(config, setting, file, chmod)
    inline = dict(_inline_secrets(config))
    if inline and (chmod := chmod_for(config.path)):
        # A command may have committed a secret that this host's file does not have.
        try:
            written = {*_strings(content or read_settings(config.path).value)}
        except ConfigError:
            written = {*inline.values()}  # a syntax error hides nothing
        if settings := [setting for setting, secret in inline.items() if secret in written]:
            yield readable_secret(config, settings[0], config.path, chmod)


def readable_secret(config: Config, setting: JsonPath, file: Path, chmod: str) -> UnsafeSetup:
    """Return the set-up of a file that has the secret of a setting, and that `chmod` hides."""
    message = f"every user of {config.id}'s host can read the secret in {file}; run {chmod}"
    return UnsafeSetup(UnsafeKind.READABLE_SECRET, setting, message, subject=str(file))


def _secret_files(config: Config) -> dict[Path, JsonPath]:
    """Return the files that have nothing but secrets, each with a setting that needs it."""
    files: dict[Path, JsonPath] = {}
    if config.alert is not None:
        files |= {file.path: setting for setting, file in secret_files(config.alert).items()}
    if config.http is not None and config.http.tls is not None:
        files[config.http.tls.private_key] = ("http", "private_key")
    if any(system.cloud for system in config.systems.values()):
        files[config.path.parent / "cloud.env"] = ("cluster",)  # all systems share it
    return files


def _inline_secrets(config: Config) -> Iterator[tuple[JsonPath, str]]:
    """Yield each setting whose value is known to be a secret, with that value."""
    if config.alert is not None:
        urls = urls_of(config.alert)
        yield from ((setting, str(urls[setting])) for setting in inline_secrets(config.alert))
    for system in config.systems.values():
        for check in system.probed:
            if _LOGIN.search(check.send):
                yield (*system.place_of(check), "send"), check.send.decode()


def _strings(value: object) -> Iterator[str]:
    """Yield the strings in a JSON value, except for the names of members."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        yield from _strings([*value.values()])
    elif isinstance(value, list):
        for item in value:
            yield from _strings(item)
