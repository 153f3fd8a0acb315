"""Modules that moved since 0.1 can still be imported by their old names, for programs that do.

What is promised to keep its names stands in CONTRIBUTING.md; this is for all the rest.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType

TYPE_CHECKING = False  # typing's own would cost each run of a hook some milliseconds
if TYPE_CHECKING:
    from importlib.abc import Loader

MOVED = {
    "flip.addresses.announcement": "flip.kernel.announcement",
    "flip.addresses.capabilities": "flip.kernel.capabilities",
    "flip.addresses.changes": "flip.kernel.changes",
    "flip.addresses.exchange": "flip.kernel.exchange",
    "flip.addresses.kernel": "flip.kernel.interface",
    "flip.addresses.linux": "flip.kernel.linux",
    "flip.addresses.messages": "flip.kernel.rtnetlink",
    "flip.addresses.pace": "flip.kernel.readers",
    "flip.addresses.packets": "flip.kernel.packets",
    "flip.addresses.probe": "flip.kernel.probe",
    "flip.addresses.reader": "flip.kernel.readers",
    "flip.addresses.reasons": "flip.kernel.capabilities",
    "flip.addresses.rtnetlink": "flip.kernel.rtnetlink",
    "flip.addresses.sockets": "flip.kernel.sockets",
    "flip.addresses.table": "flip.kernel.table",
    "flip.addresses.telling": "flip.kernel.watch",
    "flip.addresses.watch": "flip.kernel.watch",
    "flip.cli.drain": "flip.cli.orders",
    "flip.cli.release": "flip.cli.orders",
    "flip.cli.retry": "flip.cli.orders",
    "flip.cli.undrain": "flip.cli.orders",
    "flip.config.fit": "flip.config.shape",
    "flip.control.events_alarms": "flip.control.alarm_registry",
    "flip.holdings.address": "flip.addresses",
    "flip.holdings.address.addresses": "flip.addresses.addresses",
    "flip.holdings.address.announcer": "flip.addresses.announcer",
    "flip.holdings.address.assignment": "flip.addresses.kept",
    "flip.holdings.address.conflicts": "flip.addresses.conflicts",
    "flip.holdings.address.dispatch": "flip.addresses.provider",
    "flip.holdings.address.guard": "flip.addresses.guard",
    "flip.holdings.address.kept": "flip.addresses.kept",
    "flip.holdings.address.lifetimes": "flip.addresses.lifetimes",
    "flip.holdings.address.links": "flip.addresses.links",
    "flip.holdings.address.orphans": "flip.addresses.orphans",
    "flip.holdings.address.provider": "flip.addresses.provider",
    "flip.holdings.address.repair": "flip.addresses.repair",
    "flip.holdings.address.upkeep": "flip.addresses.upkeep",
    "flip.holdings.attempts": "flip.keeper.attempts",
    "flip.holdings.book": "flip.keeper.holdings",
    "flip.holdings.call": "flip.programs.call",
    "flip.holdings.checks": "flip.checks",
    "flip.holdings.checks.deadline": "flip.checks.deadline",
    "flip.holdings.checks.health": "flip.checks.health",
    "flip.holdings.checks.http": "flip.checks.http",
    "flip.holdings.checks.names": "flip.checks.names",
    "flip.holdings.checks.prober": "flip.checks.prober",
    "flip.holdings.checks.probes": "flip.checks.probes",
    "flip.holdings.checks.tcp": "flip.checks.tcp",
    "flip.holdings.child": "flip.programs.child",
    "flip.holdings.commits": "flip.journal.register",
    "flip.holdings.course": "flip.programs.groups",
    "flip.holdings.decision": "flip.keeper.decision",
    "flip.holdings.departure": "flip.keeper.departure",
    "flip.holdings.difference": "flip.keeper.alarms",
    "flip.holdings.disk": "flip.journal.disk",
    "flip.holdings.distress": "flip.keeper.alarms",
    "flip.holdings.division": "flip.keeper.division",
    "flip.holdings.due": "flip.keeper.hook_queue",
    "flip.holdings.eligibility": "flip.keeper.cluster_view",
    "flip.holdings.failback": "flip.keeper.failback",
    "flip.holdings.fitness": "flip.keeper.fitness",
    "flip.holdings.flapping": "flip.keeper.fitness",
    "flip.holdings.gate": "flip.keeper.readiness",
    "flip.holdings.grants": "flip.exclusive",
    "flip.holdings.grants.asking": "flip.exclusive.asking",
    "flip.holdings.grants.claimant": "flip.exclusive.claimant",
    "flip.holdings.grants.granting": "flip.exclusive.granting",
    "flip.holdings.grants.lease": "flip.exclusive.lease",
    "flip.holdings.grants.numbers": "flip.exclusive.numbers",
    "flip.holdings.grants.permit": "flip.exclusive.permit",
    "flip.holdings.grants.post": "flip.exclusive.post",
    "flip.holdings.grants.right": "flip.exclusive.right",
    "flip.holdings.grants.silence": "flip.exclusive.silence",
    "flip.holdings.grants.steps": "flip.exclusive.silence",
    "flip.holdings.grants.timers": "flip.exclusive.timers",
    "flip.holdings.grants.voter": "flip.exclusive.voter",
    "flip.holdings.group": "flip.programs.runner",
    "flip.holdings.guard.channel": "flip.guard.channel",
    "flip.holdings.guard.daemon": "flip.guard.daemon",
    "flip.holdings.guard.forked": "flip.guard.forked",
    "flip.holdings.guard.interface": "flip.guard.interface",
    "flip.holdings.guard.launch": "flip.guard.sentry",
    "flip.holdings.guard.link": "flip.guard.link",
    "flip.holdings.guard.loop": "flip.guard.loop",
    "flip.holdings.guard.messages": "flip.guard.messages",
    "flip.holdings.guard.post": "flip.guard.running",
    "flip.holdings.guard.running": "flip.guard.running",
    "flip.holdings.guard.sentry": "flip.guard.sentry",
    "flip.holdings.guard.turn": "flip.guard.turn",
    "flip.holdings.guard.watch": "flip.guard.watch",
    "flip.holdings.holding": "flip.keeper.holdings",
    "flip.holdings.hooks": "flip.programs.hooks",
    "flip.holdings.journal": "flip.journal.journal",
    "flip.holdings.keeper": "flip.keeper.keeper",
    "flip.holdings.last_word": "flip.keeper.last_word",
    "flip.holdings.leftovers": "flip.keeper.leftovers",
    "flip.holdings.lock": "flip.journal.disk",
    "flip.holdings.outlook": "flip.keeper.cluster_view",
    "flip.holdings.output": "flip.programs.output",
    "flip.holdings.overlap": "flip.keeper.leftovers",
    "flip.holdings.pauses": "flip.programs.call",
    "flip.holdings.protection": "flip.programs.protection",
    "flip.holdings.register": "flip.journal.register",
    "flip.holdings.roll": "flip.programs.running_hooks",
    "flip.holdings.runner": "flip.programs.runner",
    "flip.holdings.slots": "flip.keeper.hook_queue",
    "flip.holdings.store": "flip.journal.store",
    "flip.holdings.system": "flip.keeper.system",
    "flip.holdings.tally": "flip.keeper.hook_log",
    "flip.holdings.verification": "flip.keeper.verification",
    "flip.holdings.writer": "flip.journal.writer",
    "flip.hooks.announce": "flip.kernel.announcement",
    "flip.hooks.frames": "flip.kernel.frames",
    "flip.hooks.secondaries": "flip.kernel.plans",
    "flip.hooks.tool": "flip.hooks.bsd",
    "flip.membership.echo": "flip.membership.witness",
    "flip.membership.frames": "flip.membership.sync",
    "flip.membership.pace": "flip.membership.unplanned",
    "flip.membership.ping_socket": "flip.membership.ping",
    "flip.membership.pulse": "flip.membership.health",
    "flip.membership.push": "flip.membership.dissemination",
    "flip.membership.search": "flip.membership.unplanned",
    "flip.membership.sweep": "flip.membership.unplanned",
    "flip.membership.touch": "flip.membership.contact",
    "flip.proposing": "flip.reconfiguration.proposing",
    "flip.reload": "flip.reconfiguration.reload",
    "flip.simulation.agreed": "flip.simulation.host",
    "flip.simulation.segment": "flip.simulation.surroundings",
    "flip.wire.replay": "flip.wire.seal",
}
RENAMED = {
    "flip.addresses.exchange.Exchange": "KernelRequests",
    "flip.addresses.kernel.Observer": "AddressObserver",
    "flip.addresses.messages.Verdict": "RequestResult",
    "flip.addresses.pace.Pace": "Turns",
    "flip.addresses.watch.Watch": "KernelWatch",
    "flip.control.events_alarms.AlarmEvents": "AlarmRegistry",
    "flip.holdings.checks.health.Condition": "Findings",
    "flip.holdings.checks.probes.Probe": "CheckProbe",
    "flip.holdings.course.Course": "GroupCall",
    "flip.holdings.gate.Gate": "Readiness",
    "flip.holdings.guard.messages.Ping": "GuardPing",
    "flip.holdings.guard.messages.Pong": "GuardPong",
    "flip.holdings.guard.post.Post": "GuardedPoint",
    "flip.holdings.guard.running.Hooks": "HookStarter",
    "flip.holdings.guard.watch.Watch": "PlaceInLine",
    "flip.holdings.outlook.Outlook": "ClusterView",
    "flip.holdings.roll.Roll": "RunningHooks",
    "flip.holdings.slots.Slots": "HookQueue",
    "flip.holdings.tally.Tally": "HookLog",
    "flip.membership.touch.Touch": "Contact",
    "flip.simulation.agreed.SimulatedFile": "SimulatedHost",
}


class Moved:
    """Finds modules by the names that they had (`importlib.abc.MetaPathFinder` and `Loader`)."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        loader: Loader = self  # type: ignore[assignment]
        return ModuleSpec(name, loader) if name in MOVED else None

    def create_module(self, spec: ModuleSpec) -> None:
        """As usual; it is thrown away."""

    def exec_module(self, module: ModuleType) -> None:
        """Let both names mean the same module, and what is in it."""
        found = sys.modules[module.__name__] = importlib.import_module(MOVED[module.__name__])
        for old, name in RENAMED.items():
            where, _, before = old.rpartition(".")
            if where == module.__name__:
                setattr(found, before, getattr(found, name))
