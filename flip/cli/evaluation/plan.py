"""``flip plan``: show the resource placement, and the moves that failures would cause.

A running node predicts the placement from the cluster's state. Without one, it is computed from the
configuration alone.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from flip.base.abbreviation import few
from flip.base.container import Remedy
from flip.base.plurals import portion, quantity
from flip.cli.arguments import add_config, add_placement, load_placed, or_exit
from flip.cli.help_text import add_command
from flip.cli.local_nodes import refuse_old_node
from flip.cli.page import Cell, Page, Row, listing
from flip.config.locations import shown, suggestion
from flip.config.quorum import nodes_needed
from flip.control import client
from flip.errors import BAD_CONFIGURATION, ControlUnavailable, RequestRefused
lazy from flip.allocation import Plan, moves
lazy from flip.cli.committed import PlacedCluster, find_node, forbidden_socket
lazy from flip.config import Config, System
lazy from flip.config.build import layout
lazy from flip.node.reconfiguration.summary import unit_change_line

MOST_LINES = 20  # lines per list of moves or preferences
_LONGEST_NAMES = 20  # characters of node IDs in a label; beyond that, they are only counted
ANSWER_TIMEOUT = 15.0  # seconds; the node waits up to 10 s for a silent peer
ASSUMPTION = "every other node is healthy, undrained and not waiting for failback"


class PlanScenario(NamedTuple):
    """A set of nodes that are down, and the resulting placement."""

    down: frozenset[str]
    plan: Plan

    @property
    def label(self) -> str:
        names = ", ".join(sorted(self.down))
        if len(names) > _LONGEST_NAMES:
            return f"{quantity(len(self.down), 'node')} down"
        return f"{names} down" if names else "all active"


class PlanBasis(NamedTuple):
    """What the scenarios were computed from.

    :ivar statement: tells the user what is known, and what is assumed.
    :ivar live: whether a running node has predicted them from the state of the cluster.
    :ivar absent: the nodes that are down already.
    :ivar notes: for each scenario, the node's remarks about it.
    :ivar warnings: the remarks that apply to all scenarios.
    """

    statement: str
    live: bool = False
    absent: frozenset[str] = frozenset()
    notes: Mapping[frozenset[str], Sequence[str]] = frozendict()
    warnings: Sequence[str] = ()


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "plan",
        help="show resource placement, with or without failed nodes",
        description="Show which node would own each data point. If a node on this host runs this"
        " configuration, the answer includes drains, health checks and the rest of the cluster's"
        " present state. Otherwise, the output says what it assumes.",
        examples=["flip plan -c etc/flip.json --down flip1 --then-down flip2"],
    )
    add_config(parser)
    add_placement(parser)
    for option, meaning in (
        ("--down", "nodes that are down"),
        ("--then-down", "nodes that fail next, to show what would move"),
    ):
        parser.add_argument(
            option, metavar="ID[,ID]", action="append", default=[], help=f"{meaning}; repeatable"
        )
    parser.add_argument("--json", action="store_true", help="print the full result as JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    cluster = or_exit(lambda: load_placed(args))
    config = cluster.config
    down = _ids(args.down)
    then_down = _ids(args.then_down)
    unknown = sorted((down | then_down) - config.servers.keys())
    for name in unknown:
        message = f"there is no server {shown(name)}{suggestion(name, config.servers)}"
        print(f"flip plan: {message}", file=sys.stderr)
    if unknown:
        return BAD_CONFIGURATION
    scenarios, basis = _scenarios(args, cluster, [frozenset(), down, down | then_down])
    basis = basis._replace(warnings=[*basis.warnings, *_unit_notes(cluster)])
    # No failure, the failures of --down, and those of both options.
    active, before, after = scenarios
    if args.json:
        answer = _json(config, before, after) if then_down else _described(config, before.plan)
        print(json.dumps(answer, indent=2))
        # The remarks go to stderr, so that stdout is only JSON.
        for note in (*basis.warnings, *basis.notes.get(after.down, ())):
            print(f"Note: {note}", file=sys.stderr)
        print(f"State: {basis.statement}", file=sys.stderr)
        if config.revision:
            print(f"Placement: {cluster.source}.", file=sys.stderr)
        return 0
    cases = [active]
    if down:
        cases.append(before)
    if then_down:
        cases.append(after)
    _print_plan(cluster, cases, basis, transition=(before, after) if then_down else None)
    return 0


def _unit_notes(cluster: PlacedCluster) -> list[str]:
    """Say what the file's edits of `units` would start and stop."""
    former_systems = {} if cluster.committed is None else layout(cluster.committed).systems
    lines = (
        unit_change_line(former_systems[name], system)
        for name, system in cluster.config.systems.items()
        if name in former_systems
    )
    return [f"{line}. 'flip diff' lists every release." for line in lines if line]


