"""Validates a file for all of its servers, without their hosts and without the cluster key."""

from __future__ import annotations

from pathlib import Path

from flip.config.loading import for_servers, read_settings, refuse_join_file
from flip.config.sections import key_file
from flip.config.unvalidated import servers_of
from flip.config.validation.warnings import ANY_HOST
from flip.config.values import Config


def load_servers(path: Path | str, key: str, id: str | None = None) -> list[Config]:
    """Return the configuration of each server that may use a file.

    :param key: stands in for the file's key.
    :param id: the only server to load it for; by default, the file's own `id`, or else all.
    :raises ConfigError: with the errors of the first server that has any.
    """
    document = read_settings(path)
    value = document.value
    if {"key", key_file.SETTING} <= value.keys():
        document = key_file.with_key(document, Path(path).parent)  # reports that, and reads nothing
    elif "key" in value or key_file.SETTING in value:
        document = document._replace(value={**value, "key": key})
    ids: list[str | None] = [id]
    if id is None and "id" not in value and servers_of(value):
        ids = [*servers_of(value)]
    configs = [*for_servers(path, document, ids, needs_socket=False, host=ANY_HOST)]
    refuse_join_file(path, configs[0])
    return configs
