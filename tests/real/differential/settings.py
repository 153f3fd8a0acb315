"""The terms in which the effective settings of both programs are compared."""

import os
from dataclasses import dataclass, field
from typing import NamedTuple

ALWAYS = ()  # the timing of something that is followed by events


class Vip(NamedTuple):
    prefix: int
    interface: str
    label: str | None
    mac: str | None


class Watch(NamedTuple):
    """Something whose failure matters to a node.

    :ivar probe: ("link", INTERFACE), ("process", NAME) or ("run", PROGRAM, ARGUMENTS...).
    :ivar weight: keepalived's weight or flip's penalty; 0 if a failure excludes the node.
    :ivar timing: the interval and the timeout.
    :ivar streaks: the results that it takes to go up, and down.
    :ivar user: the user and group IDs of a program; None for flip's own.
    :ivar quorum: the number of processes that must run.
    :ivar debounce: the seconds for which a link or process must be down, and up, to count as such.
    :ivar block: the block that defines it in keepalived's file.
    """

    probe: tuple[str, ...]
    weight: int = 0
    reverse: bool = False
    timing: tuple[float, ...] = ALWAYS
    streaks: tuple[int, int] = (1, 1)
    starts_failed: bool = False
    user: tuple[int, int] | None = None
    quorum: int = 1
    debounce: tuple[float, float] = (0, 0)
    block: str = ""

    @property
    def name(self):
        """The word by which an instance tracks it."""
        return self.block.partition(" ")[2] or self.probe[1]

    def objects(self, down):
        """Return whether it counts against a node on which these probes are down."""
        return (self.probe in down) != self.reverse


class Notify(NamedTuple):
    """A notify script of the instance or group `name`."""

    name: str
    keyword: str
    argv: tuple[str, ...]


@dataclass
class Holder:
    """What a keepalived instance or a flip system does on one node.

    :ivar routes: the routes and rules, each as a set of keywords and values.
    :ivar notify: the user and group IDs of each script.
    :ivar delay: the seconds before a returned node takes over; infinity for never.
    :ivar announce: the seconds until the second announcement, and between later ones; 0 for none.
    """

    name: str
    vips: dict[str, Vip] = field(default_factory=dict)
    routes: set[frozenset] = field(default_factory=set)
    watches: list[Watch] = field(default_factory=list)
    notify: dict[Notify, tuple[int, int] | None] = field(default_factory=dict)
    delay: float = 0
    announce: tuple[float, float] = (0, 0)


def probe_of(argv):
    """Return what a command tests. keepalived dumps pidof as killall5, to which it links."""
    match [os.path.basename(argv[0]), *argv[1:]]:
        case ["killall", "-0", name] | ["pidof" | "killall5", name] | ["pgrep", "-x", name]:
            return "process", name
        case ["grep", "-qsx", "1", path] if path.endswith("/carrier"):
            return "link", path.split("/")[-2]
    return "run", *argv