def _print_plan(
    cluster: PlacedCluster,
    cases: Sequence[PlanScenario],
    basis: PlanBasis,
    *,
    transition: tuple[PlanScenario, PlanScenario] | None,
) -> None:
    """Print each system's placement in all `cases`, and what the result is based on.

    :param transition: the two scenarios between which to list the moves, if any.
    """
    page = Page()
    for number, system in enumerate(cluster.config.systems.values()):
        if number:
            page.line()
        _print_placement(page, cluster.config, system, cases, basis)
    if transition is not None:
        before, after = transition
        page.line()
        _print_moves(page, cluster.config, before, after, basis)
    notes = [*basis.warnings]
    for case in cases:
        notes += [f"{_label(case, basis)}: {note}" for note in basis.notes.get(case.down, ())]
    for note in notes:
        page.line()
        page.paragraph(Cell("Note:", "bold yellow"), note)
    page.line()
    page.paragraph(Cell("State:"), basis.statement)
    page.paragraph(Cell("Placement:"), f"{cluster.source}.")


def _scenarios(
    args: argparse.Namespace, cluster: PlacedCluster, failures: Sequence[frozenset[str]]
) -> tuple[list[PlanScenario], PlanBasis]:
    """Return a scenario for each set of failed nodes; from a running node, if there is one."""
    config = cluster.config
    if args.file_only:
        return _assumed(config, failures, "No node was asked.")
    control, differs = find_node(args.config, cluster)
    if differs:
        reason = (
            "A node runs on this host, but the file differs from what it runs."
            f" 'flip apply --dry-run {args.config}' shows the differences."
        )
        return _assumed(config, failures, reason)
    if control is None:
        return _assumed(config, failures, _why_no_node(args.config))
    scenarios = [sorted(down) for down in failures]
    refuse_old_node(control)
    try:
        answer = client.request(control, "plan", timeout=ANSWER_TIMEOUT, scenarios=scenarios)
    except (ControlUnavailable, RequestRefused) as error:
        return _assumed(config, failures, f"The node on this host cannot tell: {error}")
    id = answer["id"]
    if obstacle := answer.get("obstacle"):
        assumed, basis = _assumed(config, failures, f"{id} does not know the cluster's state.")
        warning = f"{obstacle} This plan is for a healthy cluster, not for the present one."
        return assumed, basis._replace(warnings=[warning])
    if answer["revision"] == config.revision:
        return _predicted(config, failures, answer)
    if config.revision:
        return _assumed(config, failures, f"{id} runs a different revision.")
    reason = f"{id} runs revision {answer['revision']}, which this command could not read."
    return _assumed(config, failures, reason)


def _why_no_node(path: str) -> str:
    """Return why no running node with the configuration at `path` was found."""
    if forbidden := forbidden_socket(path):
        return (
            f"This user may not open {forbidden}, so a node there cannot be asked. Run this"
            f" command {Remedy.NODE_USER}."
        )
    return "No node with this configuration answers on this host."


def _assumed(
    config: Config, failures: Sequence[frozenset[str]], reason: str
) -> tuple[list[PlanScenario], PlanBasis]:
    """Return the scenarios that follow from the configuration alone."""
    from flip.allocation import plan

    notes = {down: _quorum_notes(config, down) for down in failures}
    basis = PlanBasis(f"assumes that {ASSUMPTION}. {reason}", notes=notes)
    return [PlanScenario(down, plan(config, down)) for down in failures], basis


