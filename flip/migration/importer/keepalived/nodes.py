"""Works out the nodes of the new cluster, and which file belongs to which node.

flip needs an ID and an address for each node, but a keepalived file may have neither. They come
from the ``--node`` flags, and otherwise from `unicast_src_ip`, `unicast_peer`, `router_id` and
`@ID` lines. A missing node refuses the import; a guess is reported for confirmation.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from ipaddress import ip_address

from flip.base.plurals import quantity
from flip.migration.importer.keepalived.instances import Instance, NodeFile
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.matching import Router
from flip.migration.importer.model import ImportOptions
from flip.migration.importer.source import Location
from flip.migration.importer.syntax import Directive

MAX_NODES = 16

# A name that is usable as a node ID.
_PLAIN_NAME = re.compile(r"\w[\w.-]{0,62}", re.ASCII)


class Nodes:
    """The nodes that ran keepalived. They are usable only if the ledger has no obstacle.

    :ivar addresses: the address of each node, by ID.
    :ivar ids: the node of each file.
    """

    def __init__(
        self,
        ledger: Ledger,
        files: Sequence[NodeFile],
        routers: Sequence[Router],
        options: ImportOptions,
    ) -> None:
        self.addresses = dict(options.nodes)
        self.ids: dict[NodeFile, str] = {}
        self._ledger = ledger
        self._files = files
        self._options = options
        self._vips = {
            ip for file in files for instance in file.instances for ip in instance.addresses
        }
        # Routers on different networks name the same nodes by different addresses, so the addresses
        # are taken from one router only.
        router = min(routers, key=self._rank, default={})
        named = (ip for instance in router.values() for ip, _ in self._named(instance))
        self._named_ips = [*dict.fromkeys(named)]  # the node addresses that the files contain
        self._refuse_too_many(len(self._named_ips))
        self._ip_by_file = self._own_addresses(router)
        self._complete_nodes()

    def _complete_nodes(self) -> None:
        """Add the nodes that the flags lack, and assign the files unless some are still missing."""
        count = self._count()
        if len(self.addresses) < count:
            self._add_from_files()
        self._refuse_too_many(max(count, len(self.addresses)))
        missing = count - len(self.addresses)
        if missing > 0:
            self._ask_for_nodes(missing)
        else:
            self._assign()
            self._account_for_addresses()
        if problem := self._options.witness_problem(max(count, len(self.addresses))):
            self._ledger.refuse(None, problem)

    def _refuse_too_many(self, count: int) -> None:
        if count > MAX_NODES:
            problem = (
                f"the files and flags name {count} nodes, but an import is limited to {MAX_NODES}"
            )
            self._ledger.refuse(None, f"{problem}; remove the peers that are not nodes")
            self._ledger.stop_if_refused()

    def _named(self, instance: Instance) -> Iterator[tuple[str, Directive]]:
        """Yield the addresses in an instance that a node of flip can have."""
        for ip, line in _source_and_peers(instance):
            if ip not in self._vips and not ip_address(ip).is_link_local:
                yield ip, line

    def _rank(self, router: Router) -> tuple[int, int, bool]:
        """Prefer the router that matches the flags, then the most complete one, then IPv4.

        The lowest rank is the best.
        """
        named = {ip for instance in router.values() for ip, _ in self._named(instance)}
        given = named.intersection(self.addresses.values())
        return -len(given), -len(named), any(":" in ip for ip in named)

    def _own_addresses(self, router: Router) -> dict[NodeFile, str]:
        """Return the address of each file's node, as far as the files reveal it."""
        ip_by_file: dict[NodeFile, str] = {}
        for file, instance in router.items():
            not_peers = [ip for ip in self._named_ips if ip not in instance.peers]
            source_ip, _line = instance.source or ("", None)
            if source_ip in self._named_ips:
                ip_by_file[file] = source_ip
            elif instance.peers and len(not_peers) == 1:  # the only node that is not its peer
                ip_by_file[file] = not_peers[0]
        first: dict[str, NodeFile] = {}
        for file, ip in ip_by_file.items():
            earlier = first.setdefault(ip, file)
            if earlier is not file:
                self._ledger.refuse(
                    _source_location(router[file]),
                    f"describes the node {ip}, and so does {_source_location(router[earlier])};"
                    " give each node's file once",
                )
        return ip_by_file

    def _count(self) -> int:
        """Return the least number of nodes that the files imply."""
        count = max(2, len(self._files), len(self._named_ips))
        names_only_peers = len(self._files) == 1 and self._named_ips and not self._ip_by_file
        if not names_only_peers:
            return count
        # The file's own node is one more than its peers. A file can also list its own node as a
        # peer, which is assumed only if every peer has a --node flag.
        flags_name_all_peers = {*self._named_ips} <= {*self.addresses.values()}
        return count if flags_name_all_peers else len(self._named_ips) + 1

    def _add_from_files(self) -> None:
        """Add the nodes that no flag names. Their ID is a name in their file, or their address."""
        name_by_ip = self._distinct_names()
        for ip in self._named_ips:
            if ip in self.addresses.values():
                continue
            name = name_by_ip.get(ip, ip)
            is_taken = name in self.addresses or name in self._options.arbiters
            id = name if _PLAIN_NAME.fullmatch(name) and not is_taken else ip
            self.addresses[id] = ip

    def _distinct_names(self) -> dict[str, str]:
        """Return the `@ID` or `router_id` of each file that alone has it, by its node's address."""
        names = [file.host or file.router_id for file in self._files]
        if len(names) < 2:  # nothing shows that the name differs between the nodes
            return {}
        return {
            self._ip_by_file[file]: name
            for file, name in zip(self._files, names, strict=True)
            if file in self._ip_by_file and name and names.count(name) == 1
        }

    def _ask_for_nodes(self, missing: int) -> None:
        known = f"only {', '.join(self.addresses.values())}" if self.addresses else "no node"
        order = ", in the order of the files" if len(self._files) > 1 else ""
        if self._files[0].host:
            order = f", with the IDs of the @ lines, such as {self._files[0].host}"
        self._ledger.refuse(
            None,
            f"--node ID=IP is missing for {quantity(missing, 'node')}: the files and flags"
            f" give the address of {known}. Add it once for each host that runs keepalived{order}",
        )

    def _assign(self) -> None:
        """Find the node of each file: by address, by name, or else by position."""
        free = [*self.addresses]
        for file in self._files:
            id = next((id for id in self._candidates(file) if id in free), None)
            if id is not None:
                self.ids[file] = id
                free.remove(id)
        self._assign_by_position(free)

    def _candidates(self, file: NodeFile) -> list[str | None]:
        """Return the node IDs that a file points to, the most reliable first."""
        by_address = {ip: id for id, ip in self.addresses.items()}
        sources = (instance.source[0] for instance in file.instances if instance.source)
        candidates = [file.host]
        candidates += (by_address.get(ip) for ip in (self._ip_by_file.get(file, ""), *sources))
        router_ids = [node_file.router_id for node_file in self._files]
        if router_ids.count(file.router_id) == 1:
            candidates.append(file.router_id)
        return candidates

    def _assign_by_position(self, free: list[str]) -> None:
        """Give each remaining file one of the `free` node IDs, and report it if that is a guess."""
        guessed = False
        reason = "the order of --node"
        for file in self._files:
            if file in self.ids:
                continue
            peers = {ip for instance in file.instances for ip in instance.peers}
            possible = [id for id in free if self.addresses[id] not in peers]
            if not possible:  # the file lists its own node among the peers
                possible = free
            id = possible[0]
            if len(self._files) == 1 and self._options.here in possible:
                id = self._options.here
                reason = "this host"
            guessed = guessed or len(possible) > 1
            self.ids[file] = id
            free.remove(id)
        if guessed:
            pairs = ", and ".join(f"{file} is for {self.ids[file]}" for file in self._files)
            self._ledger.action(
                "confirm the nodes",
                f"The files do not say which node they are for. Going by {reason}, {pairs}. If not,"
                " import again with the files of all nodes in the order of --node.",
            )

    def _account_for_addresses(self) -> None:
        id_by_ip = {ip: id for id, ip in self.addresses.items()}
        for instance in (instance for file in self._files for instance in file.instances):
            for ip, line in _source_and_peers(instance):
                if ip in id_by_ip:
                    self._ledger.converted(line, f"server {id_by_ip[ip]}")
                elif ip in self._vips:
                    self._ledger.unsupported(line, "This is a VIP, so it cannot be a node.")
                elif ip in self._named_ips:
                    self._ledger.unsupported(
                        line,
                        "No --node has this address. If its host is missing from the cluster,"
                        " add it and import again.",
                    )


def _source_and_peers(instance: Instance) -> list[tuple[str, Directive]]:
    """Return the node addresses in an instance with their lines, its own first."""
    peers = [*instance.peers.items()]
    return [instance.source, *peers] if instance.source else peers


def _source_location(instance: Instance) -> Location:
    """Return the line that gives an instance's own address, or else its first line."""
    if instance.source is None:
        return instance.directive.location
    _, line = instance.source
    return line.location
