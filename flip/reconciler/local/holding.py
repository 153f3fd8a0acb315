"""The local state of one data point, the events that change several of its parts, and its rules.

================  ==========================================  ===================================
part              answers                                     when the claim enters a new phase
================  ==========================================  ===================================
`claim`           what is claimed, and must `down` run?       begins again
`evidence`        was the resource ever live here?            stays, and notes the claim
`cleanup`         is a `down` due without a claim?            stays due, except for a stray
`hook`            what is running, and what has failed?       forgets the failures and the retry
`verification`    is the resource still there?                forgets all but `missing`
`service`         what does the service need?                 forgets the repair
================  ==========================================  ===================================

Any module reads these, but a field is assigned only by a transition of its own class. No part knows
of another: an event that concerns one is a method of that part, and an event that concerns several
is a method of `Holding`. A transition changes nothing else: `ResourceTable` records and publishes
the result.

Between two events, these rules hold (`broken_rules`), and the simulator checks them:

- A claim that is taking or held is recorded. One that is held has started, and is known to be live:
  it is not fresh or vague, and needs no cleanup.
- `alive` runs only while taking or held, and `down` only while releasing or without a claim. No
  hook runs under an unsure claim, or while a retry is awaited.
- A running `alive` has begun.
- Only a claim that is taking or held is kept, is announced again, or has a loss or misses. Only a
  held one is inherited or being restored.
- A held data point that is being adopted or restored, is missing or has an error has an `alive` due
  or running.
- A superseded data point has no claim.
"""

from __future__ import annotations

import enum
from collections.abc import Collection
from dataclasses import dataclass, field

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import Hook
from flip.reconciler.local.claim_state import ClaimState, Progress
from flip.reconciler.local.evidence import LiveEvidence, Recorded
from flip.reconciler.local.hook_state import Activity, HookState
from flip.reconciler.local.service_state import ServiceState
from flip.reconciler.local.verification_state import VerificationState


class Cleanup(enum.Enum):
    """Whether a `down` without a claim is due or running (R4)."""

    NONE = enum.auto()
    DUE = enum.auto()  # in case something is left; it may be given up
    # The claim gave way to a peer's, although the resource may be active. It is never given up.
    SUPERSEDED = enum.auto()
    STRAY = enum.auto()  # its units were found running; it is due only while they may be stopped