def _quorum_notes(config: Config, down: frozenset[str]) -> list[str]:
    servers = len(config.servers)
    active = servers - len(down)
    witnessed = True if config.witness else None  # a witness is assumed to answer; None: no witness
    needed = nodes_needed(servers, config.quorum, witnessed=witnessed)
    if active >= needed:
        return []
    return [
        f"{portion(active, servers, 'node')} would remain, but the quorum is {needed}."
        " Without a quorum, no resources would move."
    ]


def _predicted(
    config: Config, failures: Sequence[frozenset[str]], answer: Mapping[str, Any]
) -> tuple[list[PlanScenario], PlanBasis]:
    """Return the scenarios in a node's answer."""
    scenarios = []
    notes = {}
    for down, outcome in zip(failures, answer["outcomes"], strict=True):
        owners = outcome["owners"]
        plan = {
            name: {id: owners.get(name, {}).get(id, []) for id in config.servers}
            for name in config.systems
        }
        scenarios.append(PlanScenario(down, plan))
        notes[down] = _outcome_notes(outcome)
    statement = f"that of the running cluster, as {answer['id']} sees it now."
    if differing := answer["differing"]:  # the nodes with a different configuration
        statement += f" Assumes that {few(differing)} will run this configuration too."
    absent = frozenset(answer["absent"])
    warnings = _gossip_warnings(answer)
    return scenarios, PlanBasis(statement, live=True, absent=absent, notes=notes, warnings=warnings)


def _gossip_warnings(answer: Mapping[str, Any]) -> list[str]:
    """Return where a prediction is wrong because a pair has lost only its gossip (R12)."""
    if not answer["gossip_lost"]:
        return []
    peer = few(answer["absent"])
    warnings = [
        f"This plan counts {peer} as down, but it is running, and only gossip with it fails (alarm"
        " address-yielded). Restore gossip before you rely on the plan."
    ]
    for name, data in answer["yielded"].items():
        warnings.append(f"{name}: {peer} serves {few(data, 5)} now, and {answer['id']} does not.")
    return warnings


def _outcome_notes(outcome: Mapping[str, Any]) -> list[str]:
    """Return remarks on the data points that a prediction leaves unserved, at risk or uncertain."""
    notes = []
    for name, reasons in outcome["unserved"].items():
        by_reason: dict[str, list[str]] = {}
        for datum, reason in reasons.items():
            by_reason.setdefault(reason, []).append(datum)
        for reason, data in by_reason.items():
            notes.append(f"{name}: no node would serve {few(data, 5)} ({reason}).")
    for name, id, data, reason in outcome["last_resorts"]:
        notes.append(f"{name}: {id} would hold {few(data, 5)} only as a last resort: {reason}.")
    if uncertain := outcome["uncertain"]:
        notes.append(
            f"the owners in {few(uncertain)} are uncertain: they depend on timing, on a node that"
            " did not answer, or on a hook that has failed before."
        )
    return notes


def _label(case: PlanScenario, basis: PlanBasis) -> str:
    return "now" if basis.live and not case.down else case.label


def _ids(options: Sequence[str]) -> frozenset[str]:
    """Return the node IDs in the comma-separated values of a repeated option."""
    names = (name.strip() for option in options for name in option.split(","))
    return frozenset(name for name in names if name)


def _json(config: Config, before: PlanScenario, after: PlanScenario) -> dict[str, Any]:
    return {
        "before": _described(config, before.plan),
        "after": _described(config, after.plan),
        "moves": [move._asdict() for move in moves(before.plan, after.plan)],
    }


def _described(config: Config, plan: Plan) -> dict[str, Any]:
    """Return a plan as JSON; data points with options are objects, as in the configuration."""
    return {
        name: {
            id: [_point(config.systems[name], datum) for datum in data]
            for id, data in placement.items()
        }
        for name, placement in plan.items()
    }


def _point(system: System, datum: str) -> str | dict[str, Any]:
    point = system.special.get(datum)  # None unless it is written as a list or an object
    if point is None:
        return datum
    return {"id": point.id, "members": point.members, "prefer": point.prefer}


