"""Keeps the credentials in the daemon's environment from every program but the worker."""

from __future__ import annotations

from collections.abc import MutableMapping

from flip.cloud.worker.credentials import is_credential
from flip.config import Config


class WithheldCredentials:
    """Takes the credentials of the configured clouds out of an environment.

    Those of other clouds stay, because hooks may need them.
    """

    def __init__(self, environ: MutableMapping[str, str]) -> None:
        self._environ = environ
        self._withheld: dict[str, str] = {}

    @property
    def complete(self) -> dict[str, str]:
        """The environment with the credentials."""
        return {**self._environ, **self._withheld}

    def switch(self, config: Config) -> None:
        """Follow a configuration."""
        apis = {system.cloud.api for system in config.systems.values() if system.cloud}
        for name in self.complete:
            is_secret = any(is_credential(name, api) for api in apis)
            if is_secret and name in self._environ:
                self._withheld[name] = self._environ.pop(name)
            elif not is_secret and name in self._withheld:
                self._environ[name] = self._withheld.pop(name)
