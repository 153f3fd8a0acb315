"""The local state of one data point, its transitions, and its legal combinations.

Any module reads the fields of a `Holding`, but only this one assigns them. A transition changes
nothing else: `ResourceTable` records and publishes the result.

Between two events, these rules hold (`broken_rules`), and the simulator checks them:

- A claim that is taking or held is recorded. One that is held has started, and is known to be live:
  it is not fresh or vague, and needs no cleanup.
- `alive` runs only while taking or held, and `down` only while releasing or without a claim. No
  hook runs under an unsure claim, or while a retry is awaited.
- A running `alive` has begun, and what has begun has started.
- Only a claim that is taking or held is kept, is announced again, or has verification results
  (`lost`, `misses`). Only a held one is adopted or inherited.
- A held data point that is adopted, is missing or has an error has an `alive` due or running.
- A superseded data point has no claim, and awaits its cleanup.
- Counted failures have an error, and a relapse follows a loss.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Collection
from dataclasses import dataclass

from twisted.internet.interfaces import IDelayedCall

from flip.cluster.journal.journal import Held
from flip.cluster.wire.claims import Phase

CHECK = "check"  # the hook event, and the value of `Holding.running` during a verification
# The attributes of a `Holding` that say what its hooks may have done. A graceful restart carries
# them over for a claim whose hook is failing, so that the retry continues where it stopped.
FLAGS = ("started", "begun", "again", "recorded", "kept", "fresh", "vague", "missing")


class ServiceRepair(enum.Enum):
    """What the next `alive` does to the service of a data point that is held."""

    NONE = enum.auto()
    START = enum.auto()
    RESTART = enum.auto()  # its units are active, but it does not work


@dataclass(slots=True)
class Holding:
    """The local state of one data point.

    `ResourceTable` creates the holdings. Only its constructor calls and `restore_flags` set
    `vague`, `adopted`, `inherited` and `superseded`; the transitions here only clear them.

    The claim, which `claim` begins again:

    :ivar phase: the phase of the claim, or None without a claim.
    :ivar started: the resource may be live, so `down` must run before the claim is dropped. Either
        a hook was started under this claim, or the resource may predate the claim.
    :ivar begun: `alive` was started under this claim. It implies `started`.
    :ivar taken: when the claim entered the taking phase; None if it has not in this run.
    :ivar again: `alive` must run again although the data point is held (R6).

    The evidence on whether the resource was ever live here, which outlasts a claim:

    :ivar recorded: the journal has or had a claim on it that was more than unsure.
    :ivar vague: the journal recorded it as being acquired, so it may or may not have been live.
    :ivar fresh: as far as this node knows, it was never live here.

    The cleanup, which is a `down` without a claim:

    :ivar cleaning: a cleanup is due or running (R4).
    :ivar superseded: its claim gave way to a peer's, although the resource may still be active.

    What a previous run has left:

    :ivar kept: that run held the resource, and this run keeps it; `verify` may replace `alive`.
    :ivar inherited: the data point has been held ever since that run's graceful restart.
    :ivar adopted: `alive` must run, even without quorum, only so that the built-in provider
        maintains an inherited resource.

    What a previous configuration has left:

    :ivar outdated: the journal record, if the resource was acquired with different settings than
        the active ones. It must be released with the recorded settings.
    :ivar timeout: the `hook_timeout` of those settings, which the release may still need.
    :ivar unadopted: the record of the hook that acquired it, until the provider has taken it over.

    The running or last hook, and the failures:

    :ivar running: the event of the hook that is running, if any.
    :ivar began: when the running or last hook started.
    :ivar overtaken: the situation may have changed since then.
    :ivar error: the error of the last hook under this claim, or None if it succeeded.
    :ivar took: the seconds that the last failed hook ran.
    :ivar failures: the number of consecutive `alive` or `down` failures.
    :ivar failing_since: when the first of those hooks started.
    :ivar retry: the timer before which no hook starts. It is a plain delayed call, because every
        decision reads it, and there may be thousands.

    The findings of verification, in the order in which they arise:

    :ivar misses: the number of consecutive failures of a `verify` check, below its `fall`.
    :ivar missing: `verify` found the resource gone, and no hook has succeeded since.
    :ivar lost: its program or service was missing at the last verification.
    :ivar repair: what the next `alive` must do to its units, or its hooks beside the provider.
    :ivar relapse: why it was lost twice in a row, although `alive` had run in between.

    For `vip_first`:

    :ivar intact: this run has seen the service start, or stop for a restart, and has neither found
        a fault nor begun to start or stop it since.
    :ivar half_stopped: a release of the intact service has begun, and no start has since. Whatever
        that release has left running had its VIPs when it started.
    :ivar first_start: a start began while it was fresh, and none has succeeded. Unlike `fresh`,
        this outlasts a failed attempt.
    """

    # Programs pass these by position, so new fields go last.
    phase: Phase | None = None
    started: bool = False
    begun: bool = False
    taken: float | None = None
    again: bool = False
    recorded: bool = False
    outdated: Held | None = None
    kept: bool = False
    fresh: bool = False
    vague: bool = False
    cleaning: bool = False
    running: str | None = None
    overtaken: bool = False
    failures: int = 0
    error: str | None = None
    retry: IDelayedCall | None = None
    adopted: bool = False
    began: float = -math.inf
    took: float = 0.0
    failing_since: float = -math.inf
    missing: bool = False
    timeout: float = 0.0
    inherited: bool = False
    superseded: bool = False
    unadopted: Held | None = None
    repair: ServiceRepair = ServiceRepair.NONE
    misses: int = 0
    lost: bool = False
    relapse: str | None = None
    intact: bool = False
    half_stopped: bool = False
    first_start: bool = False

    @property
    def published(self) -> Phase | None:
        """The phase that peers see."""
        if self.phase is Phase.TAKING and self.outdated is not None:
            return Phase.RELEASING  # it will be released, and peers must wait for that
        return self.phase

    @property
    def has_idle_claim(self) -> bool:
        """True if nothing has started under the claim, so it can be withdrawn without `down`."""
        return self.phase is Phase.TAKING and not self.started

    @property
    def failed_event(self) -> str | None:
        """The event of the hook that `error` describes; each phase has only one."""
        if self.error is None:
            return None
        return "alive" if self.phase in (Phase.TAKING, Phase.HELD) else "down"

    # The claim

    def claim(self, phase: Phase, *, exclusive: bool) -> None:
        """Enter a phase other than held, and forget the failures of the previous one.

        What is known of the resource itself stays (`vague`, `missing`, `cleaning`, `unadopted`),
        because a new claim does not change the resource.

        :param exclusive: whether the system is exclusive.
        """
        before = self.phase
        self.phase = phase
        known_to_have_been_live = self.recorded and not self.vague
        if before in (None, Phase.UNSURE) and not known_to_have_been_live:
            self.fresh = True
        # The resource of an existing claim may be live, so only a new claim can be withdrawn
        # without running `down`.
        self.started = before is not None
        self.kept = self.recorded and before is Phase.UNSURE and phase is Phase.TAKING
        if phase is Phase.TAKING:
            self.recorded = True
        else:
            self.again = False
        if phase is Phase.RELEASING and not exclusive:
            # If the provider has not taken the resource over, its former hook must release it.
            self.outdated = self.outdated or self.unadopted
        self._forget_previous_phase()

    def _forget_previous_phase(self) -> None:
        """Reset the fields that last for only one phase, and cancel its retry."""
        self.begun = False
        self.adopted = False
        self.inherited = False
        self.superseded = False
        self.failures = 0
        self.error = None
        self.repair = ServiceRepair.NONE
        self.misses = 0
        self.forget_loss()
        self.stop_waiting()

    def date_claim(self, now: float) -> None:
        """Record when the claim entered the taking phase."""
        self.taken = now

    def hold(self) -> None:
        """Enter the held phase, because the resource is live."""
        self.phase = Phase.HELD
        self.fresh = False
        self.vague = False

    def announced(self) -> None:
        """Record that `alive` has left nothing to adopt or to repair."""
        self.intact = True
        self.first_start = False
        self.unadopted = None
        self.repair = ServiceRepair.NONE
        self.adopted = False

    def announce_again(self) -> None:
        """Make another `alive` due (R6)."""
        self.again = True

    def defer_cleanup(self) -> None:
        """Keep a cleanup pending for a claim that is about to be withdrawn without `down`."""
        self.cleaning = True

    def force_release(self) -> None:
        """Give up the claim while its hook is still running; it must not be taking or held."""
        self.phase = None
        self.outdated = None

    # Hooks

    def begin_alive(self) -> None:
        """Record that the resource may be live from now on, which ends any pending cleanup."""
        self.started = True
        self.begun = True
        self.again = False
        self.cleaning = False

    def start_hook(self, event: str, now: float) -> None:
        """Record the start of `alive` or `down`."""
        self.running = event
        self.overtaken = False
        self.began = now

    def overtake(self) -> None:
        """Record that the running hook's data point needs a new decision afterwards."""
        self.overtaken = True

    def hook_succeeded(self) -> None:
        """Record the success of `alive` or `down`."""
        self.running = None
        self.failures = 0
        self.error = None
        self.missing = False

    def hook_failed(self, error: str, seconds: float) -> None:
        """Record the failure of `alive` or `down`, which has run for `seconds`."""
        self.running = None
        self.failures += 1
        self.error = error
        self.took = seconds
        if self.failures == 1:
            self.failing_since = self.began

    def alive_failed(self, before: tuple[bool, bool], *, killed: bool, clean: bool) -> None:
        """Record what a failed `alive` may have left; for a held data point it stays due.

        :param before: `started` and `begun` before that hook.
        :param killed: whether the hook was killed, so that its progress is unknown.
        :param clean: whether it left nothing behind, because it never started or was undone.
        """
        if killed:
            self.fresh = False  # the killed hook may have brought the resource up
        elif clean and self.phase is Phase.TAKING:
            self.started, self.begun = before  # as if the hook had not run
        if self.phase is Phase.HELD:
            self.again = True

    def alive_abandoned(self) -> None:
        """Record that `alive` was ended without a result."""
        self.running = None
        self.again = self.phase is Phase.HELD

    def service_started(self) -> None:
        """Record that the service needs no further repair, although its VIPs have failed."""
        self.repair = ServiceRepair.NONE

    def disturb_service(self) -> None:
        """Record that a hook is about to start the service."""
        self.intact = False
        self.half_stopped = False
        if self.fresh:
            self.first_start = True

    def begin_service_stop(self) -> None:
        """Record that a release is about to stop the service, or to try that again."""
        if self.intact:
            self.half_stopped = True
        self.intact = False

    def service_stopped(self) -> None:
        """Record that the service has stopped for a restart."""
        self.intact = True

    # Retries

    def wait(self, retry: IDelayedCall) -> None:
        """Start no hook until the timer has fired."""
        self.retry = retry

    def waited(self) -> None:
        """Record that the retry timer has fired."""
        self.retry = None

    def stop_waiting(self) -> None:
        """Cancel the retry timer, if any."""
        if self.retry is not None:
            self.retry.cancel()
            self.retry = None

    def reset_backoff(self) -> bool:
        """Clear the failure count, so that a retry is due now; return whether a hook had failed."""
        failed = self.failures > 0
        self.failures = 0
        if failed:
            self.stop_waiting()
        return failed

    # Verification

    def start_check(self) -> None:
        """Record the start of a verification."""
        self.running = CHECK

    def end_check(self) -> None:
        """Record the end of a verification, with or without a result."""
        self.running = None

    def start_absence_check(self, now: float) -> None:
        """Record the start of a verification that may end a failing release."""
        self.running = CHECK
        self.began = now

    def absence_checked(self, *, present: bool) -> None:
        """Record whether that verification has found the resource."""
        self.fresh = not present

    def try_keeping(self) -> None:
        """Use up the one chance to keep a previous run's resource without `alive`."""
        self.kept = False

    def count_miss(self, fall: int) -> None:
        """Count a failure of a `verify` check; the count returns to 0 when it reaches `fall`."""
        self.misses = (self.misses + 1) % fall

    def forget_misses(self) -> None:
        """Restart the count of consecutive `verify` failures."""
        self.misses = 0

    def need_repair(self, repair: ServiceRepair) -> None:
        """Record the remedy for a service that has failed, or may have been stopped."""
        self.repair = repair

    def lose(self, reason: str) -> None:
        """Record that the program or service is missing; twice in a row is a relapse."""
        self.relapse = reason if self.lost else None
        self.lost = True

    def forget_loss(self) -> None:
        """Record that the program or service no longer counts as lost."""
        self.lost = False
        self.relapse = None

    def found_missing(self) -> None:
        """Make `alive` due for a held resource that is gone."""
        self.intact = False
        self.missing = True
        self.again = True

    def pause(self) -> None:
        """Forget the findings when an operator pauses verification; it decides again afterwards."""
        self.misses = 0
        if self.missing:
            self.repair = ServiceRepair.NONE

    # Configuration changes

    def unconfigure(self) -> None:
        """Drop the cleanup of a removed data point, unless its resource may still be active."""
        if not self.superseded:
            self.cleaning = False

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
        if new_alive and self.repair is ServiceRepair.NONE:
            self.repair = ServiceRepair.START
        if self.begun or self.phase is Phase.HELD:
            self.again = True

    # Graceful restarts

    def flags(self) -> tuple[str, ...]:
        """Return those of `FLAGS` that are set."""
        return tuple(flag for flag in FLAGS if getattr(self, flag))

    def restore_flags(self, flags: Collection[str]) -> None:
        """Take over the previous run's `flags`."""
        for flag in FLAGS:
            setattr(self, flag, flag in flags)

    def restore_failures(self, failures: int, error: str, took: float, since: float) -> None:
        """Take over the previous run's consecutive failures."""
        self.failures = failures
        self.error = error
        self.took = took
        self.failing_since = since


