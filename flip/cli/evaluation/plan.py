"""``flip plan``: show the resource placement, and the moves that failures would cause."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from flip.cli.arguments import add_config, add_placement, load_placed, or_exit
from flip.cli.help_text import add_command
from flip.cli.page import Cell, Page, Row, listing
from flip.config.locations import shown, suggestion
from flip.errors import BAD_CONFIGURATION
from flip.plurals import portion, quantity

if TYPE_CHECKING:
    from flip.allocation import Plan
    from flip.config import Config, System

MOST_LINES = 20  # lines per list of moves or preferences


class PlanScenario(NamedTuple):
    """A set of nodes that are down, and the resulting placement."""

    down: frozenset[str]
    plan: Plan

    @property
    def label(self) -> str:
        names = ", ".join(sorted(self.down))
        if len(names) > 20:
            return f"{quantity(len(self.down), 'node')} down"
        return f"{names} down" if names else "all active"


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "plan",
        help="show resource placement, with or without failed nodes",
        description="Show which node would own each data point. If a node on this host has a"
        " revision of this cluster, its committed placement is used; the output says so.",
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
    from flip.allocation import plan

    config, _, source = or_exit(lambda: load_placed(args))
    first = _ids(args.down)
    later = _ids(args.then_down)
    unknown = sorted((first | later) - config.servers.keys())
    for name in unknown:
        message = f"there is no server {shown(name)}{suggestion(name, config.servers)}"
        print(f"flip plan: {message}", file=sys.stderr)
    if unknown:
        return BAD_CONFIGURATION
    before, after = (PlanScenario(down, plan(config, down)) for down in (first, first | later))
    if args.json:
        answer = _json(config, before, after) if later else _described(config, before.plan)
        print(json.dumps(answer, indent=2))
        if config.revision:
            print(f"Placement: {source}.", file=sys.stderr)
        return 0
    page = Page()
    active = PlanScenario(frozenset(), plan(config))
    cases = [active, *([before] if first else []), *([after] if later else [])]
    for number, system in enumerate(config.systems.values()):
        if number:
            page.line()
        _print_placement(page, config, system, cases)
    if later:
        page.line()
        _print_moves(page, config, before, after)
    for case in cases:
        _print_note(page, config, case)
    page.line()
    page.paragraph(Cell("Placement:"), f"{source}.")
    return 0


def _ids(options: Sequence[str]) -> frozenset[str]:
    return frozenset(name.strip() for option in options for name in option.split(",") if name)


def _json(config: Config, before: PlanScenario, after: PlanScenario) -> dict[str, Any]:
    from flip.allocation import moves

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
    point = system.special.get(datum)
    if point is None:
        return datum
    return {"id": point.id, "members": point.members, "prefer": point.prefer}


def _print_placement(
    page: Page, config: Config, system: System, cases: Sequence[PlanScenario]
) -> None:
    """Print a system's placement: a row per scenario if that fits, or else a row per node."""
    page.line(
        Cell(system.name, "bold"), f" ({system.type}, {quantity(len(system.data), 'data point')})"
    )
    ids = sorted(config.servers)
    cells = {id: [_cell(config, system, case, id) for case in cases] for id in ids}
    wide: list[Row] = [["", *ids]]
    wide += [[case.label, *(cells[id][n] for id in ids)] for n, case in enumerate(cases)]
    tall: list[Row] = [["", *(case.label for case in cases)]]
    tall += [[id, *cells[id]] for id in ids]
    page.table(wide if page.fits(wide) else tall)
    if system.role_check:
        text = f"the owner is the primary, by its {system.role_check.title}."
        page.paragraph(Cell("  role:"), f"{text} The table assumes that the first running node is.")
    _print_preferences(page, config, system)


def _print_preferences(page: Page, config: Config, system: System) -> None:
    """Print a system's groups, preferred owners, units, order and weights."""
    rows: list[Row] = []
    for point in system.special.values():
        group = len(point.members) > 1 or point.members != (point.id,)
        prefers = f"prefers {point.prefer}" if point.prefer is not None else ""
        if group or prefers:
            members = listing(point.members) if group else Cell("")
            rows.append([f"  {point.id}:" if group else f"  {point.id}", members, prefers])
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


def _cell(config: Config, system: System, case: PlanScenario, id: str) -> Cell:
    server = config.servers[id]
    if id in case.down:
        return Cell("x", "red")
    if not server.systems:
        return Cell("(arbiter)", "dim")
    return listing(case.plan[system.name][id]) if system.name in server.systems else Cell("")


def _print_moves(page: Page, config: Config, before: PlanScenario, after: PlanScenario) -> None:
    from flip.allocation import moves

    page.line(Cell(f"From {before.label} to {after.label}:", "bold"))
    found = moves(before.plan, after.plan)
    for name, system in config.systems.items():
        by_direction: dict[str, list[str]] = {}
        for move in found:
            if move.system == name:
                direction = f"{move.source or '(none)'} -> {move.target or '(none)'}"
                by_direction.setdefault(direction, []).append(move.datum)
        count = len({datum for data in by_direction.values() for datum in data})
        total = len(system.data)
        none = f"none of {total} data points" if total > 1 else "nothing"
        moved = portion(count, total, "data point") if count else none
        page.line(f"{name} moves {moved}")
        _print_list(
            page, [[f"  {direction}", listing(data)] for direction, data in by_direction.items()]
        )


def _print_list(page: Page, rows: Sequence[Row]) -> None:
    page.table(rows[:MOST_LINES], header=False)
    if len(rows) > MOST_LINES:
        page.line(f"  and {quantity(len(rows) - MOST_LINES, 'more line')}; --json shows all")


def _print_note(page: Page, config: Config, case: PlanScenario) -> None:
    active = len(config.servers) - len(case.down)
    servers = len(config.servers)
    if active < config.quorum:
        page.line()
        page.paragraph(
            Cell("Note:", "bold yellow"),
            f"{case.label}: {portion(active, servers, 'node')} would remain, but the quorum is "
            f"{config.quorum}. Without a quorum, no resources would move.",
        )
