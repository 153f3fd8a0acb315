"""The slow checks, short absences, thresholds and delays of the timed comparison.

The host a has priority 100, and b 90. Checks run every second.
"""

from typing import NamedTuple


class Step(NamedTuple):
    """A state of the tracked thing on each host: "up", "down" or "slow".

    :ivar owners: the hosts on which keepalived has the VIP in the end.
    :ivar watched: the seconds within which each program reacts, if it does.
    :ivar lasts: the seconds after which both are up again; None for the whole step.
    :ivar known: the kind of difference that the report must name if it shows.
    """

    a: str
    b: str
    owners: str
    watched: float = 10
    lasts: float | None = None
    known: str | None = None


class Scenario(NamedTuple):
    """One instance that tracks a "script", "stopping script", "process" or "link".

    :ivar lines: those that define the tracked thing; for a link, its delays.
    :ivar election: further lines of the instance.
    """

    tracked: str
    lines: tuple[str, ...]
    steps: tuple[Step, ...]
    election: tuple[str, ...] = ()

    def __str__(self):
        return ", ".join((self.tracked, *self.lines, *self.election))


FAILURE = Step("down", "up", "b")
RECOVERY = Step("up", "up", "a", known="sooner return")
ABSENCE = Step("down", "up", "a", lasts=3)
OUTAGE = Step("down", "down", "")
SLOW_OWNER = Step("slow", "up", "b")
ALL_SLOW = Step("slow", "slow", "a")
DELAYED = (ABSENCE, FAILURE, RECOVERY)

# Its owners do not depend on how busy the machine is.
SAMPLE = Scenario(
    "stopping script", ("weight 2",), (ALL_SLOW._replace(watched=4), OUTAGE._replace(watched=0))
)
SCENARIOS = (
    Scenario("script", (), (ABSENCE, SLOW_OWNER, ALL_SLOW._replace(owners=""), RECOVERY)),
    Scenario("script", ("fall 6", "rise 8"), DELAYED),
    Scenario("script", ("fall 6",), (ABSENCE._replace(a="slow"), SLOW_OWNER, RECOVERY)),
    Scenario("script", ("timeout 9",), (ALL_SLOW, FAILURE._replace(known="later result"))),
    Scenario("script", ("timeout 3", "fall 4"), (SLOW_OWNER._replace(known="later result"),)),
    Scenario("script", (), (FAILURE, RECOVERY), ("preempt_delay 8",)),
    Scenario(
        "script",
        ("weight -20",),
        (
            ABSENCE._replace(lasts=1.5, known="sooner weight"),
            SLOW_OWNER._replace(known="sooner weight"),
            ALL_SLOW._replace(known="sooner weight"),
        ),
    ),
    Scenario("script", ("weight 2",), (Step("slow", "up", "a", known="owner with weights"),)),
    Scenario(
        "script", ("weight -20 reverse",), (Step("up", "slow", "b", known="owner with reverse"),)
    ),
    Scenario("stopping script", (), (SLOW_OWNER, ALL_SLOW._replace(owners=""), RECOVERY)),
    Scenario(
        "stopping script",
        ("weight 2",),
        (SLOW_OWNER._replace(owners="a"), ALL_SLOW, Step("down", "slow", "b"), OUTAGE),
    ),
    Scenario(
        "stopping script",
        ("weight -20",),
        (
            SLOW_OWNER._replace(known="sooner timeout"),
            ALL_SLOW._replace(known="sooner timeout"),
            FAILURE,
            Step("up", "up", "b", known="owner after a stop"),
        ),
    ),
    Scenario("stopping script", ("weight 2", "fall 6"), (FAILURE._replace(known="later stop"),)),
    Scenario("process", (), (ABSENCE._replace(lasts=0.1, known="missed absence"), *DELAYED)),
    Scenario("process", ("delay 6",), DELAYED),
    Scenario("process", ("terminate_delay 5.5",), DELAYED),
    Scenario("process", ("fork_delay 9",), DELAYED),
    Scenario(
        "process",
        ("delay 6", "weight -20"),
        (ABSENCE, FAILURE._replace(known="sooner weight"), RECOVERY),
    ),
    Scenario("link", ("6 8",), DELAYED),
)