@dataclass(slots=True)
class Holding:
    """The local state of one data point; `ResourceTable` creates it.

    Besides the parts above, it has what a previous configuration has left:

    :ivar outdated: the journal record, if the resource was acquired with different settings than
        the active ones. It must be released with the recorded settings.
    :ivar timeout: the `hook_timeout` of those settings, which the release may still need.
    :ivar unadopted: the record of the hook that acquired it, until the provider has taken it over.
    :ivar shorter_down: the `down` from before units were appended, until an `alive` that has them
        begins. Until then, they may still belong to a different data point.
    """

    claim: ClaimState = field(default_factory=ClaimState)
    evidence: LiveEvidence = field(default_factory=LiveEvidence)
    cleanup: Cleanup = Cleanup.NONE
    hook: HookState = field(default_factory=HookState)
    verification: VerificationState = field(default_factory=VerificationState)
    service: ServiceState = field(default_factory=ServiceState)
    outdated: Held | None = None
    timeout: float = 0.0
    unadopted: Held | None = None
    shorter_down: Hook | None = None

    @property
    def phase(self) -> Phase | None:
        """The phase of the claim, or None without a claim."""
        return self.claim.phase

    @property
    def published(self) -> Phase | None:
        """The phase that peers see."""
        phase = self.claim.phase
        if phase is Phase.TAKING and self.outdated is not None:
            return Phase.RELEASING  # it will be released, and peers must wait for that
        return phase

    @property
    def cleaning(self) -> bool:
        """True if a cleanup of any kind is due or running."""
        return self.cleanup is not Cleanup.NONE

    @property
    def superseded(self) -> bool:
        """True if the claim gave way to a peer's, and its cleanup is outstanding."""
        return self.cleanup is Cleanup.SUPERSEDED

    @property
    def stray(self) -> bool:
        """True if the cleanup of stray units is due or running."""
        return self.cleanup is Cleanup.STRAY

    @property
    def failed_event(self) -> str | None:
        """The event of the hook that has failed, if any; each phase has only one."""
        if self.hook.failures is None:
            return None
        return "alive" if self.phase in (Phase.TAKING, Phase.HELD) else "down"

    # The claim

    def enter(self, phase: Phase, *, exclusive: bool) -> None:
        """Enter a phase other than held, and forget the failures of the previous one.

        What is known of the resource itself stays, because a new claim does not change it.

        :param exclusive: whether the system is exclusive.
        """
        before = self.claim.phase
        self.claim.enter(phase, recorded=self.evidence.recorded)
        self.evidence.claimed(before, phase)
        if self.cleanup is Cleanup.SUPERSEDED:
            self.cleanup = Cleanup.DUE
        elif self.cleanup is Cleanup.STRAY:
            self.cleanup = Cleanup.NONE
        self.hook.forget_failures()
        self.verification.forget_misses()
        self.verification.forget_loss()
        self.service.forget_repair()
        if phase is Phase.RELEASING and not exclusive:
            # If the provider has not taken the resource over, its former hook must release it.
            self.outdated = self.outdated or self.unadopted

    def hold(self) -> None:
        """Enter the held phase, because the resource is live."""
        self.claim.hold()
        self.evidence.held()

    def hold_again(self) -> None:
        """Return from the unsure phase to the held one, because only an expiry has ended that."""
        self.claim.hold_again()
        self.evidence = LiveEvidence(Recorded.CLAIM)
        self.cleanup = Cleanup.NONE

    def announced(self) -> None:
        """Record that `alive` has left nothing to adopt or to repair."""
        self.claim.announced()
        self.service.started()
        self.unadopted = None

    def defer_cleanup(self) -> None:
        """Keep a cleanup pending for a claim that is about to be withdrawn without `down`."""
        if self.cleanup is Cleanup.NONE:
            self.cleanup = Cleanup.DUE

    def force_release(self) -> None:
        """Give up the claim while its hook is still running; it must not be taking or held."""
        self.claim.give_up()
        self.outdated = None

    # Hooks

    def begin_alive(self) -> None:
        """Record that the resource may be live from now on, which ends any pending cleanup."""
        self.claim.begin_alive()
        self.cleanup = Cleanup.NONE
        if self.shorter_down is not None:
            self.service.alive_replaced()  # an `alive` that ran during the change has reset this
            self.shorter_down = None

    def hook_succeeded(self) -> None:
        """Record the success of `alive` or `down`."""
        self.hook.succeeded()
        self.verification.hook_succeeded()

    def alive_failed(self, before: Progress, *, killed: bool, clean: bool) -> None:
        """Record what a failed `alive` may have left; for a held data point it stays due.

        :param before: the progress of the claim before that hook.
        :param killed: whether the hook was killed, so that its effect is unknown.
        :param clean: whether it left nothing behind, because it never started or was undone.
        """
        if killed:
            self.evidence.alive_killed()
        self.claim.alive_failed(before, left_nothing=clean and not killed)

    def alive_abandoned(self) -> None:
        """Record that `alive` was ended without a result."""
        self.hook.end()
        self.claim.alive_abandoned()

    # Verification

    def found_missing(self) -> None:
        """Make `alive` due for a held resource that is gone."""
        self.verification.found_missing()
        self.service.found_missing()
        self.claim.announce_again()

    def pause(self) -> None:
        """Forget the findings when an operator pauses verification; it decides again afterwards."""
        self.verification.forget_misses()
        if self.verification.missing:
            self.service.forget_repair()

    # Configuration changes

    def unconfigure(self) -> None:
        """Drop the cleanup of a removed data point, unless its resource may still be active."""
        if self.cleanup in (Cleanup.DUE, Cleanup.STRAY):
            self.cleanup = Cleanup.NONE

    def outdate_cleanup(self, record: Held) -> None:
        """Make the cleanup use the settings of `record`."""
        self.outdated = record

    def outdate_claim(self, record: Held, timeout: float) -> None:
        """Make the resource due for a release with the settings that acquired it."""
        self.outdated = record
        self.timeout = timeout

    def reinstate(self) -> None:
        """Record that the settings that acquired the resource are active again."""
        self.outdated = None

    def change_hooks(self, unadopted: Held | None, *, new_alive: bool) -> None:
        """Let different hooks take the resource over, by running `alive` again.

        :param new_alive: whether the program of `alive` is among those that have changed.
        """
        self.unadopted = unadopted
        if new_alive:
            self.service.alive_replaced()
        if self.claim.begun or self.phase is Phase.HELD:
            self.claim.announce_again()

    def append_units(self, former_down: Hook) -> None:
        """Record that the next `alive` starts further units, which `former_down` lacks."""
        self.shorter_down = self.shorter_down or former_down

    # Graceful restarts

    def flags(self) -> tuple[str, ...]:
        """Return what the hooks may have done, so that the next run can continue a retry.

        That run may be of a different version, so the restart ticket fixes these names.
        """
        flags = {
            "started": self.claim.started,
            "begun": self.claim.begun,
            "again": self.claim.again,
            "recorded": self.evidence.recorded,
            "kept": self.claim.kept,
            "fresh": self.evidence.fresh,
            "vague": self.evidence.vague,
            "missing": self.verification.missing,
        }
        return tuple(name for name, is_set in flags.items() if is_set)

    def restore_flags(self, flags: Collection[str]) -> None:
        """Take over the previous run's `flags`."""
        self.claim.restore(_progress_of(flags), again="again" in flags, kept="kept" in flags)
        self.evidence = LiveEvidence(_recorded_of(flags), fresh="fresh" in flags)
        self.verification.restore(missing="missing" in flags)


