"""The exceptions that flip raises deliberately, one class per cause.

The first line of a class docstring is shown to the user, followed by the details.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from flip.base.abbreviation import LISTED
from flip.base.plurals import quantity

if TYPE_CHECKING:
    from flip.config.values import Problem

BAD_CONFIGURATION = 2  # exit status; also used for a duplicate node ID


class FlipError(Exception):
    """The operation failed."""

    @property
    def details(self) -> str:
        """The message of this instance, without the summary sentence of its class."""
        return super().__str__()

    def __str__(self) -> str:
        # `python -OO` removes docstrings.
        sentence = (type(self).__doc__ or "").strip().partition("\n")[0]
        return f"{sentence} {self.details}".strip()


class ConfigError(FlipError):
    """The configuration is invalid.

    :ivar problems: the first `LISTED` errors, and any advice about them.
    :ivar omitted: the number of further errors.
    """

    def __init__(self, path: str, problems: tuple[Problem, ...], omitted: int = 0) -> None:
        super().__init__(path)
        advice = [problem for problem in problems[LISTED:] if problem.is_advice]
        self.path = path
        self.problems = (*problems[:LISTED], *advice)
        self.omitted = omitted + len(problems) - len(self.problems)

    @property
    def lines(self) -> list[str]:
        """The `problems` as text, with the number of omitted ones."""
        lines = [str(problem) for problem in self.problems]
        if self.omitted:
            lines.insert(LISTED, f"and {self.omitted} more")
        return lines

    def __str__(self) -> str:
        if len(self.problems) == 1 and not self.problems[0].place:
            return f"{self.path}: {self.problems[0]}"
        count = self.omitted + sum(not problem.is_advice for problem in self.problems)
        return "\n  ".join((f"{self.path}: {quantity(count, 'problem')}", *self.lines))


class InvalidDocument(ConfigError):
    """The file has a syntax error or an invalid value."""


class WireError(FlipError):
    """A packet was dropped."""


class MalformedPacket(WireError):
    """A packet cannot be parsed."""


class UnknownProtocolVersion(WireError):
    """A packet uses an unsupported protocol version."""


class UnknownSender(WireError):
    """A packet names a sender that is not in the configuration."""

    def __init__(self, *details: object, sender: str = "") -> None:
        super().__init__(*details)
        self.sender = sender  # as the packet gives it, without authentication


class UnauthenticPacket(WireError):
    """A packet was not encrypted with any of the cluster keys."""


class RevokedKeyPacket(UnauthenticPacket):
    """A packet was encrypted with a revoked key.

    :ivar sender: the sender ID in the packet.
    :ivar payload: its content, which anyone who has the revoked key could have written.
    """

    def __init__(self, sender: str, key: bytes, payload: bytes = b"") -> None:
        super().__init__(f"(from {sender}; run 'flip invite {sender}' to let it join again)")
        self.sender = sender
        self.key = key
        self.payload = payload


class ReplayedPacket(WireError):
    """A packet is a duplicate, or is older than the replay window."""


class TooManyConnections(WireError):
    """A connection was closed because too many are open."""


class HookNotFound(FlipError):
    """A hook cannot be found or is not executable."""


class CloudError(FlipError):
    """A call of a cloud's API has failed.

    :ivar is_lasting: whether the cause needs an operator, so that waiting will not help.
    """

    def __init__(self, details: str = "", *, is_lasting: bool = False) -> None:
        super().__init__(details)
        self.is_lasting = is_lasting


class DeliveryFailed(FlipError):
    """An alert could not be delivered.

    :ivar retry_after: the seconds for which the destination wants no further attempt.
    """

    def __init__(self, details: str = "", *, retry_after: float = 0.0) -> None:
        super().__init__(details)
        self.retry_after = retry_after


class HookFailed(FlipError):
    """A hook failed.

    :ivar clean: whether the hook left nothing behind, because it never started or was undone.
    :ivar killed: whether the hook was killed, so that its progress is unknown.
    :ivar refused: whether flip withheld the hook, so that the failure says nothing about it.
    :ivar exit_status: that of a program that has exited by itself, if it is known.
    :ivar after_service: whether only the VIPs have failed, after their service had started.
    """

    def __init__(
        self,
        details: str = "",
        *,
        clean: bool = False,
        killed: bool = True,
        refused: bool = False,
        exit_status: int | None = None,
        after_service: bool = False,
    ) -> None:
        super().__init__(details)
        self.after_service = after_service
        self.clean = clean
        self.killed = killed and not clean
        self.refused = refused
        self.exit_status = exit_status


class AddressError(FlipError):
    """An address operation failed.

    :ivar errno: the kernel's error number, or 0 if the kernel reported none.
    """

    def __init__(self, details: str, errno: int = 0) -> None:
        super().__init__(details)
        self.errno = errno


class InterfaceUndetected(FlipError):
    """The interface of an address cannot be detected."""


class CheckFailed(FlipError):
    """A health check failed."""


class DeadPort(CheckFailed):
    """The service of a health check has ended, and its port refuses connections."""


class NoAnswer(CheckFailed):
    """A health check got no answer."""


class CheckTimedOut(NoAnswer):
    """A health check did not finish within its timeout."""


class NoReaction(CheckTimedOut):
    """A service accepted the connection of a health check, but did not react."""


class StandbyAnswer(CheckFailed):
    """The service is a standby."""


class MalformedMessage(FlipError):
    """A kernel message cannot be parsed."""


class StateDirectoryInUse(FlipError):
    """The state directory is in use by another running node."""


class ControlUnavailable(FlipError):
    """Cannot contact the node."""


class OldNode(FlipError):
    """The node is too old for this version of flip."""


class UnknownAnswer(FlipError):
    """The node's response has an unsupported format."""


