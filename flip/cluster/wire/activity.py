"""A node's answer to the question what still runs of a system on its host."""

from __future__ import annotations

import msgspec


class SystemActivity(msgspec.Struct, array_like=True, frozen=True):
    """What a node and its host run of one system, at the time of the question.

    :ivar revision: the one that the node runs.
    :ivar unreleased: the number of data points with a claim, a running hook or a due cleanup.
    :ivar awaited: describes whatever else has yet to end, such as a state hook; or empty.
    :ivar failure: describes a release or a program that has failed; or empty.
    :ivar strays: the running units of all other data points, in start order; None if systemd did
        not answer.
    :ivar unmanaged: the data points with a VIP that is on the host, but that flip has not added.
    """

    revision: int
    unreleased: int = 0
    awaited: str = ""
    failure: str = ""
    strays: tuple[str, ...] | None = ()
    unmanaged: tuple[str, ...] = ()
