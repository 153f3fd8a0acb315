"""Whether this host has the node's own address: `bind`, or else the server's `ip`.

With `ip_nonlocal_bind`, the sockets also open on a host that lacks it, such as a copy of a virtual
machine. Such a node hears no peer, so with a witness it would serve everything a second time. Its
packets may still arrive, and peers would take them for a restart of the original.

A starting node therefore waits for its address, and meanwhile has no quorum and contacts no peer
(R1). A node that has been ready keeps its quorum, because the address of a direct link can vanish
when the peer loses power. It only ranks last as an owner (R12).
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_address

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.config.source import ConfigSource


class OwnAddress:
    """Asks the host for this node's own address each time, so that no answer is stale.

    :param is_local: returns whether this host has an IP address; None if that cannot be known.
    :param is_starting: returns whether this node has yet to become ready, or to adopt resources.
    """

    def __init__(
        self,
        config: ConfigSource,
        is_local: Callable[[str], bool] | None,
        is_starting: Callable[[], bool],
    ) -> None:
        self._config = config
        self._is_local = is_local
        self._is_starting = is_starting

    @property
    def _ip(self) -> str:
        config = self._config.current
        return config.bind or config.me.ip

    def is_present(self) -> bool:
        """Return whether this host has the address; every host has a wildcard address."""
        if self._is_local is None:
            return True
        return self._is_local(self._ip) or ip_address(self._ip).is_unspecified

    def is_awaited(self) -> bool:
        """Return whether this node must stay out of the cluster until the address appears."""
        return self._is_starting() and not self.is_present()

    def alarm(self, *, has_quorum: bool) -> Alarm | None:
        """Return the alarm while the address is awaited, or its loss explains a lack of quorum."""
        if has_quorum or self.is_present():
            return None
        code = AlarmCode.SERVER_ADDRESS_MISSING
        cause = f"this host does not have {self._ip}, the address of {self._config.current.id}"
        if self._is_starting():
            return Alarm(code, f"{cause}, so this node acquires no resources and contacts no peer")
        return Alarm(
            code, f"{cause}, so peers cannot reach this node", action="Restore the address"
        )