class CannotListen(FlipError):
    """A socket cannot be opened."""


class TlsFileUnusable(CannotListen):
    """A TLS file cannot be used.

    :ivar setting: the setting of `http` that names the file.
    """

    def __init__(self, setting: str, details: str) -> None:
        super().__init__(details)
        self.setting = setting


class TlsFileUnreadable(TlsFileUnusable):
    """A TLS file cannot be read."""


class TlsFileInvalid(TlsFileUnusable):
    """A TLS file is invalid."""


class JournalUnreadable(FlipError):
    """The state database cannot be read."""


class CannotAgree(FlipError):
    """The change was not committed."""


class StopInProgress(CannotAgree):
    """Nothing was changed: an earlier change is still stopping a fenced resource.

    :ivar awaited: what has to happen first, as the object of "waiting for".
    :ivar patience: the seconds for which it makes sense to wait for that; may be infinite.
    :ivar lease_patience: the same for the `LeasesPending` that may follow the stop.
    """

    def __init__(self, details: str, awaited: str, patience: float, lease_patience: float) -> None:
        super().__init__(details)
        self.awaited = awaited
        self.patience = patience
        self.lease_patience = lease_patience


class LeasesPending(CannotAgree):
    """The change was not committed.

    Its only obstacle is that leases from before the previous change may still be valid.
    """


class NoFirstRevision(CannotAgree):
    """The first revision cannot be committed."""


class NoMajority(CannotAgree):
    """Nothing was changed: too few nodes responded."""


class EditConflict(CannotAgree):
    """Nothing was changed: the file's edits conflict with changes made in the cluster.

    :ivar places: the conflicting settings, without their values, which may be secret.
    """

    def __init__(self, details: str, places: tuple[str, ...]) -> None:
        super().__init__(details)
        self.places = places


class ReplacedFile(EditConflict):
    """Nothing was changed: this is a file that 'flip config --save' has replaced."""


class PartlyReloaded(FlipError):
    """The cluster-wide edits are committed, but this node could not activate its file."""


class OutcomeUnknown(CannotAgree):
    """The change may still be committed."""


class NoSuchRevision(FlipError):
    """The revision is not in this node's history."""


class BadRequest(FlipError):
    """The request is invalid."""


class RequestRefused(FlipError):
    """The node reported an error.

    The details are the node's complete error message, so they are shown without a prefix.
    """

    def __str__(self) -> str:
        return self.details or super().__str__()


class CannotRelease(FlipError):
    """The claim was not released."""


class NotifyTestFailed(FlipError):
    """The test notification failed."""


class CannotEdit(FlipError):
    """Nothing was changed."""


class CannotMove(FlipError):
    """Nothing was moved."""


class CannotConfirm(FlipError):
    """No node was confirmed down."""


class CannotRestart(FlipError):
    """The node was not restarted."""


class CannotPing(FlipError):
    """This process is not permitted to send pings."""


class SyncFailed(FlipError):
    """State synchronization over TCP failed."""


class ClosedByPeer(SyncFailed):
    """State synchronization over TCP failed.

    The connection was established, and then closed before a complete message.
    """


class OwnKeyRevoked(SyncFailed):
    """A peer reports that this node's key was revoked."""


class NotWritten(FlipError):
    """No file was written."""


class NotAccepted(FlipError):
    """The node has not accepted the saved file."""


class NoExitStatus(FlipError):
    """A command could not be started, or did not finish in time."""


class ManualUnavailable(FlipError):
    """The manual cannot be read."""


class NeedsHost(FlipError):
    """This command is unavailable:"""


class SetupFailed(FlipError):
    """The system service was not set up."""


class SystemdUnavailable(FlipError):
    """systemd cannot be queried."""


class NotAllowed(FlipError):
    """The permissions are incomplete."""


class CutoverFailed(FlipError):
    """The cutover did not take place."""


class RollbackFailed(FlipError):
    """The cutover failed, and so did its rollback."""


class DemoFailed(FlipError):
    """The demo failed."""


class BadFault(FlipError):
    """Invalid fault:"""


class UnusableOption(FlipError):
    """Invalid options:"""


class BadSchedule(FlipError):
    """The file is not a valid fault schedule."""
