"""An nftables table whose rules apply to the members of a set, and that exists while it has any."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from flip.errors import AddressError
from flip.kernel.netlink import nftables
from flip.kernel.netlink.nftables_ip import IpTableChanges
from flip.kernel.sockets import Sock

Member = tuple[str, bytes]  # the name of a set, and a key in it


class OwnedTable:
    """Keeps such a table, which also disappears with this process.

    :param opened: opens a NETLINK_NETFILTER socket.
    :param purpose: the end of the table's name.
    :param define: adds the sets, chains and rules to a new table.
    :ivar name: that of the table, once it has existed.
    """

    def __init__(
        self,
        opened: Callable[[], Sock],
        family: int,
        purpose: str,
        define: Callable[[IpTableChanges], None],
    ) -> None:
        self.name = ""
        self._opened = opened
        self._family = family
        self._purpose = purpose
        self._define = define
        self._sock: Sock | None = None
        self._members: set[Member] = set()

    def update(self, members: set[Member], obsolete: Iterable[Member] = ()) -> None:
        """Replace the members.

        :param obsolete: elements that rules have added, and that are to be deleted.
        :raises AddressError: the kernel refuses; the members are as before.
        """
        if members == self._members:
            return
        if not members:
            self._delete()
            return
        sock = self._socket()
        for set_name, keys in _by_set(obsolete).items():
            deletions = IpTableChanges(self._family, self.name)
            deletions.delete_elements(set_name, keys)
            for request in deletions.requests:  # together, they could exceed the send buffer
                nftables.commit(sock, [request])
        changes = IpTableChanges(self._family, self.name)
        if not self._members:
            changes.add_table()
            self._define(changes)
        for set_name, keys in _by_set(self._members - members).items():
            changes.delete_elements(set_name, keys)
        for set_name, keys in _by_set(members - self._members).items():
            changes.add_elements(set_name, map(nftables.element, keys))
        nftables.commit(sock, changes.requests)
        self._members = members

    def close(self) -> None:
        """Close the socket, which deletes the table."""
        self._members = set()
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _delete(self) -> None:
        """Delete the table, if possible without closing the socket, which waits for the kernel."""
        changes = IpTableChanges(self._family, self.name)
        changes.delete_table()
        with suppress(AddressError):
            nftables.commit(self._socket(), changes.requests)
            self._members = set()
        if self._members:
            self.close()

    def _socket(self) -> Sock:
        if self._sock is None:
            try:
                self._sock = self._opened()
            except OSError as error:
                raise nftables.unusable(error) from error
            self.name = f"{nftables.table_name(self._sock)}-draining-{self._purpose}"
        return self._sock


def _by_set(members: Iterable[Member]) -> dict[str, list[bytes]]:
    by_set: dict[str, list[bytes]] = {}
    for set_name, key in members:
        by_set.setdefault(set_name, []).append(key)
    return by_set
