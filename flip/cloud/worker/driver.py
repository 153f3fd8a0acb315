"""What flip needs from a cloud."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from flip.cloud.worker.messages import CloudReply
from flip.errors import CloudError

CONNECT_TIMEOUT = 3.0  # seconds
DENIED = (401, 403)  # the HTTP statuses for wrong credentials and missing permissions


class CloudDriver(Protocol):
    """The calls of one cloud, for the addresses of one `Access`. Threads call them concurrently.

    Each raises `CloudError`, or an exception of the SDK.
    """

    def read(self) -> CloudReply:
        """Return which addresses the cloud routes to this host, and which it could not."""

    def assign(self, address: str, confirm: Callable[[], None]) -> None:
        """Ask the cloud to route an address to this host; it may do so later.

        :param confirm: to be called before each write. It raises if the request was withdrawn.
        """

    def rehearse(self, address: str) -> None:
        """Test the permission to assign an address, without moving it."""

    def strangers(self) -> dict[str, str]:
        """Return the name of the host outside the cluster that has each address, where one does."""

    def explain(self, error: Exception) -> CloudError | None:
        """Translate an exception of the SDK; return None for any other."""

    def secrets(self) -> Iterable[str]:
        """Return the credentials that the SDK has found outside the environment."""