def _progress_of(flags: Collection[str]) -> Progress:
    if "begun" in flags:
        return Progress.ALIVE_BEGUN
    return Progress.CARRIED_OVER if "started" in flags else Progress.UNTOUCHED


def _recorded_of(flags: Collection[str]) -> Recorded:
    if "vague" in flags:
        return Recorded.VAGUE
    return Recorded.CLAIM if "recorded" in flags else Recorded.NOTHING


def broken_rules(holding: Holding) -> list[str]:
    """Return the rules of this module's docstring that a holding breaks; none if it is legal."""
    claim = holding.claim
    hook = holding.hook
    verification = holding.verification
    held = claim.phase is Phase.HELD
    serving = held or claim.phase is Phase.TAKING
    alive_runs = hook.activity is Activity.ALIVE
    in_doubt = holding.evidence.never_seen_live or holding.cleaning
    has_findings = verification.loss is not None or verification.misses > 0
    is_incomplete = claim.adopting or claim.restoring or verification.missing
    needs_alive = held and (is_incomplete or hook.failures is not None)
    # Each rule has a condition, and what must be true if it applies.
    rules = (
        ("taking or held, but not recorded", serving, holding.evidence.recorded),
        ("held, but not started", held, claim.started),
        ("held, but not known to be live", held, not in_doubt),
        ("alive runs, but not taking or held", alive_runs, serving),
        ("down runs while taking or held", hook.activity is Activity.DOWN, not serving),
        ("a hook runs while unsure", hook.is_running, claim.phase is not Phase.UNSURE),
        ("a hook runs before its retry is due", hook.is_running, hook.retry is None),
        ("alive runs, but has not begun", alive_runs, claim.begun),
        ("kept, but not taking or held", claim.kept, serving),
        ("alive is due again, but not taking or held", claim.again, serving),
        ("verified, but not taking or held", has_findings, serving),
        ("inherited, but not held", claim.inherited, held),
        ("being restored, but not held", claim.restoring, held),
        ("alive is needed, but not due", needs_alive, claim.again or alive_runs),
        ("superseded, but claimed", holding.superseded, claim.phase is None),
    )
    return [name for name, applies, satisfied in rules if applies and not satisfied]
