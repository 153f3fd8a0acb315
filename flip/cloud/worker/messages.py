"""What the daemon and its worker send each other, as lines of JSON.

The first line to the worker is an `Access`, and each further one a `CloudRequest`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Literal

Verb = Literal["read", "assign", "rehearse", "strangers"]
FOREIGN = "which is no server of this system"  # follows the name of a stranger in messages


@dataclass(frozen=True)
class Access:
    """All that a worker knows about its node.

    :ivar api: the cloud; None if `run` names a program.
    :ivar timeout: the seconds for one call.
    :ivar ip: the node's own address.
    :ivar interface: that of the VIPs, if the configuration names it.
    :ivar directory: that of the configuration file.
    :ivar addresses: the VIPs that the cloud has to route.
    :ivar role_addresses: those of them that must stop answering when they are released, because
        they follow a role check.
    :ivar vips: all VIPs of the cluster, which are not the host's own addresses.
    :ivar servers: the own addresses of the nodes that may serve the VIPs; only for a trial.
    """

    api: str | None
    run: Sequence[str]
    timeout: float
    node: str
    ip: str
    interface: str | None
    directory: str
    hook_dir: str | None
    addresses: Sequence[str]
    role_addresses: Sequence[str]
    vips: Sequence[str]
    servers: Sequence[str] = ()


@dataclass(frozen=True)
class CloudRequest:
    """A call of a `CloudDriver`'s method. "cancel" withdraws the request with the same ID."""

    id: int
    verb: Verb | Literal["cancel"]
    address: str = ""


@dataclass(frozen=True)
class CloudReply:
    """The result of a request.

    :ivar error: why it has failed, without secrets; empty if it has not.
    :ivar is_lasting: whether the error needs an operator, so that waiting will not help.
    :ivar routed: after a read, the addresses that the cloud routes to this host.
    :ivar faults: after a read, why the cloud could not route an address here.
    :ivar calls: how many calls of the API a read takes.
    :ivar strangers: the result of `CloudDriver.strangers`.
    """

    id: int = 0
    error: str = ""
    is_lasting: bool = False
    routed: Sequence[str] = ()
    faults: Mapping[str, str] = field(default_factory=dict)
    calls: int = 1
    strangers: Mapping[str, str] = field(default_factory=dict)


def line_of(message: Access | CloudRequest | CloudReply) -> bytes:
    """Encode a message."""
    return json.dumps(asdict(message)).encode() + b"\n"
