"""Keeps the names of released versions importable after modules and classes are renamed.

`flip` installs `Moved` as an import hook. Aliases in a module that has moved are added only when
a program imports it by one of its old names.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

TYPE_CHECKING = False  # importing typing would add milliseconds to every run of a hook
if TYPE_CHECKING:
    from importlib.abc import Loader

# Released module: current module.
MOVED = {
    "flip.addresses.addresses": "flip.addresses.service",
    "flip.addresses.announcement": "flip.kernel.arp_ndp.announcement",
    "flip.addresses.capabilities": "flip.kernel.capabilities",
    "flip.addresses.changes": "flip.kernel.addressing.changes",
    "flip.addresses.exchange": "flip.kernel.netlink.exchange",
    "flip.addresses.kept": "flip.addresses.managed",
    "flip.addresses.kernel": "flip.kernel.interface",
    "flip.addresses.linux": "flip.kernel.linux",
    "flip.addresses.messages": "flip.kernel.netlink.rtnetlink",
    "flip.addresses.orphans": "flip.addresses.lease_wait",
    "flip.addresses.pace": "flip.kernel.readers",
    "flip.addresses.packets": "flip.kernel.arp_ndp.packets",
    "flip.addresses.probe": "flip.kernel.arp_ndp.probe",
    "flip.addresses.reader": "flip.kernel.readers",
    "flip.addresses.reasons": "flip.kernel.capabilities",
    "flip.addresses.rtnetlink": "flip.kernel.netlink.rtnetlink",
    "flip.addresses.sockets": "flip.kernel.sockets",
    "flip.addresses.strangers": "flip.addresses.unmanaged",
    "flip.addresses.table": "flip.kernel.addressing.table",
    "flip.addresses.telling": "flip.kernel.addressing.watch",
    "flip.addresses.trial": "flip.addresses.dry_run",
    "flip.addresses.upkeep": "flip.addresses.maintainer",
    "flip.addresses.watch": "flip.kernel.addressing.watch",
    "flip.agreement": "flip.consensus",
    "flip.agreement.agreement": "flip.consensus.service",
    "flip.agreement.attendance": "flip.consensus.acceptor_set",
    "flip.agreement.council": "flip.consensus.paxos",
    "flip.agreement.following": "flip.consensus.applier",
    "flip.agreement.history": "flip.consensus.history",
    "flip.agreement.homes": "flip.consensus.successors",
    "flip.agreement.ledger": "flip.consensus.acceptor_store",
    "flip.agreement.loaded": "flip.consensus.active_config",
    "flip.agreement.renumbering": "flip.consensus.active_config",
    "flip.agreement.revision": "flip.consensus.revision",
    "flip.agreement.steps": "flip.consensus.steps",
    "flip.agreement.successors": "flip.consensus.successors",
    "flip.agreement.voters": "flip.consensus.voters",
    "flip.allocation.homes": "flip.allocation.default_owners",
    "flip.allocation.pile": "flip.allocation.overflow",
    "flip.allocation.wishes": "flip.allocation.preferences",
    "flip.checks.deadline": "flip.checks.tcp",
    "flip.checks.names": "flip.checks.resolver",
    "flip.cli.addresses": "flip.cli.inspection.addresses",
    "flip.cli.amend": "flip.cli.changes.edit_commands",
    "flip.cli.apply": "flip.cli.changes.apply",
    "flip.cli.check": "flip.cli.installation.check",
    "flip.cli.confirm_down": "flip.cli.maintenance.confirm_down",
    "flip.cli.cutover": "flip.cli.installation.cutover",
    "flip.cli.demo": "flip.cli.evaluation.demo",
    "flip.cli.drain": "flip.cli.maintenance.node_commands",
    "flip.cli.edit_commands": "flip.cli.changes.edit_commands",
    "flip.cli.events": "flip.cli.inspection.events",
    "flip.cli.exclusive": "flip.cli.inspection.exclusive",
    "flip.cli.health": "flip.cli.inspection.health",
    "flip.cli.host_network": "flip.cli.installation.host_network",
    "flip.cli.import_command": "flip.cli.installation.import_command",
    "flip.cli.import_settings": "flip.cli.installation.import_settings",
    "flip.cli.init": "flip.cli.installation.init",
    "flip.cli.init_settings": "flip.cli.installation.init_settings",
    "flip.cli.invitation": "flip.cli.installation.invitation",
    "flip.cli.invite": "flip.cli.installation.invite",
    "flip.cli.join": "flip.cli.installation.join",
    "flip.cli.key": "flip.cli.changes.key",
    "flip.cli.keygen": "flip.cli.installation.keygen",
    "flip.cli.node_commands": "flip.cli.maintenance.node_commands",
    "flip.cli.orders": "flip.cli.maintenance.node_commands",
    "flip.cli.ownership": "flip.cli.inspection.ownership",
    "flip.cli.plan": "flip.cli.evaluation.plan",
    "flip.cli.private_files": "flip.cli.installation.private_files",
    "flip.cli.release": "flip.cli.maintenance.node_commands",
    "flip.cli.restart": "flip.cli.maintenance.restart",
    "flip.cli.retry": "flip.cli.maintenance.node_commands",
    "flip.cli.running": "flip.cli.local_nodes",
    "flip.cli.setup": "flip.cli.installation.setup",
    "flip.cli.simulate": "flip.cli.evaluation.simulate",
    "flip.cli.simulation_input": "flip.cli.evaluation.simulation_input",
    "flip.cli.simulation_page": "flip.cli.evaluation.simulation_page",
    "flip.cli.simulation_progress": "flip.cli.evaluation.simulation_progress",
    "flip.cli.status": "flip.cli.inspection.status",
    "flip.cli.undrain": "flip.cli.maintenance.node_commands",
    "flip.cli.version": "flip.cli.installation.version",
    "flip.config.additions": "flip.config.changes.additions",
    "flip.config.address_provider": "flip.config.sections.address_provider",
    "flip.config.address_settings": "flip.config.sections.address_settings",
    "flip.config.address_words": "flip.config.sections.address_settings",
    "flip.config.addresses": "flip.config.sections.addresses",
    "flip.config.canonical": "flip.config.changes.canonical",
    "flip.config.change_rules": "flip.config.changes.rules",
    "flip.config.checks": "flip.config.sections.checks",
    "flip.config.conformance": "flip.config.validation.conformance",
    "flip.config.data_doubts": "flip.config.validation.data_warnings",
    "flip.config.data_warnings": "flip.config.validation.data_warnings",
    "flip.config.document": "flip.config.parsing.document",
    "flip.config.doubts": "flip.config.validation.warnings",
    "flip.config.encoding": "flip.config.parsing.encoding",
    "flip.config.exclusive": "flip.config.sections.exclusive",
    "flip.config.fit": "flip.config.schema",
    "flip.config.http": "flip.config.sections.http",
    "flip.config.insecure_keys": "flip.config.validation.insecure_keys",
    "flip.config.keepalived_notify": "flip.config.sections.keepalived_notify",
    "flip.config.key_file": "flip.config.sections.key_file",
    "flip.config.known_keys": "flip.config.validation.insecure_keys",
    "flip.config.merge": "flip.config.changes.merge",
    "flip.config.partial": "flip.config.validation.partial",
    "flip.config.parts": "flip.config.validation.partial",
    "flip.config.per_server": "flip.config.sections.per_server",
    "flip.config.places": "flip.config.locations",
    "flip.config.points": "flip.config.sections.points",
    "flip.config.programs": "flip.config.sections.programs",
    "flip.config.realtime": "flip.config.sections.realtime",
    "flip.config.route_syntax": "flip.config.sections.route_syntax",
    "flip.config.routes": "flip.config.sections.routes",
    "flip.config.rules": "flip.config.validation.rules",
    "flip.config.shape": "flip.config.schema",
    "flip.config.succession": "flip.config.changes.rules",
    "flip.config.syntax": "flip.config.parsing.syntax",
    "flip.config.virtual_mac": "flip.config.sections.virtual_mac",
    "flip.config.vocabulary": "flip.config.declarations",
    "flip.config.warnings": "flip.config.validation.warnings",
    "flip.config.witness": "flip.config.sections.witness",
    "flip.config.witness_settings": "flip.config.sections.witness_settings",
    "flip.consensus.default_owners": "flip.consensus.successors",
    "flip.consensus.renumbering": "flip.consensus.active_config",
    "flip.control.addresses": "flip.monitoring.address_status",
    "flip.control.answer": "flip.monitoring.status_types",
    "flip.control.causes": "flip.monitoring.move_causes",
    "flip.control.chronicle": "flip.monitoring.membership_log",
    "flip.control.events": "flip.monitoring.events",
    "flip.control.events_alarms": "flip.monitoring.alarm_registry",
    "flip.control.grants": "flip.monitoring.lease_status",
    "flip.control.moves": "flip.monitoring.moves",
    "flip.control.ownership": "flip.monitoring.ownership",
    "flip.control.parts": "flip.monitoring.parts",
    "flip.control.status": "flip.monitoring.status",
    "flip.control.troubles": "flip.monitoring.problems",
    "flip.control.whereabouts": "flip.control.socket_discovery",
    "flip.demo.audience": "flip.demo.reporting",
    "flip.demo.leash": "flip.demo.supervised",
    "flip.demo.performance": "flip.demo.session",
    "flip.demo.story": "flip.demo.scenario",
    "flip.demo.walk": "flip.demo.steps",
    "flip.demo.workplace": "flip.demo.workspace",
    "flip.exclusive.asking": "flip.exclusive.lease_client",
    "flip.exclusive.granting": "flip.exclusive.lease_server",
    "flip.exclusive.lots": "flip.exclusive.renewal_batches",
    "flip.exclusive.numbers": "flip.exclusive.claim_numbers",
    "flip.exclusive.post": "flip.exclusive.transport",
    "flip.exclusive.right": "flip.exclusive.lease_permit",
    "flip.exclusive.silence": "flip.exclusive.hold_down",
    "flip.exclusive.timers": "flip.adapters.timers",
    "flip.guard.sentry": "flip.guard.core",
    "flip.guard.shift": "flip.guard.handle",
    "flip.guard.standin": "flip.guard.fallback",
    "flip.guard.turn": "flip.guard.lock",
    "flip.guard.watch": "flip.guard.takeover",
    "flip.holdings.address": "flip.addresses",
    "flip.holdings.address.addresses": "flip.addresses.service",
    "flip.holdings.address.announcer": "flip.addresses.announcer",
    "flip.holdings.address.assignment": "flip.addresses.managed",
    "flip.holdings.address.conflicts": "flip.addresses.conflicts",
    "flip.holdings.address.dispatch": "flip.addresses.provider",
    "flip.holdings.address.guard": "flip.addresses.guard",
    "flip.holdings.address.kept": "flip.addresses.managed",
    "flip.holdings.address.lifetimes": "flip.addresses.lifetimes",
    "flip.holdings.address.links": "flip.addresses.links",
    "flip.holdings.address.orphans": "flip.addresses.lease_wait",
    "flip.holdings.address.provider": "flip.addresses.provider",
    "flip.holdings.address.repair": "flip.addresses.repair",
    "flip.holdings.address.upkeep": "flip.addresses.maintainer",
    "flip.holdings.attempts": "flip.reconciler.attempts",
    "flip.holdings.book": "flip.reconciler.resource_table",
    "flip.holdings.call": "flip.programs.call",
    "flip.holdings.checks": "flip.checks",
    "flip.holdings.checks.deadline": "flip.checks.tcp",
    "flip.holdings.checks.health": "flip.checks.health",
    "flip.holdings.checks.http": "flip.checks.http",
    "flip.holdings.checks.names": "flip.checks.resolver",
    "flip.holdings.checks.prober": "flip.checks.prober",
    "flip.holdings.checks.probes": "flip.checks.probes",
    "flip.holdings.checks.tcp": "flip.checks.tcp",
    "flip.holdings.child": "flip.programs.child",
    "flip.holdings.commits": "flip.journal.grant_store",
    "flip.holdings.course": "flip.programs.groups",
    "flip.holdings.decision": "flip.reconciler.decision",
    "flip.holdings.departure": "flip.reconciler.shutdown",
    "flip.holdings.difference": "flip.reconciler.alarms",
    "flip.holdings.disk": "flip.journal.disk",
    "flip.holdings.distress": "flip.reconciler.alarms",
    "flip.holdings.division": "flip.reconciler.placement",
    "flip.holdings.due": "flip.reconciler.hook_queue",
    "flip.holdings.eligibility": "flip.reconciler.cluster_view",
    "flip.holdings.failback": "flip.reconciler.failback",
    "flip.holdings.fitness": "flip.reconciler.eligibility",
    "flip.holdings.flapping": "flip.reconciler.eligibility",
    "flip.holdings.gate": "flip.reconciler.readiness",
    "flip.holdings.grants": "flip.exclusive",
    "flip.holdings.grants.asking": "flip.exclusive.lease_client",
    "flip.holdings.grants.claimant": "flip.exclusive.claimant",
    "flip.holdings.grants.granting": "flip.exclusive.lease_server",
    "flip.holdings.grants.lease": "flip.exclusive.lease",
    "flip.holdings.grants.numbers": "flip.exclusive.claim_numbers",
    "flip.holdings.grants.permit": "flip.exclusive.permit",
    "flip.holdings.grants.post": "flip.exclusive.transport",
    "flip.holdings.grants.right": "flip.exclusive.lease_permit",
    "flip.holdings.grants.silence": "flip.exclusive.hold_down",
    "flip.holdings.grants.steps": "flip.exclusive.hold_down",
    "flip.holdings.grants.timers": "flip.adapters.timers",
    "flip.holdings.grants.voter": "flip.exclusive.voter",
    "flip.holdings.group": "flip.programs.runner",
    "flip.holdings.guard.channel": "flip.guard.channel",
    "flip.holdings.guard.daemon": "flip.guard.daemon",
    "flip.holdings.guard.forked": "flip.guard.forked",
    "flip.holdings.guard.interface": "flip.guard.interface",
    "flip.holdings.guard.launch": "flip.guard.core",
    "flip.holdings.guard.link": "flip.guard.link",
    "flip.holdings.guard.loop": "flip.guard.loop",
    "flip.holdings.guard.messages": "flip.guard.messages",
    "flip.holdings.guard.post": "flip.guard.running",
    "flip.holdings.guard.running": "flip.guard.running",
    "flip.holdings.guard.sentry": "flip.guard.core",
    "flip.holdings.guard.turn": "flip.guard.lock",
    "flip.holdings.guard.watch": "flip.guard.takeover",
    "flip.holdings.holding": "flip.reconciler.resource_table",
    "flip.holdings.hooks": "flip.programs.hooks",
    "flip.holdings.journal": "flip.journal.journal",
    "flip.holdings.keeper": "flip.reconciler.reconciler",
    "flip.holdings.last_word": "flip.reconciler.reannouncer",
    "flip.holdings.leftovers": "flip.reconciler.orphaned",
    "flip.holdings.lock": "flip.journal.disk",
    "flip.holdings.outlook": "flip.reconciler.cluster_view",
    "flip.holdings.output": "flip.programs.output",
    "flip.holdings.overlap": "flip.reconciler.overlap",
    "flip.holdings.pauses": "flip.programs.call",
    "flip.holdings.protection": "flip.programs.protection",
    "flip.holdings.register": "flip.journal.grant_store",
    "flip.holdings.roll": "flip.programs.running_hooks",
    "flip.holdings.runner": "flip.programs.runner",
    "flip.holdings.slots": "flip.reconciler.hook_queue",
    "flip.holdings.store": "flip.journal.store",
    "flip.holdings.system": "flip.reconciler.system",
    "flip.holdings.tally": "flip.reconciler.hook_log",
    "flip.holdings.verification": "flip.reconciler.verification",
    "flip.holdings.writer": "flip.journal.writer",
    "flip.hooks.again": "flip.hooks.reannounce",
    "flip.hooks.announce": "flip.kernel.arp_ndp.announcement",
    "flip.hooks.frames": "flip.kernel.arp_ndp.frames",
    "flip.hooks.secondaries": "flip.kernel.addressing.plans",
    "flip.hooks.tool": "flip.hooks.bsd",
    "flip.journal.register": "flip.journal.grant_store",
    "flip.keeper": "flip.reconciler",
    "flip.keeper.alarms": "flip.reconciler.alarms",
    "flip.keeper.attempts": "flip.reconciler.attempts",
    "flip.keeper.bulletin": "flip.reconciler.claim_batcher",
    "flip.keeper.cluster_view": "flip.reconciler.cluster_view",
    "flip.keeper.decision": "flip.reconciler.decision",
    "flip.keeper.departure": "flip.reconciler.shutdown",
    "flip.keeper.division": "flip.reconciler.placement",
    "flip.keeper.failback": "flip.reconciler.failback",
    "flip.keeper.fitness": "flip.reconciler.eligibility",
    "flip.keeper.handover": "flip.reconciler.handover",
    "flip.keeper.hearing": "flip.reconciler.claim_conflicts",
    "flip.keeper.holdings": "flip.reconciler.resource_table",
    "flip.keeper.hook_log": "flip.reconciler.hook_log",
    "flip.keeper.hook_queue": "flip.reconciler.hook_queue",
    "flip.keeper.keeper": "flip.reconciler.reconciler",
    "flip.keeper.last_word": "flip.reconciler.reannouncer",
    "flip.keeper.leftovers": "flip.reconciler.orphaned",
    "flip.keeper.quarantine": "flip.reconciler.quarantine",
    "flip.keeper.readiness": "flip.reconciler.readiness",
    "flip.keeper.situations": "flip.reconciler.situations",
    "flip.keeper.system": "flip.reconciler.system",
    "flip.keeper.transition": "flip.reconciler.transition",
    "flip.keeper.verification": "flip.reconciler.verification",
    "flip.kernel.anchors": "flip.kernel.addressing.anchors",
    "flip.kernel.announcement": "flip.kernel.arp_ndp.announcement",
    "flip.kernel.bulk": "flip.kernel.addressing.bulk",
    "flip.kernel.changes": "flip.kernel.addressing.changes",
    "flip.kernel.exchange": "flip.kernel.netlink.exchange",
    "flip.kernel.farewell": "flip.kernel.connection_reset",
    "flip.kernel.frames": "flip.kernel.arp_ndp.frames",
    "flip.kernel.headless": "flip.kernel.cooked_socket",
    "flip.kernel.macvlan_deletion": "flip.kernel.macvlan.deletion",
    "flip.kernel.macvlan_requests": "flip.kernel.macvlan.requests",
    "flip.kernel.macvlans": "flip.kernel.macvlan.devices",
    "flip.kernel.neighbours": "flip.kernel.arp_ndp.neighbours",
    "flip.kernel.order": "flip.kernel.addressing.order",
    "flip.kernel.packets": "flip.kernel.arp_ndp.packets",
    "flip.kernel.plans": "flip.kernel.addressing.plans",
    "flip.kernel.probe": "flip.kernel.arp_ndp.probe",
    "flip.kernel.queries": "flip.kernel.netlink.queries",
    "flip.kernel.questions": "flip.kernel.netlink.queries",
    "flip.kernel.renewing": "flip.kernel.addressing.renewing",
    "flip.kernel.route_plan": "flip.kernel.fib.route_plan",
    "flip.kernel.routes": "flip.kernel.fib.routes",
    "flip.kernel.routing": "flip.kernel.fib.routing",
    "flip.kernel.rtnetlink": "flip.kernel.netlink.rtnetlink",
    "flip.kernel.scope": "flip.kernel.addressing.scope",
    "flip.kernel.strangers": "flip.kernel.unmanaged",
    "flip.kernel.table": "flip.kernel.addressing.table",
    "flip.kernel.table_names": "flip.kernel.fib.table_names",
    "flip.kernel.ties": "flip.kernel.addressing.anchors",
    "flip.kernel.watch": "flip.kernel.addressing.watch",
    "flip.membership.contact": "flip.membership.quorum",
    "flip.membership.echo": "flip.membership.witness",
    "flip.membership.frames": "flip.membership.sync",
    "flip.membership.listening": "flip.membership.port",
    "flip.membership.own": "flip.membership.own_record",
    "flip.membership.pace": "flip.membership.triggered_probes",
    "flip.membership.ping_socket": "flip.membership.ping",
    "flip.membership.pulse": "flip.membership.health",
    "flip.membership.push": "flip.membership.dissemination",
    "flip.membership.reconciliation": "flip.membership.anti_entropy",
    "flip.membership.rotation": "flip.membership.rounds",
    "flip.membership.search": "flip.membership.triggered_probes",
    "flip.membership.sweep": "flip.membership.triggered_probes",
    "flip.membership.touch": "flip.membership.quorum",
    "flip.membership.unplanned": "flip.membership.triggered_probes",
    "flip.monitoring.check_status": "flip.monitoring.status_types",
    "flip.monitoring.startup": "flip.monitoring.systemd_reporter",
    "flip.notify": "flip.monitoring.notify",
    "flip.process.lines": "flip.process.output",
    "flip.process.log_format": "flip.process.output",
    "flip.process.memory": "flip.process.heap",
    "flip.process.orphans": "flip.process.reaper",
    "flip.process.places": "flip.process.preflight",
    "flip.proposing": "flip.reconfiguration.config_commands",
    "flip.realtime": "flip.process.realtime",
    "flip.reload": "flip.reconfiguration.reload",
    "flip.simulation.acquaintance": "flip.simulation.warm_start",
    "flip.simulation.agreed": "flip.simulation.host",
    "flip.simulation.faults.beliefs": "flip.simulation.faults.detector",
    "flip.simulation.invariants.rest": "flip.simulation.invariants.convergence",
    "flip.simulation.invariants.standings": "flip.simulation.invariants.eligibility",
    "flip.simulation.rehearsal": "flip.simulation.playback",
    "flip.simulation.schedules.haste": "flip.simulation.schedules.claim_races",
    "flip.simulation.schedules.siege": "flip.simulation.schedules.lease_faults",
    "flip.simulation.segment": "flip.simulation.environment",
    "flip.simulation.solitude": "flip.simulation.blind_view",
    "flip.simulation.surroundings": "flip.simulation.environment",
    "flip.wire.replay": "flip.wire.seal",
    "flip.wire.standing": "flip.wire.eligibility",
}
# Released path of a class, function or class member: its current name, or its path if it is
# in a different module.
RENAMED = {
    "flip.addresses.lifetimes.LATENESS": "flip.config.kernel_expiry.LATENESS",
    "flip.addresses.links.EligibilityReporter": "flip.adapters.eligibility.EligibilityReporter",
    "flip.addresses.service.UNREACHED": "flip.adapters.eligibility.UNREACHED",
    "flip.checks.health.FAILS": "flip.adapters.eligibility.FAILS",
    "flip.checks.health.HealthCheck.start_beside": "start_assuming",
    "flip.checks.health.PATIENCE": "flip.checks.check.STUCK_AFTER",
    "flip.checks.health.UNKNOWN": "flip.adapters.eligibility.UNKNOWN",
    "flip.config.per_server.restrict_order": "flip.adapters.server_references.restrict_order",
    "flip.exclusive.timers.Timers": "NamedTimers",
    "flip.monitoring.address_status.kept": "address_states",
    "flip.monitoring.membership_log.MembershipLogger.switch": "flip.adapters.config_source.switch",
    "flip.monitoring.membership_log.VOTES_TOLD": "SMALL_QUORUM",
    "flip.monitoring.move_causes.AILMENTS": "flip.adapters.eligibility.AILMENTS",
    "flip.reconciler.eligibility.Eligibility.admit": "flip.adapters.eligibility.admit",
    "flip.reconciler.eligibility.Eligibility.ailment": "advertised_cause",
    "flip.reconciler.eligibility.Eligibility.exclude": "flip.adapters.eligibility.exclude",
    "flip.reconciler.eligibility.Eligibility.excluded": "flip.adapters.eligibility.excluded",
    "flip.reconciler.eligibility.Eligibility.standing": "state",
    "flip.reconciler.eligibility.Eligibility.standings": "advertised_states",
    "flip.reconciler.eligibility.Eligibility.unfit": "flip.adapters.eligibility.unfit",
    "flip.reconciler.eligibility.FLAPPING": "flip.adapters.eligibility.FLAPPING",
    "flip.reconciler.eligibility.count_down": "note_voted_down",
    "flip.reconciler.failback.DRAINED": "flip.adapters.eligibility.DRAINED",
    "flip.reconciler.failback.Failback.away": "voted_down",
    "flip.reconciler.failback.Failback.heed": "member_changed",
    "flip.reconciler.failback.RETURNED": "flip.adapters.eligibility.RETURNED",
    "flip.reconciler.guard_supervisor.UNGUARDED": "flip.adapters.eligibility.UNGUARDED",
    "flip.reconciler.handover.Handover.heed": "claims_changed",
    "flip.reconciler.hook_queue.TURN": "TIME_SLICE",
    "flip.reconciler.orphaned.OrphanedResources.forsake": "drop",
    "flip.reconciler.orphaned.Overlap": "flip.reconciler.overlap.Overlap",
    "flip.reconciler.placement.SystemPlacement.deal": "compute_owners",
    "flip.reconciler.placement.SystemPlacement.deputed": "provisional",
    "flip.reconciler.quarantine.DISTRUSTED": "flip.reconciler.quarantine_states.DISTRUSTED",
    "flip.reconciler.quarantine.FAILING": "flip.adapters.eligibility.FAILING",
    "flip.reconciler.quarantine.LONGEST": "flip.reconciler.quarantine_states.LONGEST",
    "flip.reconciler.quarantine.PROVEN": "flip.reconciler.quarantine_states.PROVEN",
    "flip.reconciler.quarantine.Quarantine.forgive": "reset",
    "flip.reconciler.quarantine.Quarantine.lasts": "indefinite",
    "flip.reconciler.quarantine.Quarantine.try_with": "set_dry_run",
    "flip.reconciler.quarantine.SOONEST": "flip.reconciler.quarantine_states.SOONEST",
    "flip.reconciler.quarantine.Trial": "DryRunner",
    "flip.reconciler.quarantine.VANISHING": "flip.adapters.eligibility.VANISHING",
    "flip.reconciler.readiness.CANNOT_SETTLE": "flip.adapters.eligibility.CANNOT_SETTLE",
    "flip.reconciler.readiness.Readiness.in_touch": "has_quorum",
    "flip.reconciler.reannouncer.Reannouncer.heed": "member_changed",
    "flip.reconciler.reannouncer.Reannouncer.speak": "announce_conflicts",
    "flip.reconciler.reconciler.Reconciler.difference": "config_mismatch",
    "flip.reconciler.reconciler.Reconciler.forsake": "force_release",
    "flip.reconciler.resource_table.PLACE": "flip.reconciler.acquisitions.PLACE",
    "flip.reconfiguration.restart_command.RestartCommand": "flip.adapters.restart.RestartCommand",
    "flip.reconciler.situations.Situations.division": "placement",
    "flip.reconciler.system.SystemReconciler.division": "placement",
    "flip.reconciler.system.SystemReconciler.doubt": "claim_unsure",
    "flip.reconciler.system.SystemReconciler.forsake": "force_release",
    "flip.reconciler.system.SystemReconciler.heed": "claims_changed",
    "flip.reconciler.system.SystemReconciler.in_touch": "has_quorum",
    "flip.reconciler.system.SystemReconciler.look": "update",
    "flip.reconciler.verification.Verification.go_on": "run_hooks",
    "flip.reconfiguration.effects.outages": "flip.adapters.effects.outages",
    "flip.reconciler.readiness.INDULGENCE": "flip.reconciler.lifecycle.GRACE_PERIODS",
    "flip.reconciler.resource_table.ResourceTable.doubt": "claim_unsure",
    "flip.reconciler.resource_table.ResourceTable.look": "verify",
    "flip.reconciler.restart.RESTARTING": "flip.adapters.eligibility.RESTARTING",
    "flip.simulation.guard.guard_of": "flip.adapters.assembly.guard_of",
    "flip.simulation.hooks.HOOK_TIME": "flip.simulation.machine.HOOK_TIME",
    "flip.simulation.host.acceptor_store": "flip.adapters.assembly.acceptor_store",
    "flip.web.service.MANY": "MOST_OPEN",
    "flip.web.service.REST": "ACCEPT_PAUSE",
    "flip.web.service.RateLimitedFactory.entrance": "wrapped",
    "flip.wire.eligibility.UnhealthyReason": "ExclusionCause",
    "flip.addresses.addresses.Addresses": "AddressService",
    "flip.addresses.changes.NOT_THERE": "flip.adapters.kernel.NOT_THERE",
    "flip.addresses.changes.SUCCESS": "flip.kernel.addressing.plans.SUCCESS",
    "flip.addresses.conflicts.Conflicts": "ConflictDetector",
    "flip.addresses.exchange.Exchange": "KernelRequests",
    "flip.addresses.kept.Keeping": "ManagedAddresses",
    "flip.addresses.kept.Kept": "ManagedPoint",
    "flip.addresses.kept.Term": "LifetimeTerm",
    "flip.addresses.kept.Together": "LifetimeGroup",
    "flip.addresses.kernel.Observer": "AddressObserver",
    "flip.addresses.kernel.Put": "AddAddress",
    "flip.addresses.kernel.Remove": "RemoveAddress",
    "flip.addresses.links.Links": "LinkMonitor",
    "flip.addresses.links.Unfit": "flip.adapters.eligibility.EligibilityReporter",
    "flip.addresses.messages.Verdict": "RequestResult",
    "flip.addresses.orphans.Orphans": "LeaseWait",
    "flip.addresses.pace.Pace": "TimeSlicer",
    "flip.addresses.probe.Asked": "PendingProbes",
    "flip.addresses.provider.Dispatch": "HookDispatcher",
    "flip.addresses.renewals.Renewals": "RenewalScheduler",
    "flip.addresses.rtnetlink.AddressNews": "AddressMessage",
    "flip.addresses.rtnetlink.ETHERNET": "flip.adapters.kernel.ETHERNET",
    "flip.addresses.rtnetlink.LinkNews": "flip.kernel.netlink.link_messages.LinkMessage",
    "flip.addresses.strangers.Spot": "AddressLocation",
    "flip.addresses.strangers.Strangers": "UnmanagedAddressCheck",
    "flip.addresses.table.MAC_SIZE": "flip.adapters.kernel.MAC_SIZE",
    "flip.addresses.telling.Telling": "ChangeNotifier",
    "flip.addresses.trial.Trial": "AddressDryRun",
    "flip.addresses.upkeep.Upkeep": "AddressMaintainer",
    "flip.addresses.watch.Watch": "KernelWatch",
    "flip.agreement.agreement.Agreement": "ConsensusService",
    "flip.agreement.agreement.Agreement.attendance": "acceptor_set",
    "flip.agreement.agreement.Agreement.bereft": "majority_lost",
    "flip.agreement.agreement.SELDOM": "flip.consensus.catch_up.RETRY_TICKS",
    "flip.agreement.attendance.Attendance": "AcceptorSet",
    "flip.agreement.council.Council": "Paxos",
    "flip.agreement.council.LIMIT": "flip.consensus.proposer.LIMIT",
    "flip.agreement.council.LONGEST_PAUSE": "flip.consensus.proposer.LONGEST_PAUSE",
    "flip.agreement.council.PAUSE": "flip.consensus.proposer.PAUSE",
    "flip.agreement.council.Ruling": "Outcome",
    "flip.agreement.following.Following": "RevisionApplier",
    "flip.agreement.following.Following.untimely": "blockers",
    "flip.agreement.history.History": "RevisionHistory",
    "flip.agreement.ledger.Ledger": "AcceptorStore",
    "flip.agreement.ledger.LedgerPage": "AcceptorState",
    "flip.agreement.loaded.Loaded": "ActiveConfig",
    "flip.agreement.successors.anew": "forced_revision",
    "flip.agreement.voters.untimely": "blockers",
    "flip.allocation.topology.Divide": "PlacementFunction",
    "flip.allocation.wishes.Wishes": "PlacementPreferences",
    "flip.checks.health.Findings": "CheckResults",
    "flip.checks.http.FAREWELL": "LIFETIME",
    "flip.checks.names.Names": "ThreadedResolver",
    "flip.checks.tcp.Conversation": "SendExpectProtocol",
    "flip.cli.drain.ask": "flip.adapters.cli.ask",
    "flip.cli.join.FILE": "flip.config.paths.SYSTEM_FILE",
    "flip.cli.orders.Order": "NodeCommand",
    "flip.cli.plan.Case": "PlanScenario",
    "flip.cli.simulate.EPILOG": "NOTES",
    "flip.cli.simulation_input.Input": "SimulationInput",
    "flip.cli.simulation_input.LONGEST": "flip.simulation.faults.notation.LONGEST",
    "flip.config.document.EXCERPT": "flip.config.parsing.syntax.EXCERPT",
    "flip.config.document.Unreadable": "UnparsableDocument",
    "flip.config.encoding.NoText": "UndecodableFile",
    "flip.config.fit.Check": "flip.adapters.config.Check",
    "flip.config.fit.Schema": "flip.adapters.config.Schema",
    "flip.config.fit.has_repeated_texts": "flip.adapters.config.has_repeated_texts",
    "flip.config.parts.Parts": "PartialDocument",
    "flip.config.places.Fault": "ValidationIssue",
    "flip.config.places.Guesses": "Suggestions",
    "flip.config.places.Misfit": "ValidationIssue",
    "flip.config.places.Path": "JsonPath",
    "flip.config.routes.FIRST_METRIC": "flip.config.sections.route_syntax.FIRST_METRIC",
    "flip.config.routes.HIGHEST": "flip.config.sections.route_syntax.HIGHEST",
    "flip.config.routes.Network": "flip.config.sections.route_syntax.Network",
    "flip.config.routes.ON_LINK": "flip.config.sections.route_syntax.ON_LINK",
    "flip.config.routes.OTHER_WORDS": "flip.config.sections.route_syntax.OTHER_WORDS",
    "flip.config.routes.ROUTE": "flip.config.sections.route_syntax.ROUTE",
    "flip.config.routes.RULE": "flip.config.sections.route_syntax.RULE",
    "flip.config.shape.validator": "flip.adapters.config.validator",
    "flip.config.values.Companion": "RouteOrRule",
    "flip.control.causes.Causes": "MoveCauses",
    "flip.control.chronicle.Chronicle": "MembershipLogger",
    "flip.control.events.Follower": "EventSubscriber",
    "flip.control.events_alarms.AlarmEvents": "AlarmRegistry",
    "flip.control.moves.Moves": "MoveTracker",
    "flip.control.moves.NAMED": "flip.monitoring.move_messages.NAMED",
    "flip.control.moves.SHORTEST": "flip.monitoring.move_messages.SHORTEST",
    "flip.control.parts.NodeParts.agreement": "consensus",
    "flip.control.parts.NodeParts.chronicle": "membership_log",
    "flip.control.parts.NodeParts.granting": "lease_server",
    "flip.control.parts.NodeParts.keeper": "reconciler",
    "flip.control.parts.Parts": "NodeParts",
    "flip.control.parts.Parts.chronicle": "membership_log",
    "flip.control.parts.Parts.granting": "lease_server",
    "flip.control.parts.Parts.keeper": "reconciler",
    "flip.control.server.PATIENCE": "CLIENT_TIMEOUT",
    "flip.control.socket_discovery.leave_link": "create_link",
    "flip.control.socket_discovery.look": "discover",
    "flip.control.whereabouts.Whereabouts": "DiscoveredSockets",
    "flip.demo.audience.Audience": "DemoReporter",
    "flip.demo.audience.Moment": "DemoEvent",
    "flip.demo.performance.Ending": "DemoOutcome",
    "flip.demo.performance.Outcome": "DemoOutcome",
    "flip.demo.performance.Theatre": "DemoDisplay",
    "flip.demo.relay.Link": "Relay",
    "flip.demo.walk.Walk": "ScenarioRunner",
    "flip.demo.workplace.Workplace": "Workspace",
    "flip.exclusive.asking.Asking": "LeaseClient",
    "flip.exclusive.claimant.Gain": "LeaseExtension",
    "flip.exclusive.granting.Granting": "LeaseServer",
    "flip.exclusive.lease.Terms": "LeaseTerms",
    "flip.exclusive.lots.Lot": "RenewalBatch",
    "flip.exclusive.lots.Lots": "RenewalBatches",
    "flip.exclusive.numbers.Numbers": "ClaimNumberSource",
    "flip.exclusive.permit.Free": "UnrestrictedPermit",
    "flip.exclusive.post.Post": "LeaseTransport",
    "flip.exclusive.right.Right": "LeasePermit",
    "flip.exclusive.silence.Silence": "VoterHoldDown",
    "flip.exclusive.silence.Steps": "ClockJumpDetector",
    "flip.exclusive.voter.Award": "PendingGrant",
    "flip.guard.interface.Condition": "GuardHealth",
    "flip.guard.interface.LetGo": "ForcedRelease",
    "flip.guard.interface.Stage": "ReleaseStage",
    "flip.guard.running.Running": "RunningCall",
    "flip.guard.sentry.Sentry": "GuardCore",
    "flip.guard.shift.Shift": "GuardHandle",
    "flip.guard.standin.StandIn": "FallbackGuard",
    "flip.guard.turn.FileTurn": "GuardLock",
    "flip.guard.watch.Left": "OrphanedHook",
    "flip.guard.watch.PlaceInLine": "LockWaiter",
    "flip.guard.watch.Turn": "TakeoverLock",
    "flip.holdings.address.addresses.Addresses": "AddressService",
    "flip.holdings.address.conflicts.Conflicts": "ConflictDetector",
    "flip.holdings.address.dispatch.Dispatch": "HookDispatcher",
    "flip.holdings.address.kept.Keeping": "ManagedAddresses",
    "flip.holdings.address.kept.Kept": "ManagedPoint",
    "flip.holdings.address.lifetimes.Lifetimes.lease": "flip.adapters.addresses.lease",
    "flip.holdings.address.links.Links": "LinkMonitor",
    "flip.holdings.address.links.Unfit": "flip.adapters.eligibility.EligibilityReporter",
    "flip.holdings.address.orphans.Orphans": "LeaseWait",
    "flip.holdings.address.upkeep.RENEWALS": "flip.addresses.lifetimes.RENEWALS",
    "flip.holdings.address.upkeep.Upkeep": "AddressMaintainer",
    "flip.holdings.address.upkeep.WORTH": "flip.addresses.renewals.WORTH",
    "flip.holdings.book.Book": "ResourceTable",
    "flip.holdings.checks.health.Condition": "CheckResults",
    "flip.holdings.checks.names.Names": "ThreadedResolver",
    "flip.holdings.checks.probes.Probe": "CheckProbe",
    "flip.holdings.commits.Commits": "GroupCommit",
    "flip.holdings.course.Course": "GroupCall",
    "flip.holdings.difference.Difference": "ConfigMismatchAlarm",
    "flip.holdings.distress.Distress": "NoHealthyNodeAlarm",
    "flip.holdings.division.Division": "SystemPlacement",
    "flip.holdings.due.Due": "UniqueQueue",
    "flip.holdings.eligibility.Way": "PlacementMode",
    "flip.holdings.fitness.Fitness": "Eligibility",
    "flip.holdings.gate.Gate": "Readiness",
    "flip.holdings.grants.asking.Asking": "LeaseClient",
    "flip.holdings.grants.granting.Granting": "LeaseServer",
    "flip.holdings.grants.lease.Terms": "LeaseTerms",
    "flip.holdings.grants.numbers.Numbers": "ClaimNumberSource",
    "flip.holdings.grants.permit.Free": "UnrestrictedPermit",
    "flip.holdings.grants.post.Post": "LeaseTransport",
    "flip.holdings.grants.right.Right": "LeasePermit",
    "flip.holdings.grants.silence.Silence": "VoterHoldDown",
    "flip.holdings.grants.steps.Steps": "ClockJumpDetector",
    "flip.holdings.grants.voter.Award": "PendingGrant",
    "flip.holdings.guard.daemon.Link": "GuardLink",
    "flip.holdings.guard.interface.Condition": "GuardHealth",
    "flip.holdings.guard.interface.LetGo": "ForcedRelease",
    "flip.holdings.guard.interface.Stage": "ReleaseStage",
    "flip.holdings.guard.messages.Ping": "GuardPing",
    "flip.holdings.guard.messages.Pong": "GuardPong",
    "flip.holdings.guard.post.Post": "GuardedPoint",
    "flip.holdings.guard.running.DESPAIR": "flip.programs.escalation.GRACE",
    "flip.holdings.guard.running.Hooks": "HookStarter",
    "flip.holdings.guard.running.Running": "RunningCall",
    "flip.holdings.guard.sentry.Sentry": "GuardCore",
    "flip.holdings.guard.turn.FileTurn": "GuardLock",
    "flip.holdings.guard.watch.Turn": "TakeoverLock",
    "flip.holdings.guard.watch.Watch": "LockWaiter",
    "flip.holdings.holding.trouble": "flip.adapters.programs.trouble",
    "flip.holdings.keeper.CANNOT_SETTLE": "flip.adapters.eligibility.CANNOT_SETTLE",
    "flip.holdings.keeper.FAILING": "flip.adapters.eligibility.FAILING",
    "flip.holdings.keeper.Keeper": "Reconciler",
    "flip.holdings.keeper.Keeper.distress": "no_healthy_node",
    "flip.holdings.keeper.Keeper.fitness": "eligibility",
    "flip.holdings.keeper.Keeper.gate": "readiness",
    "flip.holdings.keeper.Keeper.leftovers": "orphaned",
    "flip.holdings.keeper.Keeper.outlook": "cluster_view",
    "flip.holdings.last_word.LastWord": "Reannouncer",
    "flip.holdings.leftovers.Leftovers": "OrphanedResources",
    "flip.holdings.outlook.Outlook": "ClusterView",
    "flip.holdings.outlook.Rivals": "RivalClaims",
    "flip.holdings.register.Register": "GrantStore",
    "flip.holdings.roll.Roll": "RunningHooks",
    "flip.holdings.runner.GRACE": "flip.programs.escalation.GRACE",
    "flip.holdings.slots.Slots": "HookQueue",
    "flip.holdings.slots.Urgency": "HookPriority",
    "flip.holdings.store.Store.forget": "flip.adapters.journal.forget",
    "flip.holdings.system.SystemKeeper": "SystemReconciler",
    "flip.holdings.tally.Tally": "HookLog",
    "flip.hooks.announce.ETHERNET": "flip.adapters.kernel.ETHERNET",
    "flip.hooks.announce.frames_for": "flip.adapters.kernel.frames_for",
    "flip.hooks.failure.CAPABILITIES": "flip.kernel.capabilities.CAPABILITIES",
    "flip.hooks.failure.Failure": "HookError",
    "flip.hooks.secondaries.CONF": "flip.config.loading.INTERFACES",
    "flip.journal.grant_store.Elsewhere": "InThread",
    "flip.journal.register.Commits": "GroupCommit",
    "flip.journal.register.Register": "GrantStore",
    "flip.journal.store.About": "EventDetails",
    "flip.journal.store.Trust": "QuarantineRecord",
    "flip.keeper.alarms.Difference": "ConfigMismatchAlarm",
    "flip.keeper.alarms.Distress": "NoHealthyNodeAlarm",
    "flip.keeper.attempts.End": "AttemptResult",
    "flip.keeper.bulletin.Bulletin": "ClaimBatcher",
    "flip.keeper.cluster_view.Rivals": "RivalClaims",
    "flip.keeper.cluster_view.Way": "PlacementMode",
    "flip.keeper.division.Division": "SystemPlacement",
    "flip.keeper.fitness.Fitness": "Eligibility",
    "flip.keeper.hearing.Hearing": "ClaimConflictCheck",
    "flip.keeper.holdings.Book": "ResourceTable",
    "flip.keeper.hook_queue.Due": "UniqueQueue",
    "flip.keeper.hook_queue.NextTurn": "PassScheduler",
    "flip.keeper.hook_queue.Urgency": "HookPriority",
    "flip.keeper.keeper.Keeper": "Reconciler",
    "flip.keeper.keeper.Keeper.distress": "no_healthy_node",
    "flip.keeper.keeper.Keeper.fitness": "eligibility",
    "flip.keeper.keeper.Keeper.leftovers": "orphaned",
    "flip.keeper.last_word.LastWord": "Reannouncer",
    "flip.keeper.leftovers.Leftovers": "OrphanedResources",
    "flip.keeper.situations.Situations.hearing": "conflict_check",
    "flip.keeper.situations.has_hearings": "checks_conflicts",
    "flip.keeper.system.SystemKeeper": "SystemReconciler",
    "flip.kernel.farewell.Farewell": "ConnectionResetter",
    "flip.kernel.frames.Headless": "CookedFrame",
    "flip.kernel.interface.Notice": "AnnouncementKind",
    "flip.kernel.interface.Put": "AddAddress",
    "flip.kernel.interface.Remove": "RemoveAddress",
    "flip.kernel.macvlans.SETTINGS": "flip.adapters.macvlans.SETTINGS",
    "flip.kernel.probe.Asked": "PendingProbes",
    "flip.kernel.questions.Question": "NetlinkQuery",
    "flip.kernel.questions.Repetition": "UnacknowledgedBatch",
    "flip.kernel.readers.Turns": "TimeSlicer",
    "flip.kernel.renewing.Renewing": "BulkRenewer",
    "flip.kernel.routes.LINK": "flip.kernel.fib.routing.LINK",
    "flip.kernel.routes.TO_TABLE": "UNICAST",
    "flip.kernel.routes.UNIVERSE": "flip.kernel.fib.routing.UNIVERSE",
    "flip.kernel.rtnetlink.AddressNews": "AddressMessage",
    "flip.kernel.rtnetlink.LinkMessage": "flip.kernel.netlink.link_messages.LinkMessage",
    "flip.kernel.rtnetlink.LinkNews": "flip.kernel.netlink.link_messages.LinkMessage",
    "flip.kernel.rtnetlink.read_link": "flip.kernel.netlink.link_messages.read_link",
    "flip.kernel.rtnetlink.read_new_link": "flip.kernel.netlink.link_messages.read_new_link",
    "flip.kernel.scope.lacking_for_macvlan": "flip.adapters.macvlans.lacking_for_macvlan",
    "flip.kernel.table.Table.ties": "anchor_index",
    "flip.kernel.ties.Ties": "AnchorIndex",
    "flip.kernel.watch.Telling": "ChangeNotifier",
    "flip.membership.contact.Contact": "QuorumTracker",
    "flip.membership.detector.Questions": "ProbeTransport",
    "flip.membership.dissemination.Push": "GossipBatcher",
    "flip.membership.health.Pulse": "LagMonitor",
    "flip.membership.icmp.Reply": "EchoReply",
    "flip.membership.listening.Listening": "NodeSockets",
    "flip.membership.pace.Pace": "ProbeRateLimiter",
    "flip.membership.ping.Ping": "Pinger",
    "flip.membership.pulse.Pulse": "LagMonitor",
    "flip.membership.push.Push": "GossipBatcher",
    "flip.membership.reconciliation.Reconciliation": "AntiEntropy",
    "flip.membership.search.Search": "PeerSearch",
    "flip.membership.service.Membership.contact": "quorum_tracker",
    "flip.membership.service.Membership.pulse": "lag_monitor",
    "flip.membership.service.Membership.touch": "quorum_tracker",
    "flip.membership.touch.Touch": "QuorumTracker",
    "flip.membership.unplanned.Pace": "ProbeRateLimiter",
    "flip.membership.unplanned.Search": "PeerSearch",
    "flip.membership.witness.Witness": "Witnesses",
    "flip.monitoring.move_causes.DIVIDED": "RECOMPUTED",
    "flip.monitoring.move_causes.MoveCauses.of_plan": "of_placement",
    "flip.monitoring.move_causes.NOBODY_HAD_IT": "VACANT",
    "flip.monitoring.move_causes.VOTERS_TOLD": "VOTERS_NAMED",
    "flip.monitoring.move_causes.WORDS": "STATE_CAUSES",
    "flip.monitoring.notify.LAST_WORDS": "STOP_TIMEOUT",
    "flip.monitoring.notify.PAUSE": "flip.programs.queue.DELAY",
    "flip.monitoring.parts.NodeParts.grants": "lease_client",
    "flip.monitoring.parts.NodeParts.silence": "hold_down",
    "flip.monitoring.problems.Answer": "NodeStatus",
    "flip.monitoring.problems.OUTCAST": "IGNORED_BY_PEERS",
    "flip.monitoring.problems.Trouble": "NodeProblem",
    "flip.monitoring.problems.there": "online_count",
    "flip.monitoring.problems.troubles": "find_problems",
    "flip.node.STATE_HOOK_GRACE": "flip.adapters.shutdown.STATE_HOOK_GRACE",
    "flip.reconciler.shutdown.GOOD_BYES": "LEAVE_MESSAGES",
    "flip.reconciler.shutdown.RELEASE_LIMIT": "flip.reconciler.releases.RETRY_WINDOW",
    "flip.reconciler.shutdown.leave": "flip.adapters.shutdown.leave",
    "flip.node.UNGUARDED": "flip.reconciler.guard_supervisor.UNGUARDED",
    "flip.notify.LONGEST": "flip.programs.resources.LONGEST",
    "flip.reconciler.alarms.DONE": "CONSEQUENCES",
    "flip.reconciler.attempts.VAIN": "NEVER_LIVE_FAILURES",
    "flip.reconciler.candidates.stays_with": "retaining_node",
    "flip.reconciler.claim_batcher.ClaimBatcher.is_due": "should_publish",
    "flip.reconciler.claim_conflicts.ClaimConflictCheck.look": "observe",
    "flip.reconciler.claim_conflicts.ClaimConflictCheck.over": "is_complete",
    "flip.reconciler.claim_conflicts.PLANS": "PLACEMENTS",
    "flip.reconciler.cluster_view.ClusterView.divided": "mismatch_persists",
    "flip.reconciler.cluster_view.ClusterView.hinder": "add_obstacle",
    "flip.reconciler.cluster_view.ClusterView.hindrance": "obstacle_rivals",
    "flip.reconciler.cluster_view.ClusterView.spare": "able_to_serve",
    "flip.reconciler.cluster_view.ClusterView.standings": "eligibility_states",
    "flip.reconciler.cluster_view.HINDERED": "OBSTRUCTED",
    "flip.reconciler.cluster_view.PlacementMode": "flip.reconciler.candidates.PlacementMode",
    "flip.reconciler.cluster_view.decisive": "decision_fields",
    "flip.reconciler.cluster_view.stays_with": "flip.reconciler.candidates.stays_with",
    "flip.notify.Teller": "EventRunner",
    "flip.process.lines.is_journal": "flip.process.systemd.is_journal",
    "flip.process.output.PATIENCE": "FLUSH_TIMEOUT",
    "flip.process.preflight.answers": "is_listening",
    "flip.process.preflight.complaints": "problems",
    "flip.process.realtime.complaint": "problem",
    "flip.process.reaper.FIRST": "INIT_PID",
    "flip.process.reaper.adopt": "start_reaping",
    "flip.process.signals.LAST_WORDS": "FLUSH_TIMEOUT",
    "flip.process.signals.SAME_WISH": "REPEAT_WINDOW",
    "flip.proposing.Proposing": "ConfigCommands",
    "flip.simulation.agreed.SimulatedFile": "SimulatedHost",
    "flip.simulation.agreed.ledger": "acceptor_store",
    "flip.simulation.checks.Ailing": "flip.simulation.machine.FailingSystems",
    "flip.simulation.daemon.Daemon": "SimulatedNode",
    "flip.simulation.faults.beliefs.Mistrust": "BlindDetector",
    "flip.simulation.faults.clocks.Step": "ClockStep",
    "flip.simulation.faults.processes.Kill": "Sigkill",
    "flip.simulation.faults.schedule.schedule": "schedule_faults",
    "flip.simulation.hooks.Hooks": "SimulatedHooks",
    "flip.simulation.kernel.SimulatedRoutes.there": "installed",
    "flip.simulation.invariants.Diagnosed": "FailureDetected",
    "flip.simulation.invariants.Heirs": "LiveNextOwner",
    "flip.simulation.invariants.Lapsed": "LeaseExpiry",
    "flip.simulation.invariants.Obeyed": "DrainHonoured",
    "flip.simulation.invariants.PutBack": "AddressRestored",
    "flip.simulation.invariants.Regained": "RegainAfterStall",
    "flip.simulation.invariants.Remembered": "ClaimsPersisted",
    "flip.simulation.invariants.Returned": "FailbackRespected",
    "flip.simulation.invariants.Spared": "HealthyOwnerKept",
    "flip.simulation.invariants.Stays": "NoNeedlessMove",
    "flip.simulation.invariants.Truth": "GroundTruth",
    "flip.simulation.invariants.Undisturbed": "LeaseStability",
    "flip.simulation.invariants.Waited": "WaitForLease",
    "flip.simulation.invariants.addresses.Lapsed": "LeaseExpiry",
    "flip.simulation.invariants.addresses.PutBack": "AddressRestored",
    "flip.simulation.invariants.addresses.Regained": "RegainAfterStall",
    "flip.simulation.invariants.addresses.Waited": "WaitForLease",
    "flip.simulation.invariants.claims.Remembered": "ClaimsPersisted",
    "flip.simulation.invariants.eligibility.FailbackRespected": (
        "flip.simulation.invariants.failback.FailbackRespected"
    ),
    "flip.simulation.invariants.isolation.Heirs": "LiveNextOwner",
    "flip.simulation.invariants.leases.Undisturbed": "LeaseStability",
    "flip.simulation.invariants.rest.Patience": "ConvergenceLimit",
    "flip.simulation.invariants.rest.Rest": "Convergence",
    "flip.simulation.invariants.standings.Diagnosed": "FailureDetected",
    "flip.simulation.invariants.standings.Obeyed": "DrainHonoured",
    "flip.simulation.invariants.standings.Returned": (
        "flip.simulation.invariants.failback.FailbackRespected"
    ),
    "flip.simulation.invariants.standings.Spared": "HealthyOwnerKept",
    "flip.simulation.invariants.standings.Stays": "NoNeedlessMove",
    "flip.simulation.invariants.truth.Truth": "GroundTruth",
    "flip.simulation.lifetimes.Lifetimes": "SimulatedLifetimes",
    "flip.simulation.machine.Ailing": "FailingSystems",
    "flip.simulation.machine.Machine.recorded": "flip.adapters.simulation.recorded",
    "flip.simulation.observer.Observer": "WorldObserver",
    "flip.simulation.rehearsal.Rehearsal": "RecordedRun",
    "flip.simulation.repetition.Spread": "AnswerDistribution",
    "flip.simulation.repetition.Spreads": "RepeatedRuns",
    "flip.simulation.report.answers.Casualty": "NodeFailure",
    "flip.simulation.report.answers.Failure": "NodeFailure",
    "flip.simulation.report.recording.HookRun": "HookChange",
    "flip.simulation.report.recording.Life": "ProcessState",
    "flip.simulation.report.recording.Recording.contact": "has_quorum",
    "flip.simulation.report.recording.Word": "EligibilityChange",
    "flip.simulation.schedules.Outcome": "ScheduleResult",
    "flip.simulation.schedules.campaign.Failure": "BrokenSchedule",
    "flip.simulation.schedules.play.Outcome": "ScheduleResult",
    "flip.simulation.schedules.play.mend": "clear_faults",
    "flip.simulation.segment.Segment": "Environment",
    "flip.simulation.solitude.Alone": "BlindView",
    "flip.simulation.streams.Listener": "flip.simulation.network.Listener",
    "flip.simulation.surroundings.Surroundings": "Environment",
    "flip.web.connection.Connection.stay": "become_stream",
    "flip.web.connection.Delivery": "ResponseProducer",
    "flip.web.connection.Endless": "StreamingResponse",
    "flip.web.connection.PATIENCE": "CLIENT_TIMEOUT",
    "flip.web.connection.Reading": "ApiRequest",
    "flip.web.events.BEAT": "HEARTBEAT",
    "flip.web.metrics.MoveCounter.heed": "count",
    "flip.web.metrics.Status": "NodeStatus",
    "flip.web.response.Sparing": "TimedCache",
    "flip.allocation.default_owners.rehome": "assign_default_owners",
    "flip.allocation.preferences.NO_WISHES": "NO_PREFERENCES",
    "flip.allocation.preferences.divide": "weighted_shard",
    "flip.allocation.preferences.wishes": "preferences_of",
    "flip.allocation.topology.Division": "Placement",
    "flip.allocation.topology.Topology.divide": "flip.adapters.allocation.divide",
    "flip.consensus.acceptor.Acceptor.told": "exchange_revision",
    "flip.consensus.acceptor.unwritten": "log_write_failure",
    "flip.consensus.acceptor_set.AcceptorSet.runs": "active",
    "flip.consensus.acceptor_store.AcceptorStore.elsewhere": "in_thread",
    "flip.consensus.acceptor_store.AcceptorStore.page": "state",
    "flip.consensus.applier.OUT": "REMOVED",
    "flip.consensus.applier.RevisionApplier.say": "raise_alarm",
    "flip.consensus.catch_up.RevisionCatchUp.beat": "tick",
    "flip.consensus.catch_up.SELDOM": "RETRY_TICKS",
    "flip.consensus.default_owners.at_home": "default_owners_after",
    "flip.consensus.paxos.Paxos.in_force": "committed",
    "flip.consensus.paxos.silent": "ignore_no_response",
    "flip.consensus.paxos.unwritten": "flip.consensus.acceptor.log_write_failure",
    "flip.consensus.proposer.silent": "ignore_no_response",
    "flip.consensus.service.BEAT": "TICK",
    "flip.consensus.service.ConsensusService.page": "state",
    "flip.consensus.service.ConsensusService.trouble": "problem",
    "flip.consensus.service.HASTE": "FETCH_DELAY",
    "flip.membership.anti_entropy.AntiEntropy.look": "start_due",
    "flip.membership.datagram.COMPLAINT_PAUSE": "LOG_PAUSE",
    "flip.membership.datagram.GossipProtocol.speaks": "peer_version",
    "flip.membership.datagram.news_room": "piggyback_room",
    "flip.membership.detector.Detector.ask_anew": "probe_all_again",
    "flip.membership.detector.Detector.ask_somebody": "ping_unreachable",
    "flip.membership.detector.Detector.hear_out": "probe_unacknowledged",
    "flip.membership.detector.Detector.sign_of_life": "heard_from",
    "flip.membership.exchange.ERRANDS": "MAX_INDIRECT_PROBES",
    "flip.membership.health.Health.stretch": "multiplier",
    "flip.membership.member.Member.garbled": "has_malformed_claims",
    "flip.membership.member.Member.heard": "reported_incarnation",
    "flip.membership.member.spoken": "voter_names",
    "flip.membership.port.TURN": "TIME_SLICE",
    "flip.membership.quorum.QuorumTracker.in_touch": "has_quorum",
    "flip.membership.quorum.QuorumTracker.in_touch_since": "quorum_since",
    "flip.membership.quorum.QuorumTracker.last_ack": "last_direct_ack",
    "flip.membership.quorum.QuorumTracker.last_sign": "last_direct_reply",
    "flip.membership.quorum.QuorumTracker.last_word": "last_any_ack",
    "flip.membership.quorum.QuorumTracker.parted": "member_left",
    "flip.membership.quorum.QuorumTracker.settled": "ready",
    "flip.membership.quorum.QuorumTracker.signed": "replied",
    "flip.membership.quorum.QuorumTracker.signs_since": "replies_since",
    "flip.membership.quorum.QuorumTracker.unheard": "unacknowledged",
    "flip.membership.quorum.QuorumTracker.vouched": "mark_reachable",
    "flip.membership.roster.Roster.buried": "voted_down_incarnation",
    "flip.membership.roster.Roster.on_buried": "on_voted_down",
    "flip.membership.service.Membership.check_pulse": "check_stall",
    "flip.membership.service.Membership.in_touch": "has_quorum",
    "flip.membership.service.Membership.on_doubled": "on_duplicate",
    "flip.membership.service.Membership.on_found_down": "on_voted_down",
    "flip.membership.service.Membership.on_touch": "on_quorum_change",
    "flip.membership.service.Membership.settled": "ready",
    "flip.membership.service.Membership.tell": "push_soon",
    "flip.membership.triggered_probes.PeerSearch.follow": "update",
    "flip.membership.triggered_probes.Sweep.doubt": "start",
    "flip.tap.Daemon": "flip.daemon.Daemon",
    "flip.tap.use_monotonic_clock": "flip.process.reactor.use_monotonic_clock",
    "flip.wire.eligibility.ailment": "exclusion_cause",
    "flip.wire.eligibility.encode_standings": "encode_eligibility",
    "flip.wire.eligibility.standing": "eligibility_state",
    "flip.wire.messages.CouncilAnswer": "ConsensusResponse",
    "flip.wire.messages.CouncilQuestion": "ConsensusRequest",
    "flip.wire.messages.Matter": "RequestType",
    "flip.wire.seal.Channel": "Transport",
    "flip.wire.seal.LIVES": "KEPT_RUNS",
    "flip.wire.seal.Seal.speak": "set_version",
    "flip.wire.seal.Seal.spoken": "version_for",
    "flip.wire.seal.derive": "flip.adapters.wire.derive",
    "flip.wire.standing.Ailment": "ExclusionCause",
    "flip.wire.standing.Standing": "EligibilityState",
}
# Released path of a function or method: {released keyword: current keyword}.
ARGUMENTS = {
    "flip.addresses.addresses.Addresses.start": {"keeper": "reconciler"},
    "flip.addresses.links.Links.__init__": {"fitness": "eligibility"},
    "flip.addresses.renewals.Renewals.__init__": {"upkeep": "maintainer"},
    "flip.addresses.repair.Repair.__init__": {"upkeep": "maintainer"},
    "flip.agreement.agreement.Agreement.__init__": {"ledger": "acceptor_store"},
    "flip.agreement.attendance.Attendance.__init__": {"ledger": "acceptor_store"},
    "flip.agreement.council.Council.__init__": {"ledger": "acceptor_store"},
    "flip.agreement.following.Following.__init__": {
        "ledger": "acceptor_store",
        "attendance": "acceptor_set",
    },
    "flip.agreement.steps.next_step": {"attendance": "acceptor_set"},
    "flip.allocation.default_owners.rehome": {"wishes": "preferences"},
    "flip.allocation.preferences.divide": {"wishes": "preferences"},
    "flip.allocation.topology.Topology.__init__": {"divide": "place"},
    "flip.allocation.topology.failover": {"wishes": "preferences"},
    "flip.allocation.topology.replicate": {"wishes": "preferences"},
    "flip.allocation.topology.shard": {"wishes": "preferences"},
    "flip.checks.health.HealthCheck.__init__": {"fitness": "eligibility"},
    "flip.checks.health.HealthChecks.__init__": {"fitness": "eligibility"},
    "flip.config.fit.is_address": {"text": "value"},
    "flip.consensus.acceptor_store.AcceptorStore.__init__": {
        "page": "state",
        "elsewhere": "in_thread",
    },
    "flip.consensus.acceptor_store.serialized": {"page": "state"},
    "flip.consensus.active_config.starting": {"page": "state"},
    "flip.consensus.base.base_of": {"page": "state"},
    "flip.consensus.base.carried_over": {"page": "state"},
    "flip.consensus.base.legacy_base": {"page": "state"},
    "flip.consensus.history.RevisionHistory.__init__": {"elsewhere": "in_thread"},
    "flip.control.parts.NodeParts.__init__": {
        "keeper": "reconciler",
        "chronicle": "membership_log",
        "granting": "lease_server",
        "agreement": "consensus",
        "silence": "hold_down",
        "grants": "lease_client",
    },
    "flip.control.parts.Parts.__init__": {
        "keeper": "reconciler",
        "chronicle": "membership_log",
        "granting": "lease_server",
        "silence": "hold_down",
        "grants": "lease_client",
    },
    "flip.control.status.why_waiting": {"keeper": "reconciler"},
    "flip.holdings.address.addresses.Addresses.start": {"keeper": "reconciler"},
    "flip.holdings.address.links.Links.__init__": {"fitness": "eligibility"},
    "flip.holdings.address.repair.Repair.__init__": {"upkeep": "maintainer"},
    "flip.holdings.attempts.Attempts.__init__": {"book": "resource_table"},
    "flip.holdings.checks.health.HealthCheck.__init__": {"fitness": "eligibility"},
    "flip.holdings.checks.health.HealthChecks.__init__": {"fitness": "eligibility"},
    "flip.holdings.departure.leave": {"keeper": "reconciler"},
    "flip.holdings.difference.Difference.__init__": {"outlook": "cluster_view"},
    "flip.holdings.distress.Distress.__init__": {"outlook": "cluster_view"},
    "flip.holdings.division.Division.__init__": {"outlook": "cluster_view"},
    "flip.holdings.failback.Failback.__init__": {
        "fitness": "eligibility",
        "outlook": "cluster_view",
    },
    "flip.holdings.last_word.LastWord.__init__": {"outlook": "cluster_view"},
    "flip.holdings.overlap.Overlap.__init__": {"leftovers": "orphaned"},
    "flip.holdings.runner.HookRunner.__init__": {"roll": "running_hooks"},
    "flip.holdings.system.SystemKeeper.__init__": {"outlook": "cluster_view"},
    "flip.holdings.verification.Verification.__init__": {"book": "resource_table"},
    "flip.journal.grant_store.GrantStore.__init__": {"elsewhere": "in_thread"},
    "flip.journal.grant_store.GroupCommit.__init__": {"elsewhere": "in_thread"},
    "flip.journal.journal.Journal.__init__": {"elsewhere": "in_thread"},
    "flip.keeper.attempts.Attempts.__init__": {"book": "resource_table"},
    "flip.keeper.departure.leave": {"keeper": "reconciler"},
    "flip.keeper.division.Division.__init__": {"book": "resource_table"},
    "flip.keeper.failback.Failback.__init__": {"fitness": "eligibility"},
    "flip.keeper.leftovers.Overlap.__init__": {"leftovers": "orphaned"},
    "flip.keeper.quarantine.Quarantine.__init__": {
        "book": "resource_table",
        "fitness": "eligibility",
    },
    "flip.keeper.readiness.Readiness.__init__": {"fitness": "eligibility"},
    "flip.keeper.situations.Situations.__init__": {"hearing": "conflict_check"},
    "flip.keeper.system.SystemKeeper.__init__": {
        "book": "resource_table",
        "hearing": "conflict_check",
    },
    "flip.keeper.transition.outlives": {"keeper": "reconciler"},
    "flip.keeper.verification.Verification.__init__": {"book": "resource_table"},
    "flip.membership.confirmations.Confirmations.__init__": {
        "touch": "quorum_tracker",
        "contact": "quorum_tracker",
    },
    "flip.membership.detector.Detector.__init__": {
        "questions": "transport",
        "touch": "quorum_tracker",
        "contact": "quorum_tracker",
    },
    "flip.membership.exchange.Exchange.__init__": {
        "sign_of_life": "heard_from",
        "touch": "quorum_tracker",
        "contact": "quorum_tracker",
    },
    "flip.membership.health.Health.late": {"silence": "stall"},
    "flip.membership.own_record.OwnRecord.__init__": {"doubled": "duplicate_found"},
    "flip.membership.reconciliation.Reconciliation.__init__": {
        "touch": "quorum_tracker",
        "contact": "quorum_tracker",
    },
    "flip.membership.triggered_probes.PeerSearch.follow": {"in_touch": "has_quorum"},
    "flip.reconciler.candidates.candidates": {"standings": "states"},
    "flip.reconciler.candidates.stays_with": {"standings": "states"},
    "flip.reconciler.claim_batcher.ClaimBatcher.__init__": {"turn": "scheduler"},
    "flip.reconciler.claim_batcher.ClaimBatcher.is_due": {"told": "published"},
    "flip.reconciler.claim_conflicts.ClaimConflictCheck.__init__": {"lately": "propagation_time"},
    "flip.reconciler.claim_conflicts.ClaimConflictCheck.look": {"division": "placement"},
    "flip.reconciler.claim_conflicts.ClaimConflictCheck.switch": {"lately": "propagation_time"},
    "flip.reconciler.eligibility.Eligibility.__init__": {"turn": "scheduler"},
    "flip.reconciler.eligibility.count_down": {"fitness": "eligibility"},
    "flip.reconciler.handover.Handover.__init__": {"turn": "scheduler"},
    "flip.reconciler.hook_queue.HookQueue.__init__": {"turn": "scheduler"},
    "flip.reconciler.hook_queue.UniqueQueue.__init__": {"turn": "scheduler"},
    "flip.reconciler.notify_scripts.transitions": {"standing": "state"},
    "flip.reconciler.orphaned.OrphanedResources.__init__": {"turn": "scheduler"},
    "flip.reconciler.placement.SystemPlacement.__init__": {"turn": "scheduler"},
    "flip.reconciler.quarantine.Quarantine.try_with": {"trial": "dry_run"},
    "flip.reconciler.readiness.Readiness.__init__": {"turn": "scheduler"},
    "flip.reconciler.situations.Situations.__init__": {"division": "placement"},
    "flip.reconciler.system.SystemReconciler.__init__": {
        "turn": "scheduler",
        "division": "placement",
        "looker": "verify_runner",
    },
    "flip.reconciler.system.SystemReconciler.look": {"standing": "state"},
    "flip.reconciler.verification.Verification.__init__": {"turn": "scheduler"},
    "flip.monitoring.events.EventLog.forget": {"follower": "subscriber"},
    "flip.monitoring.notify.Notifier.__init__": {"teller": "runner"},
    "flip.monitoring.parts.NodeParts.__init__": {"silence": "hold_down", "grants": "lease_client"},
    "flip.process.output.Output.finish": {"patience": "timeout"},
    "flip.process.spool.Spool.finish": {"patience": "timeout"},
    "flip.web.service.RateLimitedFactory.__init__": {"entrance": "wrapped"},
    "flip.wire.eligibility.encode_standings": {"standings": "states", "ailments": "causes"},
}
# Released path of a function or method: an adapter with its released signature, which receives the
# calls that do not fit the current one.
SIGNATURES: dict[str, str] = {
    "flip.addresses.announcement.announcement": "flip.adapters.kernel.full_announcement",
    "flip.config.doubts.Host.__init__": "flip.adapters.config.host",
    "flip.holdings.address.lifetimes.Lifetimes.__init__": "flip.adapters.addresses.lifetimes",
}
# Released path, in a module that has moved, of a name that now means something else there: its
# adapter. The released module is then a separate object, so that current code is not affected.
REPLACED: dict[str, str] = {
    "flip.cli.drain.run": "flip.adapters.cli.drain",
    "flip.cli.release.run": "flip.adapters.cli.release",
    "flip.cli.retry.run": "flip.adapters.cli.retry",
    "flip.cli.undrain.run": "flip.adapters.cli.undrain",
}
# Functions whose argument `running`, now a `RunningNode`, was a function that returns its parts.
TAKE_NODE = {
    "flip.control.commands.commands",
    "flip.reconfiguration.config_commands.ConfigCommands.__init__",
    "flip.reconfiguration.file_watch.FileWatch.__init__",
    "flip.reconfiguration.reload.Reload.__init__",
    "flip.reconfiguration.restart_command.ProcessRestart.__init__",
    "flip.web.metrics.Metrics.__init__",
    "flip.web.service.WebService.__init__",
    "flip.web.site.Site.__init__",
}
WRAPPED = {*ARGUMENTS, *SIGNATURES, *TAKE_NODE}


class Moved:
    """A `MetaPathFinder` and `Loader` for the released names of modules and their contents."""

    def __init__(self) -> None:
        self._paths: dict[str, list[str]] = {}
        for path in sorted({*RENAMED, *WRAPPED}):
            self._paths.setdefault(_module_of(path), []).append(path)

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in MOVED:
            loader: Loader = self  # type: ignore[assignment]
            return ModuleSpec(name, loader)
        spec = PathFinder.find_spec(name, path) if name in self._paths else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasingLoader(name, spec.loader.path, self._paths[name])
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the default module, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Make the released name refer to the current module."""
        name = module.__name__
        current = importlib.import_module(MOVED[name])
        names = [one for one in MOVED if MOVED[one] == MOVED[name]]
        _add_aliases(current, [path for one in names for path in self._paths.get(one, ())])
        if any(_module_of(path) == name for path in REPLACED):
            _replace_names(module, current)
        else:
            sys.modules[name] = current
        if hasattr(current, "__path__"):
            _forward_submodules(current, name)


