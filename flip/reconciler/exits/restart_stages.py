"""The stages of a graceful restart (R9), as a pure state machine.

`flip.reconciler.exits.restart` feeds it, and does the work of each stage.
"""

from __future__ import annotations

import enum


class Stage(enum.Enum):
    """How far a restart has come; `advance` is the pure state machine.

    What the node shows its peers depends on the stage alone, so leaving a stage undoes what it
    began.
    """

    IDLE = enum.auto()
    CHECKING = enum.auto()  # whether the installed version can start, once no connection drains
    WAITING = enum.auto()  # for its turn, and for running programs
    ANNOUNCED = enum.auto()  # and waiting for the acknowledgements
    BACKING_OFF = enum.auto()  # because a peer may have announced a restart at the same time
    RELEASING = enum.auto()  # the systems that cannot stay; peers wait for their turn
    KEEPING = enum.auto()  # the process is replaced, and the next run adopts the resources
    HANDING_OVER = enum.auto()  # the node shuts down, and then the process is replaced
    STOPPING = enum.auto()  # the node shuts down, and exits

    @property
    def announced(self) -> bool:
        """True if the node does not act, and its peers do not probe it."""
        return self in (Stage.ANNOUNCED, Stage.KEEPING)

    @property
    def replaces(self) -> bool:
        """True if the process executes the installed version when the node has stopped."""
        return self in (Stage.KEEPING, Stage.HANDING_OVER)

    @property
    def begun(self) -> bool:
        """True if a restart is under way. Only then may systems be vacated for it."""
        return self not in (Stage.IDLE, Stage.STOPPING)

    @property
    def preparing(self) -> bool:
        """True if a restart is under way, and its outcome is open."""
        return self.begun and not self.replaces


class Input(enum.Enum):
    """What can happen to a restart."""

    REQUESTED = enum.auto()
    PROCEED = enum.auto()  # the stage has reached its goal
    DISTURBED = enum.auto()  # a program has started, or a peer restarts too
    MUST_RELEASE = enum.auto()  # it is this node's turn, and it holds something that cannot stay
    CANNOT_KEEP = enum.auto()  # no resource can stay
    REFUSED = enum.auto()  # the next run could not start, or a served resource would be lost
    RECONFIGURED = enum.auto()
    STOPPED = enum.auto()


_TRANSITIONS = {
    (Stage.IDLE, Input.REQUESTED): Stage.CHECKING,
    (Stage.CHECKING, Input.PROCEED): Stage.WAITING,
    (Stage.WAITING, Input.PROCEED): Stage.ANNOUNCED,
    (Stage.WAITING, Input.CANNOT_KEEP): Stage.HANDING_OVER,
    (Stage.ANNOUNCED, Input.PROCEED): Stage.KEEPING,
    (Stage.ANNOUNCED, Input.DISTURBED): Stage.BACKING_OFF,
    (Stage.ANNOUNCED, Input.MUST_RELEASE): Stage.RELEASING,
    (Stage.ANNOUNCED, Input.CANNOT_KEEP): Stage.HANDING_OVER,
    (Stage.BACKING_OFF, Input.PROCEED): Stage.WAITING,
    (Stage.RELEASING, Input.PROCEED): Stage.ANNOUNCED,
    (Stage.RELEASING, Input.CANNOT_KEEP): Stage.HANDING_OVER,
}


def advance(stage: Stage, input: Input) -> Stage:
    """Return the next stage; an input that does not apply leaves the stage as it is."""
    if input is Input.STOPPED:
        return Stage.STOPPING
    if stage.preparing and input is Input.REFUSED:
        return Stage.IDLE
    if stage.preparing and input is Input.RECONFIGURED:
        return Stage.CHECKING  # the check was about a different configuration
    return _TRANSITIONS.get((stage, input), stage)
