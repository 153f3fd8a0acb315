"""A host's answer to the review of a change: what the change would mean on that host."""

from __future__ import annotations

from typing import NamedTuple

import msgspec


class Impediment(NamedTuple):
    """A reason why a host could not serve some data points; all of a system if `data` is empty.

    :ivar fails: true if acquiring them fails, which does not affect those that the host keeps.
        Otherwise the host holds them, but they do not work.
    :ivar presumed: true if only an earlier failure suggests it, whose cause may have been repaired.
    """

    reason: str
    data: tuple[str, ...]
    fails: bool
    presumed: bool = False


class CheckFailure(NamedTuple):
    """A health check of the new configuration that fails on a host.

    :ivar is_new: whether the host passes its present checks, so that the change causes the failure.
    """

    name: str
    reason: str
    is_new: bool


class Outlook(msgspec.Struct, array_like=True, frozen=True):
    """A host's situation in one system, once the change has taken effect.

    :ivar state: an `EligibilityState`, without regard to failback; `reason` explains it.
    :ivar incumbents: the peers to which the host defers failback while one of them is as healthy.
    :ivar run_times: the seconds that the system's hooks have taken there, by event and data point.
    :ivar undrained: the systems that are drained on the host, and pass resources to this one, which
        is not.
    :ivar warnings: the hazards that the change brings to the host.
    :ivar failing_checks: None if the host has not listed them.
    """

    state: int = 0
    penalty: int = 0
    reason: str = ""
    incumbents: tuple[str, ...] = ()
    obstacles: tuple[Impediment, ...] = ()
    run_times: dict[str, dict[str, float]] = {}
    undrained: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    failing_checks: tuple[CheckFailure, ...] | None = None


class Forecast(msgspec.Struct, array_like=True, frozen=True):
    """The effect of a change on one host.

    :ivar outlooks: by system of the new configuration; only `run_times` if the host is not in it.
    :ivar outdated: by active system, the data points that the host would release even if the
        placement left them there.
    :ivar dormant: by active system, the data points that the host claims but does not serve now.
    :ivar stuck: the active systems whose `down` hook is failing on the host.
    :ivar subnets: the attached subnets that contain the host's server address, if a route needs it.
    """

    outlooks: dict[str, Outlook] = {}
    outdated: dict[str, tuple[str, ...]] = {}
    dormant: dict[str, tuple[str, ...]] = {}
    stuck: tuple[str, ...] = ()
    subnets: tuple[str, ...] = ()