def _print_placement(
    page: Page, config: Config, system: System, cases: Sequence[PlanScenario], basis: PlanBasis
) -> None:
    """Print a system's placement: a row per scenario if that fits, or else a row per node."""
    page.line(
        Cell(system.name, "bold"), f" ({system.type}, {quantity(len(system.data), 'data point')})"
    )
    ids = sorted(config.servers)
    cells = {id: [_cell(config, system, case, id, basis) for case in cases] for id in ids}
    wide: list[Row] = [["", *ids]]
    wide += [
        [_label(case, basis), *(cells[id][column] for id in ids)]
        for column, case in enumerate(cases)
    ]
    tall: list[Row] = [["", *(_label(case, basis) for case in cases)]]
    tall += [[id, *cells[id]] for id in ids]
    page.table(wide if page.fits(wide) else tall)
    if system.disabled:
        page.paragraph(Cell("  disabled:"), f"it runs nowhere until 'flip enable {system.name}'.")
    if system.role_check:
        text = f"the owner is the primary, by its {system.role_check.title}."
        if basis.live:
            text += " The table assumes that no standby is promoted."
        else:
            text += " The table assumes that the first running node is."
        page.paragraph(Cell("  role:"), text)
    _print_preferences(page, config, system)


def _print_preferences(page: Page, config: Config, system: System) -> None:
    """Print a system's groups, preferred owners, units, order and weights."""
    rows: list[Row] = []
    for point in system.special.values():
        is_group = len(point.members) > 1 or point.members != (point.id,)
        prefers = f"prefers {point.prefer}" if point.prefer is not None else ""
        if is_group:
            rows.append([f"  {point.id}:", listing(point.members), prefers])
        elif prefers:
            rows.append([f"  {point.id}", Cell(""), prefers])
    _print_list(page, rows)
    if system.units:
        page.paragraph(Cell("  units:"), ", ".join(system.units))
    if system.fence:
        page.paragraph(Cell("  fence:"), "only a node with a usable watchdog device is an owner.")
    if system.order:
        page.line("  order: ", ", ".join(config.servers_of(system.name)))
    weights = {id: config.servers[id].weight for id in config.servers_of(system.name)}
    if system.type == "shard" and len(set(weights.values())) > 1:
        page.line("  weights: ", ", ".join(f"{id} {weight}" for id, weight in weights.items()))


def _cell(config: Config, system: System, case: PlanScenario, id: str, basis: PlanBasis) -> Cell:
    """Return the table cell that shows what node `id` holds in a scenario."""
    server = config.servers[id]
    if id in case.down or id in basis.absent:
        return Cell("x", "red")
    if not server.systems:
        return Cell("(arbiter)", "dim")
    return listing(case.plan[system.name][id]) if system.name in server.systems else Cell("")


def _print_moves(
    page: Page, config: Config, before: PlanScenario, after: PlanScenario, basis: PlanBasis
) -> None:
    page.line(Cell(f"From {_label(before, basis)} to {after.label}:", "bold"))
    by_system: dict[str, dict[str, list[str]]] = {}
    for move in moves(before.plan, after.plan):
        direction = f"{move.source or '(none)'} -> {move.target or '(none)'}"
        by_system.setdefault(move.system, {}).setdefault(direction, []).append(move.datum)
    for name, system in config.systems.items():
        by_direction = by_system.get(name, {})
        count = len({datum for data in by_direction.values() for datum in data})
        total = len(system.data)
        no_moves = f"none of {total} data points" if total > 1 else "nothing"
        moved = portion(count, total, "data point") if count else no_moves
        page.line(f"{name} moves {moved}")
        _print_list(
            page, [[f"  {direction}", listing(data)] for direction, data in by_direction.items()]
        )


def _print_list(page: Page, rows: Sequence[Row]) -> None:
    page.table(rows[:MOST_LINES], header=False)
    if len(rows) > MOST_LINES:
        page.line(f"  and {quantity(len(rows) - MOST_LINES, 'more line')}; --json shows all")