class _AliasingLoader(SourceFileLoader):
    """Loads a module that has kept its name, and adds the released names of its contents."""

    def __init__(self, name: str, file: str, paths: Sequence[str]) -> None:
        super().__init__(name, file)
        self._paths = paths

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _add_aliases(module, self._paths)


class _Adapter:
    """A released member of a class. Its implementation is imported on first use."""

    def __init__(self, path: str) -> None:
        self._path = path

    def __get__(self, instance: object, owner: type | None = None) -> object:
        member = _resolve(self._path)
        bind = getattr(member, "__get__", None)
        return member if bind is None else bind(instance, owner)


def _module_of(path: str) -> str:
    """Return the module in a path that ends in a function, a class or a member of a class."""
    parent = path.rpartition(".")[0]
    module, _, last = parent.rpartition(".")
    return module if last[0].isupper() else parent


def _add_aliases(module: ModuleType, paths: Sequence[str]) -> None:
    lazy: dict[str, str] = {}  # imported on first use
    for path in paths:
        parent, _, old = path.rpartition(".")
        new = RENAMED.get(path, old)
        owner: object = module
        if parent != _module_of(path):
            owner = getattr(module, RENAMED.get(parent, parent.rpartition(".")[2]))
        if "." in new and owner is module and not hasattr(module, "__path__"):
            lazy[old] = new
        elif "." in new:
            setattr(owner, old, _resolve(new) if owner is module else _Adapter(new))
        elif path in WRAPPED:
            member = vars(owner).get(new) or getattr(owner, new)
            if isinstance(member, classmethod | staticmethod):
                setattr(owner, old, type(member)(_accepting(path, member.__func__)))
            else:
                setattr(owner, old, _accepting(path, member))
        elif owner is module or callable(getattr(owner, new, None)):
            setattr(owner, old, vars(owner).get(new) or getattr(owner, new))
        else:
            setattr(owner, old, _forwarding(new))

    def moved(name: str) -> object:
        if name not in lazy:
            return fallback(name)
        return _resolve(lazy[name])

    def missing(name: str) -> object:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    if lazy:
        fallback = vars(module).get("__getattr__", missing)
        vars(module)["__getattr__"] = moved


