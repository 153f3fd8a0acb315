"""The node's side of ``flip move``: commits a move, and reports its progress.

A move is a change of the configuration (`move_edit.py`) that is reviewed and committed like any
other. The command then polls `progress` until the target serves the data points, and no other host
runs their units.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, succeed

from flip.base.abbreviation import few
from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.revision import Revision
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    exclusion_cause,
    is_silent,
)
from flip.cluster.wire.impairments import has_acquire_penalty
from flip.cluster.wire.messages import Record, active_revision
from flip.cluster.wire.roles import role_report
from flip.config.build import layout
from flip.config.locations import shown, suggestion
from flip.config.values import ManualFailback
from flip.errors import BadRequest, CannotMove
from flip.monitoring.assessment.failed_stops import stop_remedy
from flip.monitoring.parts import NodeParts
from flip.monitoring.progress.arrivals import step_allowance
from flip.monitoring.progress.handover_progress import (
    HandoverProgress,
    HandoverStage,
    data_of,
    judge_handover,
)
from flip.monitoring.reports.availability import pause_caveat, server_view
from flip.node.reconfiguration.config_commands import (
    IN_FORCE,
    NOT_ASKED,
    OVERTAKEN,
    Answer,
    ConfigCommands,
)
from flip.node.reconfiguration.move_edit import Selection, edit, owners, select
from flip.node.reconfiguration.move_strays import find_strays
from flip.reconciler.cluster.mismatch import ROLLOUT
from flip.reconciler.outdated.config_ranks import is_failing_back

ATTEMPTS = 3  # while concurrent changes come first
CONFLICT_GRACE = 5.0  # seconds for the target to probe again, and to report that a conflict is over
# The states of a move that `progress` reports.
SERVED = "served"
MOVING = "moving"
FAILED = "failed"
UNKNOWN = "unknown"
REMEDIES = {
    ExclusionCause.RETURNED: "its eligibility has just changed. Run the command again",
    ExclusionCause.DRAINED: "it is drained. Run 'flip undrain {system}' there first",
    ExclusionCause.ALIVE_FAILED: "{why}. Repair it, and run 'flip retry {system}' there",
    ExclusionCause.VANISHING: "{why}. Repair them, and run 'flip retry {system}' there",
}
COMMITTED = (Outcome.DECIDED.value, IN_FORCE)
APPOINTS = (
    "{0} follows the primary, and this chooses {1}: demote every other primary. A revert restores"
    " the order, but moves nothing back"
)
OUTDATED = "it does not run the committed configuration. 'flip status' on that node has the reason"
REMEDY = "{why}. 'flip status' on that node has the details"


class MoveCommand:
    """Answers the requests of ``flip move``.

    :param in_thread: runs blocking work.
    """

    def __init__(
        self, parts: NodeParts, changes: ConfigCommands, in_thread: Callable[..., Deferred[Any]]
    ) -> None:
        self._parts = parts
        self._changes = changes
        self._in_thread = in_thread

    def commit(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Commit the move of `name`, which may be qualified by `system`, to `target`.

        :returns: the fields of `ConfigCommands.apply`, and also `system` and `data`, which say what
            moves; `pinned` (see `MoveEdit`); `role`, whether the system follows a primary; and
            `failback`, whether the move ends the target's wait for failback.
        :raises CannotMove: with the reason.
        """
        name = _text(request, "name")
        target = _text(request, "target")
        within = None if request.get("system") is None else _text(request, "system")
        return Deferred.fromCoroutine(
            self._commit(name, within, target, request.get("dry") is True)
        )

    async def _commit(self, name: str, within: str | None, target: str, dry: bool) -> Answer:
        for _ in range(ATTEMPTS):
            current = self._changes.predecessor()
            selection = await self._in_thread(_selected, current, name, within)
            if target in current.wanted and target not in current.members:
                raise CannotMove(f"{target} has not joined yet. Start flip there first.")
            eligible = self._candidates(selection, target)
            failback = _failback(self._parts, selection.system, target)
            move = await self._in_thread(
                edit, self._parts.config, current, selection, target, eligible
            )
            answer = await self._changes.submit(
                lambda _, file=move.file: file,  # type: ignore[misc]
                seen=current.files[-1],
                dry=dry,
                move=True,
                vet=partial(self._vet, selection, target, eligible, failback),
                failback=failback,
            )
            if answer["outcome"] != OVERTAKEN:
                break
        roles = self._parts.reconciler.roles
        # With a role check, the placement follows the primary, so the move must appoint it (R11).
        if selection.system in roles.states and answer["outcome"] in (*COMMITTED, NOT_ASKED):
            answer["doubts"] = [
                *answer.get("doubts", ()),
                APPOINTS.format(selection.system, target),
            ]
            if not dry:
                roles.appoint(selection.system, target)
        role = selection.system in roles.states
        details = {"pinned": move.pinned, "role": role, "failback": failback is not None}
        return {**answer, **selection._asdict(), **details}

    def _candidates(self, selection: Selection, target: str) -> frozenset[str]:
        """Return the nodes among which the data points are placed, if `target` can serve."""
        parts = self._parts
        if parts.config.revision != self._changes.consensus.number:
            raise CannotMove("This node does not run the latest revision; use a different node.")
        if not parts.membership.ready:
            raise CannotMove("This node has no quorum or is not ready; see 'flip status'.")
        if (reason := obstacle(parts, selection.system, target)) is not None:
            raise CannotMove(reason)
        if parts.config.systems[selection.system].role_check:
            return frozenset({target})  # once it is appointed
        return parts.reconciler.cluster_view.candidates(selection.system).servers

    def _vet(
        self,
        selection: Selection,
        target: str,
        eligible: frozenset[str],
        failback: ManualFailback | None,
        review: Answer,
    ) -> None:
        """Refuse a move that the hosts' review does not bear out.

        :param eligible: the candidates for which the edit was computed, as was `failback`.
        """
        eligible_now = self._candidates(selection, target)
        failback_now = _failback(self._parts, selection.system, target)
        if eligible_now != eligible or failback_now != failback:
            raise CannotMove("The eligible nodes have just changed; run the command again.")
        if review["refusals"]:
            raise CannotMove("\n  ".join(("The change is unsafe:", *review["refusals"])))
        if self._parts.config.systems[selection.system].role_check:
            return  # the appointment moves it, which is not part of the reviewed change
        if selection.system in review["uncertain"]:
            return  # for example, the target has failed before, and may have been repaired
        moves = (move for move in review["moves"] if move["system"] == selection.system)
        arriving = {move["datum"] for move in moves if move["target"] == target}
        claims = _claims(self._parts, selection, target)
        if missing := [id for id in selection.data if id not in arriving and id not in claims]:
            raise CannotMove(
                f"{target} predicts that it cannot acquire {few(missing)}. Run 'flip check' and"
                " 'flip status' there."
            )

    def progress(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Return the `flip.cli.progress.Progress` of the move of `data` in `system` to `target`.

        The request's `revision` is the one that has committed the move, `waited` seconds ago.
        If the move fails only because other hosts run its units, the result also has `strays`.
        """
        data = request.get("data")
        revision = request.get("revision")
        if not isinstance(data, list) or not all(isinstance(datum, str) for datum in data):
            raise BadRequest(f"data must be a list of strings, not {data!r}.")
        if not isinstance(revision, int):
            raise BadRequest(f"revision must be a number, not {revision!r}.")
        if not isinstance(waited := request.get("waited", 0), int | float):
            raise BadRequest(f"waited must be a number, not {waited!r}.")
        selection = Selection(_text(request, "system"), tuple(data))
        node = self._parts
        target = _text(request, "target")
        # Without `waited`, a response of any age counts.
        since = node.clock.seconds() - waited if "waited" in request else -math.inf
        state, text = progress(node, selection, target, revision, waited, since)
        system = node.config.systems.get(selection.system)
        answer = {
            "state": state,
            "text": text,
            "steps": _handover(node, selection, target, since=-math.inf).steps,
            "allowance": 0.0 if system is None else step_allowance(system),
        }
        if state != SERVED or system is None or not system.units:
            return succeed(answer)
        return Deferred.fromCoroutine(self._unless_strays(answer, selection, target))

    async def _unless_strays(self, served: Answer, selection: Selection, target: str) -> Answer:
        """Return the progress of a move whose target serves; a failure if it is not alone."""
        strays = await find_strays(self._parts, self._changes.consensus, selection, target)
        if strays.units:
            return served | {"state": FAILED, "text": strays.describe(), "strays": strays.units}
        return served | {"text": served["text"] + strays.caveat}


def _selected(current: Revision, name: str, within: str | None) -> Selection:
    return select(layout(current.cluster_settings()).systems, name, within, current.wanted)


def _text(request: Mapping[str, Any], name: str) -> str:
    value = request.get(name)
    if not isinstance(value, str):
        raise BadRequest(f"{name} must be a string, not {value!r}.")
    return value


def obstacle(node: NodeParts, system: str, target: str, *, begun: bool = False) -> str | None:
    """Return why a node cannot be given a system's data points, and the remedy; else None.

    :param begun: the move is under way, and outlasts a restart or a missed probe of the node.
    """
    config = node.config
    view = node.reconciler.cluster_view
    if target not in config.servers:
        return f"There is no node {shown(target)}{suggestion(target, config.servers)}"
    if system in config.systems and config.systems[system].disabled:
        return f"{system} is disabled, and runs nowhere. Run 'flip enable {system}' first."
    prefix = f"{target} cannot serve {system}:"
    if target not in config.servers_of(system):
        listing = few(config.servers_of(system))
        return f'{prefix} its "systems" do not list it. Add it there, or choose from {listing}.'
    member = node.membership.roster[target]
    states = view.eligibility_states(system)
    absence = server_view(node, member).absence
    absent_before_move = absence and not begun
    if absent_before_move or target not in states or member.record is None:
        wait = "Wait until 'flip status' shows it as alive and active"
        return f"{prefix} it {absence or 'is down'}. {wait}."
    if not begun and target in view.ranks.behind():
        return f"{prefix} {OUTDATED}."
    if config.systems[system].role_check:
        reason = _role_obstacle(member.record, system, config.systems[system].started_parts)
    else:
        reason = _eligibility_obstacle(
            node, system, target, member.record, states[target], begun=begun
        )
    return None if reason is None else f"{prefix} {reason}."


def _eligibility_obstacle(
    node: NodeParts,
    system: str,
    target: str,
    record: Record,
    state: EligibilityState,
    *,
    begun: bool,
) -> str | None:
    """Return why a present node is no candidate and cannot become one by a failback; else None.

    :param begun: whether the move is committed, so that its failback must be under way.
    """
    view = node.reconciler.cluster_view
    chosen = view.candidates(system).servers
    is_healthy = state in (EligibilityState.FIT, EligibilityState.RETURNED)
    if is_healthy and target in chosen:
        return None
    penalty = view.penalty(target, system)
    demoted = any(view.penalty(id, system) < penalty for id in chosen)
    only_awaits_failback = state is EligibilityState.RETURNED and not demoted
    if only_awaits_failback and (not begun or is_failing_back(node.config, record, system)):
        return None
    if is_healthy and not only_awaits_failback and has_acquire_penalty(record, system):
        return "a failure of on_acquire demotes it. 'flip health' there has the remedy"
    if is_healthy and not only_awaits_failback:
        return (
            f"a failing health check demotes it by a penalty of {penalty}."
            " 'flip status' on that node names the check"
        )
    cause = exclusion_cause(record, system)
    started_parts = node.config.systems[system].started_parts
    names_no_cause = cause is ExclusionCause.UNTOLD
    description = state.name.lower() if names_no_cause else cause.describe(started_parts)
    return REMEDIES.get(cause, REMEDY).format(system=system, why=description)


def _failback(node: NodeParts, system: str, target: str) -> ManualFailback | None:
    """Return the failback that a move needs to make its target a candidate, if any."""
    record = node.membership.roster[target].record
    chosen = node.reconciler.cluster_view.candidates(system).servers
    if record is None or target in chosen or node.config.systems[system].role_check:
        return None
    return ManualFailback(system, target, record.incarnation)


def _role_obstacle(record: Record, system: str, parts: Sequence[str]) -> str | None:
    """Return why a node could not serve as the primary; a bar or a drain is no reason."""
    if is_silent(record, system):
        return "its role check gets no answer. 'flip status' on that node has the reason"
    if not role_report(record, system).role.passes:
        return "its role check does not pass. Promote its service first"
    cause = exclusion_cause(record, system)
    # The states below FAILING are able to serve: fit, waiting for failback, or drained.
    fails = system in record.ineligible and cause.state >= EligibilityState.FAILING
    if not fails or cause is ExclusionCause.BARRED:
        return None
    return REMEDIES.get(cause, REMEDY).format(system=system, why=cause.describe(parts))


def progress(
    node: NodeParts,
    what: Selection,
    target: str,
    revision: int,
    waited: float,
    since: float = -math.inf,
) -> tuple[str, str]:
    """Return the state of a move that was committed `waited` seconds ago, and its description.

    :param since: the time after which the target must have responded.
    """
    if node.config.revision < revision:
        problem = None if node.consensus is None else node.consensus.problem
        return (FAILED, problem) if problem else (MOVING, "this node is activating the revision")
    if not node.membership.ready:
        return UNKNOWN, "this node has no quorum or is not ready, and cannot follow the move"
    if (reason := _why_failed(node, what, target, revision, waited)) is not None:
        return FAILED, reason
    return _describe_stage(node, what, target, _handover(node, what, target, since), waited)


def _why_failed(
    node: NodeParts, selection: Selection, target: str, revision: int, waited: float
) -> str | None:
    """Return why a committed move can no longer reach its target, or None if it can."""
    name = selection.system
    default_owners = owners(node.config, name) if name in node.config.systems else {}
    if any(default_owners.get(datum) != target for datum in selection.data):
        return "A later change of the configuration has replaced it."
    if (reason := obstacle(node, name, target, begun=True)) is not None:
        return reason
    record = node.membership.roster[target].record
    lacks_revision = record is not None and (active_revision(record) or 0) < revision
    late = waited > ROLLOUT and lacks_revision
    if late and target in node.reconciler.cluster_view.ranks.behind():
        return f"{target} cannot serve {name}: {OUTDATED}."
    role = node.reconciler.roles.states.get(name)
    if role is not None and role.term.owner not in ("", target):
        return f"{role.term.owner} has become the primary meanwhile."
    return None


def _describe_stage(
    node: NodeParts, selection: Selection, target: str, handover: HandoverProgress, waited: float
) -> tuple[str, str]:
    """Return the state and the description for the stage that a handover has reached."""
    match handover.stage:
        case HandoverStage.RELEASE_FAILING:
            return FAILED, _describe_failing_release(node, handover)
        case HandoverStage.RELEASING:
            return MOVING, f"waiting for {next(iter(handover.unreleased))} to release it"
        case HandoverStage.CONFLICT:
            return _describe_conflict(handover, target, waited)
        case HandoverStage.START_FAILING:
            return MOVING, f"{target} has failed to start it, and is retrying"
        case HandoverStage.UNANSWERED:
            return MOVING, f"{target} holds it, but peers get no ARP or neighbour reply"
        case HandoverStage.UNROUTED | HandoverStage.UNFINISHED:
            return MOVING, f"waiting for {handover.awaited_announcement}"
        case HandoverStage.ACQUIRING:
            claimed = _claims(node, selection, target)
            text = f"{target} is acquiring it" if claimed else f"waiting for {target} to claim it"
            return MOVING, text
        case HandoverStage.CONFIRMING:
            return MOVING, f"waiting for {handover.pending.awaited_confirmation}"
        case HandoverStage.SERVED:
            return SERVED, f"served by {target}{pause_caveat(node, [target])}"


def _describe_failing_release(node: NodeParts, handover: HandoverProgress) -> str:
    """Name the first node whose release fails, and the remedy."""
    former, points = next(iter(handover.failing_releases.items()))
    name, datum = points[0]
    system = node.config.systems[name]
    if not system.units:
        return f"The release is failing on {former}; see 'flip status' there."
    remedy = stop_remedy(system, former, datum, node.membership.roster[former].record)
    return f"The release is failing on {former}. {remedy}."


def _describe_conflict(handover: HandoverProgress, target: str, waited: float) -> tuple[str, str]:
    """Describe an address conflict, which fails the move once it outlasts `CONFLICT_GRACE`."""
    blocked = few(data_of(handover.conflicts[target]))
    if waited <= CONFLICT_GRACE:
        return MOVING, f"a different host answers for {blocked}"
    return FAILED, f"A different host answers for {blocked}; see 'flip status' on {target}."


def _handover(node: NodeParts, selection: Selection, target: str, since: float) -> HandoverProgress:
    """Judge the handover from the system's other nodes, as far as they are present."""
    config = node.config
    servers = config.servers_of(selection.system) if selection.system in config.systems else ()
    former_owners = [id for id in servers if id != target and node.membership.roster.present(id)]
    owners = [target] if target in config.servers else []
    points = [(selection.system, datum) for datum in selection.data]
    return judge_handover(node, points, former_owners, owners, since)


def _claims(node: NodeParts, selection: Selection, id: str) -> dict[str, Phase]:
    """Return a member's claims on the data points."""
    claims = server_view(node, node.membership.roster[id]).claims.get(selection.system, {})
    return {datum: claims[datum] for datum in selection.data if datum in claims}