def broken_rules(holding: Holding) -> list[str]:
    """Return the rules of this module's docstring that a holding breaks; none if it is legal."""
    phase = holding.phase
    running = holding.running
    held = phase is Phase.HELD
    serving = held or phase is Phase.TAKING
    in_doubt = holding.fresh or holding.vague or holding.cleaning
    has_findings = holding.lost or holding.misses > 0
    needs_alive = held and (holding.adopted or holding.missing or holding.error is not None)
    # Each rule has a condition, and what must be true if it applies.
    rules = (
        ("taking or held, but not recorded", serving, holding.recorded),
        ("held, but not started", held, holding.started),
        ("held, but not known to be live", held, not in_doubt),
        ("alive runs, but not taking or held", running == "alive", serving),
        ("down runs while taking or held", running == "down", not serving),
        ("a hook runs while unsure", running is not None, phase is not Phase.UNSURE),
        ("a hook runs before its retry is due", running is not None, holding.retry is None),
        ("alive runs, but has not begun", running == "alive", holding.begun),
        ("begun, but not started", holding.begun, holding.started),
        ("kept, but not taking or held", holding.kept, serving),
        ("alive is due again, but not taking or held", holding.again, serving),
        ("verified, but not taking or held", has_findings, serving),
        ("adopted or inherited, but not held", holding.adopted or holding.inherited, held),
        ("alive is needed, but not due", needs_alive, holding.again or running == "alive"),
        ("superseded, but claimed", holding.superseded, phase is None),
        ("superseded without a cleanup", holding.superseded, holding.cleaning),
        ("failures without an error", holding.failures > 0, holding.error is not None),
        ("a relapse without a loss", holding.relapse is not None, holding.lost),
    )
    return [name for name, applies, satisfied in rules if applies and not satisfied]