def _replace_names(released: ModuleType, current: ModuleType) -> None:
    """Give a released module the contents of the current one, except for its `REPLACED` names."""

    def attribute(name: str) -> object:
        if name == "__all__":
            return [one for one in vars(current) if not one.startswith("_")]
        adapter = REPLACED.get(f"{released.__name__}.{name}")
        return getattr(current, name) if adapter is None else _resolve(adapter)

    vars(released)["__getattr__"] = attribute


def _resolve(path: str) -> object:
    home, _, name = path.rpartition(".")
    return getattr(importlib.import_module(home), name)


def _accepting(path: str, function: Callable[..., object]) -> Callable[..., object]:
    """Wrap a function so that it also accepts its released keywords and signature."""
    from functools import wraps

    paths = [path]
    if earlier := getattr(function, "released_paths", None):  # wrapped for another release
        paths = [*earlier, path] if path not in earlier else earlier
        function = vars(function)["__wrapped__"]
    keywords = {old: new for one in paths for old, new in ARGUMENTS.get(one, {}).items()}
    adapters = [SIGNATURES[one] for one in paths if one in SIGNATURES]
    takes_node = not TAKE_NODE.isdisjoint(paths)

    @wraps(function)
    def call(*args: object, **kwargs: object) -> object:
        given = kwargs
        if kwargs:
            kwargs = {keywords.get(key, key): kwargs[key] for key in kwargs}
        if adapters and not _fits(function, args, kwargs):
            for adapter in map(_resolve, adapters):
                for named in given, kwargs:
                    if callable(adapter) and _fits(adapter, args, named):
                        return adapter(*args, **named)
        if takes_node:
            args, kwargs = _with_node(function, args, kwargs)
        return function(*args, **kwargs)

    vars(call)["released_paths"] = paths
    return call


def _fits(
    function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> bool:
    from inspect import signature

    try:
        signature(function).bind(*args, **kwargs)
    except TypeError:
        return False
    return True


def _with_node(
    function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> tuple[tuple[object, ...], dict[str, object]]:
    from inspect import signature

    given = signature(function).bind(*args, **kwargs)
    if callable(running := given.arguments["running"]):
        given.arguments["running"] = _Running(running)
    return given.args, given.kwargs


class _Running:
    """A `RunningNode` that calls a function for its parts."""

    def __init__(self, parts: Callable[[], object]) -> None:
        self._parts = parts

    @property
    def parts(self) -> object:
        return self._parts()


def _forwarding(name: str) -> property:
    return property(lambda self: getattr(self, name), lambda self, to: setattr(self, name, to))


def _forward_submodules(package: ModuleType, released: str) -> None:
    """Support ``from released import module``, which Python resolves by the current name."""

    def submodule(name: str) -> ModuleType:
        if f"{released}.{name}" not in MOVED:
            raise AttributeError(f"module {package.__name__!r} has no attribute {name!r}")
        return importlib.import_module(f"{released}.{name}")

    vars(package)["__getattr__"] = submodule
