"""What has become of the names that releases offered. `flip.moved` applies these tables."""

# The modules of 0.3.0 that have only changed their folder.
REGROUPED = {
    "flip.addresses.announcer": "flip.addresses.neighbours.announcer",
    "flip.addresses.conflicts": "flip.addresses.neighbours.conflicts",
    "flip.addresses.detection": "flip.addresses.vips.detection",
    "flip.addresses.duplicates": "flip.addresses.peers.duplicates",
    "flip.addresses.expiry_window": "flip.addresses.assignment.expiry_window",
    "flip.addresses.exposed_routes": "flip.addresses.diagnosis.exposed_routes",
    "flip.addresses.gate": "flip.addresses.neighbours.gate",
    "flip.addresses.hooked": "flip.addresses.neighbours.hooked",
    "flip.addresses.host_needs": "flip.addresses.diagnosis.host_needs",
    "flip.addresses.host_subnets": "flip.addresses.diagnosis.host_subnets",
    "flip.addresses.jobs": "flip.addresses.vips.jobs",
    "flip.addresses.lifetimes": "flip.addresses.vips.lifetimes",
    "flip.addresses.links": "flip.addresses.diagnosis.links",
    "flip.addresses.mac_conflicts": "flip.addresses.neighbours.mac_conflicts",
    "flip.addresses.maintainer": "flip.addresses.assignment.maintainer",
    "flip.addresses.managed": "flip.addresses.vips.managed",
    "flip.addresses.owner_proofs": "flip.addresses.peers.owner_proofs",
    "flip.addresses.passive_link": "flip.addresses.neighbours.passive_link",
    "flip.addresses.peer_probes": "flip.addresses.peers.peer_probes",
    "flip.addresses.probe_paths": "flip.addresses.peers.probe_paths",
    "flip.addresses.provenance": "flip.addresses.assignment.provenance",
    "flip.addresses.provider": "flip.addresses.assignment.provider",
    "flip.addresses.renewals": "flip.addresses.assignment.renewals",
    "flip.addresses.repair": "flip.addresses.assignment.repair",
    "flip.addresses.reply_routes": "flip.addresses.diagnosis.reply_routes",
    "flip.addresses.resolution": "flip.addresses.peers.resolution",
    "flip.addresses.routes": "flip.addresses.assignment.routes",
    "flip.addresses.subnet_mismatch": "flip.addresses.diagnosis.subnet_mismatch",
    "flip.addresses.unmanaged": "flip.addresses.neighbours.unmanaged",
    "flip.addresses.verifier": "flip.addresses.peers.verifier",
    "flip.addresses.view": "flip.addresses.vips.view",
    "flip.addresses.virtual_macs": "flip.addresses.neighbours.virtual_macs",
    "flip.addresses.witness_routes": "flip.addresses.diagnosis.witness_routes",
    "flip.addresses.yielding": "flip.addresses.peers.yielding",
    "flip.monitoring.absences": "flip.monitoring.conditions.absences",
    "flip.monitoring.address_status": "flip.monitoring.reports.address_status",
    "flip.monitoring.alarm_conditions": "flip.monitoring.conditions.alarm_conditions",
    "flip.monitoring.alarm_registry": "flip.monitoring.history.alarm_registry",
    "flip.monitoring.arrivals": "flip.monitoring.progress.arrivals",
    "flip.monitoring.check_status": "flip.monitoring.assessment.check_status",
    "flip.monitoring.disabled_systems": "flip.monitoring.conditions.disabled_systems",
    "flip.monitoring.drain_progress": "flip.monitoring.progress.drain_progress",
    "flip.monitoring.draining_status": "flip.monitoring.reports.draining_status",
    "flip.monitoring.event_roles": "flip.monitoring.history.event_roles",
    "flip.monitoring.events": "flip.monitoring.history.events",
    "flip.monitoring.expected_alarms": "flip.monitoring.conditions.expected_alarms",
    "flip.monitoring.handover_progress": "flip.monitoring.progress.handover_progress",
    "flip.monitoring.handovers": "flip.monitoring.movement.handovers",
    "flip.monitoring.impairments": "flip.monitoring.reports.impairments",
    "flip.monitoring.incidents": "flip.monitoring.history.incidents",
    "flip.monitoring.lease_status": "flip.monitoring.reports.lease_status",
    "flip.monitoring.local_moves": "flip.monitoring.movement.local_moves",
    "flip.monitoring.log_limit": "flip.monitoring.history.log_limit",
    "flip.monitoring.membership_log": "flip.monitoring.history.membership_log",
    "flip.monitoring.move_causes": "flip.monitoring.movement.move_causes",
    "flip.monitoring.move_events": "flip.monitoring.movement.move_events",
    "flip.monitoring.move_messages": "flip.monitoring.movement.move_messages",
    "flip.monitoring.moves": "flip.monitoring.movement.moves",
    "flip.monitoring.notify": "flip.monitoring.history.notify",
    "flip.monitoring.outage_starts": "flip.monitoring.movement.outage_starts",
    "flip.monitoring.outlook": "flip.monitoring.assessment.outlook",
    "flip.monitoring.ownership": "flip.monitoring.reports.ownership",
    "flip.monitoring.problems": "flip.monitoring.assessment.problems",
    "flip.monitoring.service_alarms": "flip.monitoring.conditions.service_alarms",
    "flip.monitoring.status": "flip.monitoring.reports.status",
    "flip.monitoring.status_types": "flip.monitoring.assessment.status_types",
    "flip.monitoring.systemd_reporter": "flip.monitoring.reports.systemd_reporter",
    "flip.monitoring.typed_json": "flip.monitoring.assessment.typed_json",
    "flip.monitoring.verdict": "flip.monitoring.assessment.verdict",
    "flip.monitoring.wording": "flip.monitoring.history.wording",
    "flip.reconciler.acquisitions": "flip.reconciler.local.acquisitions",
    "flip.reconciler.active_units": "flip.reconciler.per_system.active_units",
    "flip.reconciler.attempts": "flip.reconciler.per_system.attempts",
    "flip.reconciler.candidates": "flip.allocation.candidates",
    "flip.reconciler.caretaking": "flip.reconciler.outdated.caretaking",
    "flip.reconciler.claim_conflicts": "flip.reconciler.per_system.claim_conflicts",
    "flip.reconciler.claim_index": "flip.reconciler.cluster.claim_index",
    "flip.reconciler.cluster_view": "flip.reconciler.cluster.cluster_view",
    "flip.reconciler.cohosts": "flip.reconciler.cluster.cohosts",
    "flip.reconciler.config_ranks": "flip.reconciler.outdated.config_ranks",
    "flip.reconciler.decision": "flip.reconciler.per_system.decision",
    "flip.reconciler.drains": "flip.reconciler.candidacy.drains",
    "flip.reconciler.eligibility": "flip.reconciler.candidacy.eligibility",
    "flip.reconciler.exiting_voters": "flip.reconciler.cluster.exiting_voters",
    "flip.reconciler.failback": "flip.reconciler.candidacy.failback",
    "flip.reconciler.fence_supervisor": "flip.reconciler.supervision.fence_supervisor",
    "flip.reconciler.former_holders": "flip.reconciler.changes.former_holders",
    "flip.reconciler.guard_supervisor": "flip.reconciler.supervision.guard_supervisor",
    "flip.reconciler.holding": "flip.reconciler.local.holding",
    "flip.reconciler.hook_dispatch": "flip.reconciler.per_system.hook_dispatch",
    "flip.reconciler.hook_outcomes": "flip.reconciler.per_system.hook_outcomes",
    "flip.reconciler.hook_queue": "flip.reconciler.local.hook_queue",
    "flip.reconciler.hook_retries": "flip.reconciler.exits.hook_retries",
    "flip.reconciler.lease_barriers": "flip.reconciler.changes.lease_barriers",
    "flip.reconciler.lifecycle": "flip.reconciler.candidacy.lifecycle",
    "flip.reconciler.local_ownership": "flip.reconciler.local.local_ownership",
    "flip.reconciler.membership": "flip.reconciler.cluster.membership",
    "flip.reconciler.mismatch": "flip.reconciler.cluster.mismatch",
    "flip.reconciler.mismatch_states": "flip.reconciler.outdated.mismatch_states",
    "flip.reconciler.newest_config": "flip.reconciler.outdated.newest_config",
    "flip.reconciler.node_states": "flip.reconciler.cluster.node_states",
    "flip.reconciler.notify_scripts": "flip.reconciler.supervision.notify_scripts",
    "flip.reconciler.orphaned": "flip.reconciler.changes.orphaned",
    "flip.reconciler.outgoing_systems": "flip.reconciler.changes.outgoing_systems",
    "flip.reconciler.overlap": "flip.reconciler.changes.overlap",
    "flip.reconciler.pauses": "flip.reconciler.candidacy.pauses",
    "flip.reconciler.placement": "flip.reconciler.per_system.placement",
    "flip.reconciler.planned_stops": "flip.reconciler.per_system.planned_stops",
    "flip.reconciler.point_changes": "flip.reconciler.local.point_changes",
    "flip.reconciler.precedence": "flip.reconciler.outdated.precedence",
    "flip.reconciler.quarantine": "flip.reconciler.candidacy.quarantine",
    "flip.reconciler.quarantine_states": "flip.reconciler.candidacy.quarantine_states",
    "flip.reconciler.readiness": "flip.reconciler.candidacy.readiness",
    "flip.reconciler.recovery": "flip.reconciler.candidacy.recovery",
    "flip.reconciler.release_pacing": "flip.reconciler.per_system.release_pacing",
    "flip.reconciler.replacements": "flip.reconciler.local.replacements",
    "flip.reconciler.resource_table": "flip.reconciler.local.resource_table",
    "flip.reconciler.restart": "flip.reconciler.exits.restart",
    "flip.reconciler.role_states": "flip.reconciler.candidacy.role_states",
    "flip.reconciler.roles": "flip.reconciler.candidacy.roles",
    "flip.reconciler.service_guard": "flip.reconciler.supervision.service_guard",
    "flip.reconciler.shutdown": "flip.reconciler.exits.shutdown",
    "flip.reconciler.situations": "flip.reconciler.per_system.situations",
    "flip.reconciler.slow_releases": "flip.reconciler.local.slow_releases",
    "flip.reconciler.starts": "flip.reconciler.per_system.starts",
    "flip.reconciler.state_hooks": "flip.reconciler.supervision.state_hooks",
    "flip.reconciler.succession": "flip.reconciler.changes.succession",
    "flip.reconciler.summaries": "flip.reconciler.outdated.summaries",
    "flip.reconciler.summary_exchange": "flip.reconciler.cluster.summary_exchange",
    "flip.reconciler.system": "flip.reconciler.per_system.system",
    "flip.reconciler.system_gates": "flip.reconciler.per_system.system_gates",
    "flip.reconciler.tie_break": "flip.reconciler.cluster.tie_break",
    "flip.reconciler.unknown_peers": "flip.reconciler.cluster.unknown_peers",
    "flip.reconciler.unseen_rivals": "flip.reconciler.outdated.unseen_rivals",
    "flip.reconciler.verification": "flip.reconciler.per_system.verification",
    "flip.reconciler.vip_first": "flip.reconciler.per_system.vip_first",
    "flip.reconciler.voter_exit": "flip.reconciler.exits.voter_exit",
    "flip.reconciler.voter_watch": "flip.reconciler.supervision.voter_watch",
    "flip.reconciler.waiting_points": "flip.reconciler.changes.waiting_points",
    "flip.reconciler.whole_systems": "flip.reconciler.outdated.whole_systems",
}
UNGROUPED = {current: released for released, current in REGROUPED.items()}

# Released module: current module.
MOVED = {
    "flip.addresses.addresses": "flip.addresses.service",
    "flip.addresses.announcement": "flip.kernel.arp_ndp.announcement",
    "flip.addresses.capabilities": "flip.kernel.capabilities",
    "flip.addresses.changes": "flip.kernel.addressing.changes",
    "flip.addresses.dry_run": "flip.addresses.assignment.provider",
    "flip.addresses.exchange": "flip.kernel.netlink.exchange",
    "flip.addresses.guard": "flip.addresses.host",
    "flip.addresses.kept": "flip.addresses.vips.managed",
    "flip.addresses.kernel": "flip.kernel.interface",
    "flip.addresses.linux": "flip.kernel.linux",
    "flip.addresses.messages": "flip.kernel.netlink.rtnetlink",
    "flip.addresses.ordering": "flip.addresses.assignment.repair",
    "flip.addresses.orphans": "flip.addresses.lease_wait",
    "flip.addresses.pace": "flip.kernel.readers",
    "flip.addresses.packets": "flip.kernel.arp_ndp.packets",
    "flip.addresses.probe": "flip.kernel.arp_ndp.probe",
    "flip.addresses.reader": "flip.kernel.readers",
    "flip.addresses.reasons": "flip.kernel.capabilities",
    "flip.addresses.rtnetlink": "flip.kernel.netlink.rtnetlink",
    "flip.addresses.shared_lease": "flip.addresses.diagnosis.links",
    "flip.addresses.sockets": "flip.kernel.sockets",
    "flip.addresses.strangers": "flip.addresses.neighbours.unmanaged",
    "flip.addresses.table": "flip.kernel.addressing.table",
    "flip.addresses.telling": "flip.kernel.addressing.watch",
    "flip.addresses.trial": "flip.addresses.assignment.provider",
    "flip.addresses.upkeep": "flip.addresses.assignment.maintainer",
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
    "flip.agreement.steps": "flip.consensus.service",
    "flip.agreement.successors": "flip.consensus.successors",
    "flip.agreement.voters": "flip.consensus.voters",
    "flip.allocation.default_owners": "flip.allocation.topology",
    "flip.allocation.homes": "flip.allocation.topology",
    "flip.allocation.overflow": "flip.allocation.preferences",
    "flip.allocation.pile": "flip.allocation.preferences",
    "flip.allocation.wishes": "flip.allocation.preferences",
    "flip.checks.deadline": "flip.checks.tcp",
    "flip.checks.names": "flip.checks.resolver",
    "flip.cli.addresses": "flip.cli.inspection.status",
    "flip.cli.amend": "flip.cli.changes.edit_commands",
    "flip.cli.apply": "flip.cli.changes.apply",
    "flip.cli.check": "flip.cli.installation.check",
    "flip.cli.confirm_down": "flip.cli.maintenance.confirm_down",
    "flip.cli.cutover": "flip.cli.installation.cutover",
    "flip.cli.demo": "flip.cli.evaluation.demo",
    "flip.cli.drain": "flip.cli.maintenance.node_commands",
    "flip.cli.edit_commands": "flip.cli.changes.edit_commands",
    "flip.cli.events": "flip.cli.inspection.events",
    "flip.cli.exclusive": "flip.cli.inspection.status",
    "flip.cli.health": "flip.cli.inspection.health",
    "flip.cli.host_network": "flip.cli.installation.init_settings",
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
    "flip.cli.ownership": "flip.cli.inspection.status",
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
    "flip.cli.simulation_progress": "flip.cli.evaluation.simulation_page",
    "flip.cli.status": "flip.cli.inspection.status",
    "flip.cli.streams": "flip.cli.page",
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
    "flip.config.programs": "flip.config.declarations",
    "flip.config.realtime": "flip.config.settings",
    "flip.config.redaction": "flip.adapters.redaction",
    "flip.config.route_syntax": "flip.config.sections.route_syntax",
    "flip.config.routes": "flip.config.sections.routes",
    "flip.config.rules": "flip.config.validation.rules",
    "flip.config.shape": "flip.config.schema",
    "flip.config.succession": "flip.config.changes.rules",
    "flip.config.syntax": "flip.config.parsing.syntax",
    "flip.config.virtual_mac": "flip.config.sections.address_provider",
    "flip.config.vocabulary": "flip.config.declarations",
    "flip.config.warnings": "flip.config.validation.warnings",
    "flip.config.witness": "flip.config.sections.witness",
    "flip.config.witness_settings": "flip.config.settings",
    "flip.consensus.default_owners": "flip.consensus.successors",
    "flip.consensus.divergence": "flip.consensus.base",
    "flip.consensus.fences": "flip.consensus.successors",
    "flip.consensus.renumbering": "flip.consensus.active_config",
    "flip.consensus.steps": "flip.consensus.service",
    "flip.control.addresses": "flip.monitoring.reports.address_status",
    "flip.control.answer": "flip.monitoring.assessment.status_types",
    "flip.control.causes": "flip.monitoring.movement.move_causes",
    "flip.control.chronicle": "flip.monitoring.history.membership_log",
    "flip.control.events": "flip.monitoring.history.events",
    "flip.control.events_alarms": "flip.monitoring.history.alarm_registry",
    "flip.control.grants": "flip.monitoring.reports.lease_status",
    "flip.control.moves": "flip.monitoring.movement.moves",
    "flip.control.ownership": "flip.monitoring.reports.ownership",
    "flip.control.parts": "flip.monitoring.parts",
    "flip.control.status": "flip.monitoring.reports.status",
    "flip.control.troubles": "flip.monitoring.assessment.problems",
    "flip.control.whereabouts": "flip.control.socket_discovery",
    "flip.demo.audience": "flip.demo.steps",
    "flip.demo.leash": "flip.demo.supervised",
    "flip.demo.performance": "flip.demo.session",
    "flip.demo.reporting": "flip.demo.steps",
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
    "flip.guard.channel": "flip.guard.loop",
    "flip.guard.sentry": "flip.guard.core",
    "flip.guard.shift": "flip.guard.handle",
    "flip.guard.standin": "flip.guard.fallback",
    "flip.guard.turn": "flip.guard.lock",
    "flip.guard.watch": "flip.guard.takeover",
    "flip.holdings.address": "flip.addresses",
    "flip.holdings.address.addresses": "flip.addresses.service",
    "flip.holdings.address.announcer": "flip.addresses.neighbours.announcer",
    "flip.holdings.address.assignment": "flip.addresses.vips.managed",
    "flip.holdings.address.conflicts": "flip.addresses.neighbours.conflicts",
    "flip.holdings.address.dispatch": "flip.addresses.assignment.provider",
    "flip.holdings.address.guard": "flip.addresses.host",
    "flip.holdings.address.kept": "flip.addresses.vips.managed",
    "flip.holdings.address.lifetimes": "flip.addresses.vips.lifetimes",
    "flip.holdings.address.links": "flip.addresses.diagnosis.links",
    "flip.holdings.address.orphans": "flip.addresses.lease_wait",
    "flip.holdings.address.provider": "flip.addresses.assignment.provider",
    "flip.holdings.address.repair": "flip.addresses.assignment.repair",
    "flip.holdings.address.upkeep": "flip.addresses.assignment.maintainer",
    "flip.holdings.attempts": "flip.reconciler.per_system.attempts",
    "flip.holdings.book": "flip.reconciler.local.resource_table",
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
    "flip.holdings.decision": "flip.reconciler.per_system.decision",
    "flip.holdings.departure": "flip.reconciler.exits.shutdown",
    "flip.holdings.difference": "flip.reconciler.alarms",
    "flip.holdings.disk": "flip.journal.disk",
    "flip.holdings.distress": "flip.reconciler.alarms",
    "flip.holdings.division": "flip.reconciler.per_system.placement",
    "flip.holdings.due": "flip.reconciler.local.hook_queue",
    "flip.holdings.eligibility": "flip.reconciler.cluster.cluster_view",
    "flip.holdings.failback": "flip.reconciler.candidacy.failback",
    "flip.holdings.fitness": "flip.reconciler.candidacy.eligibility",
    "flip.holdings.flapping": "flip.reconciler.candidacy.eligibility",
    "flip.holdings.gate": "flip.reconciler.candidacy.readiness",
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
    "flip.holdings.guard.channel": "flip.guard.loop",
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
    "flip.holdings.holding": "flip.reconciler.local.resource_table",
    "flip.holdings.hooks": "flip.programs.hooks",
    "flip.holdings.journal": "flip.journal.journal",
    "flip.holdings.keeper": "flip.reconciler.reconciler",
    "flip.holdings.last_word": "flip.reconciler.reannouncer",
    "flip.holdings.leftovers": "flip.reconciler.changes.orphaned",
    "flip.holdings.lock": "flip.journal.disk",
    "flip.holdings.outlook": "flip.reconciler.cluster.cluster_view",
    "flip.holdings.output": "flip.programs.output",
    "flip.holdings.overlap": "flip.reconciler.changes.overlap",
    "flip.holdings.pauses": "flip.programs.call",
    "flip.holdings.protection": "flip.programs.protection",
    "flip.holdings.register": "flip.journal.grant_store",
    "flip.holdings.roll": "flip.programs.running_hooks",
    "flip.holdings.runner": "flip.programs.runner",
    "flip.holdings.slots": "flip.reconciler.local.hook_queue",
    "flip.holdings.store": "flip.journal.store",
    "flip.holdings.system": "flip.reconciler.per_system.system",
    "flip.holdings.tally": "flip.reconciler.per_system.attempts",
    "flip.holdings.verification": "flip.reconciler.per_system.verification",
    "flip.holdings.writer": "flip.journal.writer",
    "flip.hooks.again": "flip.hooks.reannounce",
    "flip.hooks.announce": "flip.kernel.arp_ndp.announcement",
    "flip.hooks.frames": "flip.kernel.arp_ndp.frames",
    "flip.hooks.secondaries": "flip.kernel.addressing.plans",
    "flip.hooks.tool": "flip.hooks.bsd",
    "flip.importer.detect": "flip.importer.source",
    "flip.importer.keepalived.plan": "flip.importer.keepalived.matching",
    "flip.importer.syntax_loops": "flip.importer.syntax_lines",
    "flip.importer.vippy_file": "flip.importer.vippy",
    "flip.journal.register": "flip.journal.grant_store",
    "flip.keeper": "flip.reconciler",
    "flip.keeper.alarms": "flip.reconciler.alarms",
    "flip.keeper.attempts": "flip.reconciler.per_system.attempts",
    "flip.keeper.bulletin": "flip.reconciler.local.hook_queue",
    "flip.keeper.cluster_view": "flip.reconciler.cluster.cluster_view",
    "flip.keeper.decision": "flip.reconciler.per_system.decision",
    "flip.keeper.departure": "flip.reconciler.exits.shutdown",
    "flip.keeper.division": "flip.reconciler.per_system.placement",
    "flip.keeper.failback": "flip.reconciler.candidacy.failback",
    "flip.keeper.fitness": "flip.reconciler.candidacy.eligibility",
    "flip.keeper.handover": "flip.reconciler.local.hook_queue",
    "flip.keeper.hearing": "flip.reconciler.per_system.claim_conflicts",
    "flip.keeper.holdings": "flip.reconciler.local.resource_table",
    "flip.keeper.hook_log": "flip.reconciler.per_system.attempts",
    "flip.keeper.hook_queue": "flip.reconciler.local.hook_queue",
    "flip.keeper.keeper": "flip.reconciler.reconciler",
    "flip.keeper.last_word": "flip.reconciler.reannouncer",
    "flip.keeper.leftovers": "flip.reconciler.changes.orphaned",
    "flip.keeper.quarantine": "flip.reconciler.candidacy.quarantine",
    "flip.keeper.readiness": "flip.reconciler.candidacy.readiness",
    "flip.keeper.situations": "flip.reconciler.per_system.situations",
    "flip.keeper.system": "flip.reconciler.per_system.system",
    "flip.keeper.transition": "flip.reconciler.reconciler",
    "flip.keeper.verification": "flip.reconciler.per_system.verification",
    "flip.kernel.anchors": "flip.kernel.addressing.table",
    "flip.kernel.announcement": "flip.kernel.arp_ndp.announcement",
    "flip.kernel.bulk": "flip.kernel.addressing.renewing",
    "flip.kernel.changes": "flip.kernel.addressing.changes",
    "flip.kernel.exchange": "flip.kernel.netlink.exchange",
    "flip.kernel.farewell": "flip.kernel.connection_reset",
    "flip.kernel.frames": "flip.kernel.arp_ndp.frames",
    "flip.kernel.headless": "flip.kernel.cooked_socket",
    "flip.kernel.link_watch": "flip.kernel.addressing.watch",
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
    "flip.kernel.strangers": "flip.addresses.neighbours.unmanaged",
    "flip.kernel.table": "flip.kernel.addressing.table",
    "flip.kernel.table_names": "flip.kernel.fib.table_names",
    "flip.kernel.ties": "flip.kernel.addressing.table",
    "flip.kernel.unmanaged": "flip.addresses.neighbours.unmanaged",
    "flip.kernel.watch": "flip.kernel.addressing.watch",
    "flip.membership.contact": "flip.membership.quorum",
    "flip.membership.echo": "flip.membership.witness",
    "flip.membership.frames": "flip.membership.sync",
    "flip.membership.listening": "flip.membership.port",
    "flip.membership.own": "flip.membership.own_record",
    "flip.membership.pace": "flip.membership.triggered_probes",
    "flip.membership.passive": "flip.membership.rounds",
    "flip.membership.ping_socket": "flip.membership.ping",
    "flip.membership.pulse": "flip.membership.health",
    "flip.membership.push": "flip.membership.dissemination",
    "flip.membership.reconciliation": "flip.membership.anti_entropy",
    "flip.membership.restart_grace": "flip.membership.detector",
    "flip.membership.rotation": "flip.membership.rounds",
    "flip.membership.search": "flip.membership.triggered_probes",
    "flip.membership.shedding": "flip.membership.detector",
    "flip.membership.sweep": "flip.membership.triggered_probes",
    "flip.membership.touch": "flip.membership.quorum",
    "flip.membership.unplanned": "flip.membership.triggered_probes",
    "flip.monitoring.startup": "flip.monitoring.reports.systemd_reporter",
    "flip.notify": "flip.monitoring.history.notify",
    "flip.process.lines": "flip.process.output",
    "flip.process.log_format": "flip.process.output",
    "flip.process.memory": "flip.process.heap",
    "flip.process.orphans": "flip.process.reaper",
    "flip.process.places": "flip.process.preflight",
    "flip.proposing": "flip.reconfiguration.config_commands",
    "flip.realtime": "flip.process.realtime",
    "flip.reconciler.claim_batcher": "flip.reconciler.local.hook_queue",
    "flip.reconciler.handover": "flip.reconciler.local.hook_queue",
    "flip.reconciler.hook_log": "flip.reconciler.per_system.attempts",
    "flip.reconciler.timing": "flip.reconciler.reconciler",
    "flip.reconciler.transition": "flip.reconciler.reconciler",
    "flip.reload": "flip.reconfiguration.reload",
    "flip.simulation.acquaintance": "flip.simulation.warm_start",
    "flip.simulation.agreed": "flip.simulation.host",
    "flip.simulation.checks": "flip.simulation.health",
    "flip.simulation.faults.beliefs": "flip.simulation.faults.detector",
    "flip.simulation.faults.checks": "flip.simulation.faults.hooks",
    "flip.simulation.faults.restart": "flip.simulation.faults.processes",
    "flip.simulation.faults.schedule": "flip.simulation.faults.fault",
    "flip.simulation.faults.scoped": "flip.simulation.faults.fault",
    "flip.simulation.interruption": "flip.simulation.playback",
    "flip.simulation.invariants.leases": "flip.simulation.invariants.owners",
    "flip.simulation.invariants.queues": "flip.simulation.invariants.truth",
    "flip.simulation.invariants.rest": "flip.simulation.invariants.convergence",
    "flip.simulation.invariants.standings": "flip.simulation.invariants.eligibility",
    "flip.simulation.invariants.state_hooks": "flip.simulation.invariants.convergence",
    "flip.simulation.picture.area": "flip.simulation.picture.plot",
    "flip.simulation.picture.legend": "flip.simulation.picture.drawing",
    "flip.simulation.rehearsal": "flip.simulation.playback",
    "flip.simulation.report.answering": "flip.simulation.playback",
    "flip.simulation.schedules.haste": "flip.simulation.schedules.claim_races",
    "flip.simulation.schedules.penalties": "flip.simulation.schedules.clusters",
    "flip.simulation.schedules.siege": "flip.simulation.schedules.lease_faults",
    "flip.simulation.segment": "flip.simulation.environment",
    "flip.simulation.solitude": "flip.simulation.blind_view",
    "flip.simulation.surroundings": "flip.simulation.environment",
    "flip.wire.replay": "flip.wire.seal",
    "flip.wire.standing": "flip.wire.eligibility",
    **REGROUPED,
}
# Below each released module, one line per class, function or class member: its released name, its
# current name (a path if it is in a different module) unless that is the same, and its renamed
# keywords as released=current. As text, the table takes a tenth of the memory of dictionaries.
MEMBERS = """
flip.addresses.addresses
    Addresses AddressService
    Addresses.start keeper=reconciler
flip.addresses.announcer
    Announcer.__init__ kept=holds
    Announcer.tell announce kept=points
    QUIET LOG_INTERVAL
flip.addresses.changes
    NOT_THERE flip.adapters.kernel.NOT_THERE
    SUCCESS flip.kernel.addressing.plans.SUCCESS
    TOLD_WITHIN SEND_WITHIN
flip.addresses.conflicts
    AFTERWARDS PROBE_DELAY
    AGAIN WAIT_INTERVAL
    ConflictDetector.taken acquired
    Conflicts ConflictDetector
    DOUBTED SUSPECTED
    OFTEN HELD_INTERVAL
    STILL REMIND_INTERVAL
    TOGETHER REPORT_DELAY
flip.addresses.detection
    InterfaceDetector.look evaluate
flip.addresses.dry_run
    STAND_INS TEST_ADDRESSES
    STAND_IN_MAC TEST_MAC
flip.addresses.duplicates
    DuplicateWatch.switch flip.adapters.addresses.switch_duplicate_watch
flip.addresses.exchange
    Exchange KernelRequests
flip.addresses.kept
    Keeping ManagedAddresses
    Kept ManagedPoint
    Term LifetimeTerm
    Together LifetimeGroup
flip.addresses.kernel
    Observer AddressObserver
    Put AddAddress
    Remove RemoveAddress
flip.addresses.lifetimes
    LATENESS flip.config.kernel_expiry.LATENESS
    Lifetimes.look update_sharing
    Lifetimes.pause interval
flip.addresses.links
    EligibilityReporter flip.adapters.eligibility.EligibilityReporter
    LinkMonitor.look evaluate
    Links LinkMonitor
    Links.__init__ fitness=eligibility
    Unfit flip.adapters.eligibility.EligibilityReporter
flip.addresses.maintainer
    AddressMaintainer.__init__ keeping=managed
    AddressMaintainer.has_run_out has_expired kept=held
    AddressMaintainer.is_well is_intact kept=held
    AddressMaintainer.renew_together renew_group kept=group
flip.addresses.managed
    Assignment.puts additions
    ManagedAddresses.amiss unusable
    ManagedAddresses.apart ungrouped
    ManagedAddresses.keep add kept=held
    ManagedAddresses.lasts is_valid
    ManagedAddresses.miss set_missing kept=held
    ManagedAddresses.part ungroup kept=held
    ManagedAddresses.rest remainder joined=group
    ManagedAddresses.together groups
    REMEMBERED CACHE_SIZE
flip.addresses.messages
    Verdict RequestResult
flip.addresses.ordering
    OrderRepair.__init__ keeping=managed
flip.addresses.orphans
    Orphans LeaseWait
flip.addresses.pace
    Pace TimeSlicer
flip.addresses.probe
    Asked PendingProbes
flip.addresses.provider
    AddressProvider.__init__ keeping=managed together=batch taken=acquired
    Dispatch flip.addresses.on_demand.HookDispatcher
    HookDispatcher flip.addresses.on_demand.HookDispatcher
flip.addresses.renewals
    RenewalScheduler.__init__ keeping=managed
    Renewals RenewalScheduler
    Renewals.__init__ upkeep=maintainer
    WORTH MIN_GAIN
flip.addresses.repair
    CALM BACKOFF_RESET
    QUIET EVENT_INTERVAL
    Repair.__init__ keeping=managed upkeep=maintainer
    SHARE UPTIME_SHARE
    STAYED MIN_UPTIME
flip.addresses.routes
    AGAIN CHECK_INTERVAL
    QUIET EVENT_INTERVAL
    Routes.__init__ trouble=alarm
    Routes.look evaluate
    SETTLED CHECK_DELAY
flip.addresses.rtnetlink
    AddressNews AddressMessage
    ETHERNET flip.adapters.kernel.ETHERNET
    LinkNews LinkMessage
flip.addresses.service
    UNREACHED flip.adapters.eligibility.UNREACHED
flip.addresses.strangers
    Spot AddressLocation
    Strangers UnmanagedAddressCheck
flip.addresses.table
    MAC_SIZE flip.adapters.kernel.MAC_SIZE
flip.addresses.telling
    Telling ChangeNotifier
flip.addresses.trial
    Trial AddressDryRun
flip.addresses.unmanaged
    Named ConfiguredVip
    SETTLED CHECK_DELAY
    UnmanagedAddressCheck.__init__ keeping=managed trouble=alarm
    UnmanagedAddressCheck.look evaluate
    UnmanagedAddressCheck.switch flip.adapters.addresses.switch_unmanaged_check
    strangers_here unmanaged_here
flip.addresses.upkeep
    Upkeep AddressMaintainer
flip.addresses.virtual_macs
    QUIET LOG_INTERVAL
    VirtualMacRefresh.taken acquired
flip.addresses.watch
    Watch KernelWatch
flip.agreement.agreement
    Agreement ConsensusService
    Agreement.__init__ ledger=acceptor_store
    Agreement.attendance acceptor_set
    Agreement.bereft majority_lost
    Agreement.was_in_force flip.adapters.reload.was_in_force
    SELDOM flip.consensus.catch_up.RETRY_TICKS
flip.agreement.attendance
    Attendance AcceptorSet
    Attendance.__init__ ledger=acceptor_store
flip.agreement.council
    Council Paxos
    Council.__init__ ledger=acceptor_store
    Council.adopt flip.adapters.members.adopt
    Council.decide flip.adapters.members.decide
    Council.learn flip.adapters.members.learn
    LIMIT flip.consensus.proposer.LIMIT
    LONGEST_PAUSE flip.consensus.proposer.LONGEST_PAUSE
    PAUSE flip.consensus.proposer.PAUSE
    Ruling flip.consensus.proposer.Outcome
flip.agreement.following
    Following RevisionApplier
    Following.__init__ ledger=acceptor_store attendance=acceptor_set
    Following.say flip.adapters.reload.say
    Following.untimely blockers
flip.agreement.history
    History RevisionHistory
flip.agreement.ledger
    Ledger AcceptorStore
    LedgerPage AcceptorState
flip.agreement.loaded
    Loaded ActiveConfig
flip.agreement.steps
    next_step attendance=acceptor_set
flip.agreement.successors
    anew forced_revision
flip.agreement.voters
    untimely blockers
flip.allocation.default_owners
    rehome assign_default_owners wishes=preferences
flip.allocation.preferences
    NO_WISHES NO_PREFERENCES
    divide weighted_shard wishes=preferences
    wishes preferences_of
flip.allocation.topology
    Divide PlacementFunction
    Division Placement
    Topology.__init__ divide=place
    Topology.divide flip.adapters.allocation.divide
    failover wishes=preferences
    replicate wishes=preferences
    shard wishes=preferences
flip.allocation.wishes
    Wishes PlacementPreferences
flip.checks.health
    FAILS flip.adapters.eligibility.FAILS
    Findings CheckResults
    HealthCheck.__init__ fitness=eligibility
    HealthCheck.start_beside start_assuming
    HealthChecks.__init__ fitness=eligibility
    PATIENCE flip.checks.check.STUCK_AFTER
    UNKNOWN flip.adapters.eligibility.UNKNOWN
flip.checks.http
    FAREWELL LIFETIME
flip.checks.names
    Names ThreadedResolver
flip.checks.tcp
    Conversation SendExpectProtocol
flip.cli.apply
    PATIENCE REQUEST_TIMEOUT
    told report_outcome
flip.cli.drain
    ask flip.adapters.cli.ask
flip.cli.events
    UNITS flip.cli.arguments.UNITS
    PATIENCE TIMEOUT_MARGIN
flip.cli.inspection.status
    Point Ownership
flip.cli.join
    FILE flip.config.paths.SYSTEM_FILE
flip.cli.local_nodes
    PATIENCE STATUS_TIMEOUT
    WAYS OPTIONS
    ids_here flip.adapters.cli.ids_here
flip.cli.node_commands
    NodeCommand.__new__ told=formatter patience=timeout
    NodeCommand.patience timeout
    NodeCommand.told formatter
flip.cli.orders
    Order NodeCommand
flip.cli.ownership
    Point Ownership
    found lookup_status
flip.cli.plan
    Case PlanScenario
flip.cli.simulate
    EPILOG NOTES
flip.cli.simulation_input
    Input SimulationInput
    LONGEST flip.simulation.faults.notation.LONGEST
flip.cli.simulation_page
    FIRST_TIMES flip.adapters.chronicle.FIRST_TIMES
flip.cli.simulation_progress
    PATIENCE BAR_DELAY
flip.config.build
    agreed with_revision
flip.config.changes.merge
    LONGEST flip.config.changes.disclosure.LONGEST
flip.config.changes.rules
    DERIVED flip.config.changes.effective.DERIVED
    NAMES flip.config.changes.effective.NAMES
flip.config.data_warnings
    alike lookalikes
flip.config.document
    Document.__dataclass_fields__ flip.adapters.config.DOCUMENT_FIELDS
    EXCERPT flip.config.parsing.syntax.EXCERPT
    Unreadable UnparsableDocument
flip.config.doubts
    data flip.adapters.config.data
flip.config.encoding
    NoText UndecodableFile
flip.config.fit
    CHECKS flip.adapters.schema_checks.CHECKS
    Check flip.adapters.config.Check
    Schema flip.adapters.config.Schema
    has_repeated_texts flip.adapters.config.has_repeated_texts
    is_address text=value
flip.config.insecure_keys
    everybody_knows why_insecure
flip.config.loading
    load_file flip.adapters.config.load_file
    locate flip.config.unvalidated.locate
flip.config.locations
    ValidationIssue.__dataclass_fields__ flip.adapters.config.ISSUE_FIELDS
    closest alike=similarity
    meant suggestion
flip.config.parts
    Parts PartialDocument
flip.config.per_server
    restrict_order flip.adapters.server_references.restrict_order
flip.config.places
    Fault ValidationIssue
    Guesses Suggestions
    Misfit ValidationIssue
    Path JsonPath
flip.config.routes
    FIRST_METRIC flip.config.sections.route_syntax.FIRST_METRIC
    HIGHEST flip.config.sections.route_syntax.HIGHEST
    Network flip.config.sections.route_syntax.Network
    ON_LINK flip.config.sections.route_syntax.ON_LINK
    OTHER_WORDS flip.config.sections.route_syntax.OTHER_WORDS
    ROUTE flip.config.sections.route_syntax.ROUTE
    RULE flip.config.sections.route_syntax.RULE
    Words flip.config.sections.route_syntax.Words
    companions routes_and_rules
flip.config.schema
    fits flip.config.validation.conformance.conforms
flip.config.shape
    validator flip.adapters.config.validator
flip.config.succession
    LISTS flip.adapters.reload.LISTS
flip.config.syntax
    Position.sign char
flip.config.values
    Addressing.__init__ companions=routes_and_rules
    Addressing.companions routes_and_rules
    Companion RouteOrRule
    RouteOrRule.__new__ spots=addresses
    RouteOrRule.spots addresses
flip.config.virtual_mac
    SETTING MAC_SETTING
flip.config.warnings
    DOUBTS RULES
    Doubt WarningRule
    MOST_TOLD MAX_PER_RULE
    heads record_size
    lone_servers single_servers
flip.consensus.acceptor
    Acceptor.told exchange_revision
    unwritten log_write_failure
flip.consensus.acceptor_set
    AcceptorSet.runs active
flip.consensus.acceptor_store
    AcceptorStore.__init__ page=state elsewhere=in_thread
    AcceptorStore.elsewhere in_thread
    AcceptorStore.page state
    serialized page=state
flip.consensus.active_config
    starting page=state
flip.consensus.applier
    Configurable.unservable flip.adapters.reconfiguration.unservable
    OUT REMOVED
    RevisionApplier.say flip.adapters.reload.say_alarm
flip.consensus.base
    base_of page=state
    carried_over page=state
    legacy_base page=state
flip.consensus.catch_up
    RevisionCatchUp.beat tick
    SELDOM RETRY_TICKS
flip.consensus.default_owners
    at_home default_owners_after
flip.consensus.divergence
    report describe_divergence
flip.consensus.history
    RevisionHistory.__init__ elsewhere=in_thread
flip.consensus.paxos
    Annotate flip.adapters.paxos.Annotate
    Decision flip.consensus.proposer.Decision
    Outcome flip.consensus.proposer.Outcome
    Paxos.in_force committed
    silent ignore_no_response
    unwritten flip.consensus.acceptor.log_write_failure
flip.consensus.proposer
    silent ignore_no_response
flip.consensus.revision
    Fence Barrier
flip.consensus.service
    BEAT TICK
    ConsensusService.page state
    ConsensusService.trouble problem
    FENCE_PAUSE BARRIER_PAUSE
    FENCE_POLLS BARRIER_POLLS
    FenceWatch BarrierWatch
    HASTE FETCH_DELAY
flip.control.causes
    Causes MoveCauses
flip.control.chronicle
    Chronicle MembershipLogger
    Chronicle.address_trouble flip.adapters.chronicle.address_trouble
    Chronicle.alarm flip.adapters.chronicle.alarm
    Chronicle.guard_trouble flip.adapters.chronicle.guard_trouble
flip.control.events
    Follower EventSubscriber
flip.control.events_alarms
    AlarmEvents AlarmRegistry
    LOOKS flip.adapters.chronicle.LOOKS
flip.control.moves
    Moves MoveTracker
    NAMED flip.monitoring.movement.move_messages.NAMED
    SHORTEST flip.monitoring.movement.move_messages.SHORTEST
flip.control.parts
    NodeParts.__init__ keeper=reconciler chronicle=membership_log granting=lease_server
    NodeParts.__init__ agreement=consensus silence=hold_down grants=lease_client
    NodeParts.agreement consensus
    NodeParts.chronicle membership_log
    NodeParts.granting lease_server
    NodeParts.keeper reconciler
    Parts NodeParts
    Parts.__init__ keeper=reconciler chronicle=membership_log granting=lease_server
    Parts.__init__ silence=hold_down grants=lease_client
    Parts.chronicle membership_log
    Parts.granting lease_server
    Parts.keeper reconciler
flip.control.server
    PATIENCE CLIENT_TIMEOUT
flip.control.socket_discovery
    leave_link create_link
    look discover
flip.control.status
    STUBBORN flip.adapters.chronicle.STUBBORN
    why_waiting keeper=reconciler
flip.control.troubles
    GRAVE flip.adapters.chronicle.GRAVE
flip.control.whereabouts
    Whereabouts DiscoveredSockets
flip.cutover.peers
    CutoverPeers.tell publish
flip.cutover.procedure
    SHOWN flip.cutover.host.SHOWN
flip.cutover.responder
    SOLICITED flip.kernel.arp_ndp.frames.SOLICITED
flip.daemon
    Daemon.__init__ agreed=consensus_state
flip.demo.audience
    Audience DemoReporter
    Moment DemoEvent
flip.demo.cluster
    Cluster.__init__ workplace=workspace
    Cluster.cut partition
    Cluster.workplace workspace
flip.demo.performance
    Ending DemoOutcome
    Outcome DemoOutcome
    Theatre DemoDisplay
flip.demo.relay
    Link Relay
    Relay.cut partition
    Relay.is_cut is_partitioned
flip.demo.scenario
    ALL_CUT_OFF PARTITIONED
    CUT PARTITION_TIME
flip.demo.session
    perform theatre=display
flip.demo.steps
    ScenarioRunner.__init__ audience=reporter
    ScenarioRunner.cut partition
flip.demo.walk
    Walk ScenarioRunner
flip.demo.workplace
    Workplace Workspace
flip.exclusive.asking
    Asking LeaseClient
flip.exclusive.claim_numbers
    ClaimNumberSource.__init__ risen=on_raised
flip.exclusive.claimant
    Claimant.__init__ patience=timeout
    Claimant.is_mute is_unresponsive
    Claimant.silent unreachable
    Claimant.switch patience=timeout
    Gain LeaseExtension
flip.exclusive.granting
    Granting LeaseServer
flip.exclusive.hold_down
    ClockJumpDetector flip.exclusive.lease_client.ClockJumpDetector
    TOLERANCE flip.exclusive.lease_client.TOLERANCE
flip.exclusive.lease
    Point flip.points.Point
    Terms LeaseTerms
flip.exclusive.lease_client
    ClockJumpDetector.look check
    LeaseClient.__init__ post=transport
    LeaseClient.rights permits
flip.exclusive.lease_permit
    LeasePermit.__init__ asked=on_pending watched=on_deadline
    LeasePermit.over unsent_releases
flip.exclusive.lease_server
    COMPLAINT_PAUSE MISMATCH_LOG_INTERVAL
    LeaseServer.__init__ post=transport keep=persist
flip.exclusive.lots
    Lot RenewalBatch
    Lots RenewalBatches
flip.exclusive.numbers
    Numbers ClaimNumberSource
flip.exclusive.permit
    Free UnrestrictedPermit
flip.exclusive.post
    Post LeaseTransport
flip.exclusive.renewal_batches
    RenewalBatches.claims lots=batches
flip.exclusive.right
    Right LeasePermit
flip.exclusive.silence
    Silence VoterHoldDown
    Steps flip.exclusive.lease_client.ClockJumpDetector
flip.exclusive.timers
    Timers NamedTimers
flip.exclusive.voter
    Award PendingGrant
    Voter.__init__ patience=timeout silent_until=hold_down_until
    Voter.switch patience=timeout silent_until=hold_down_until
flip.guard.core
    GuardCore.__init__ watch=lock tell=report
    GuardCore.ended said=last_line
flip.guard.daemon
    LOOK CHECK_INTERVAL
    RemoteGuard.__init__ turn=lock
    SILENCE STANDBY_AFTER
flip.guard.fallback
    FallbackGuard.__init__ turn=lock tell=report
    FallbackGuard.let_go force_release
    FallbackGuard.relieve drop_queued
    NOBODY UNRESPONSIVE
flip.guard.forked
    ForkedHooks.__init__ say=on_output
    ForkedHooks.breathe read_throttled
flip.guard.handle
    GuardHandle.ask ping
    GuardHandle.asked awaiting_pong
    GuardHandle.look update_ping_age
    GuardHandle.silence ping_age
flip.guard.interface
    Condition GuardHealth
    LetGo ForcedRelease
    Stage ReleaseStage
flip.guard.loop
    Loop.__init__ say=log_line
flip.guard.messages
    Said OutputLine
flip.guard.running
    GuardedPoint.gone release_duration
    GuardedPoint.leaving release_cause
    Running RunningCall
    RunningCall.press escalate
flip.guard.sentry
    Sentry GuardCore
flip.guard.shift
    Shift GuardHandle
flip.guard.standin
    StandIn FallbackGuard
flip.guard.takeover
    LockWaiter.__init__ turn=lock
    LockWaiter.haunted blocked_until
    LockWaiter.next_look next_attempt
    LockWaiter.ours held
    LockWaiter.over ended
flip.guard.turn
    FileTurn GuardLock
flip.guard.watch
    Left OrphanedHook
    PlaceInLine LockWaiter
    Turn TakeoverLock
flip.holdings.address.addresses
    Addresses AddressService
    Addresses.start keeper=reconciler
flip.holdings.address.conflicts
    Conflicts ConflictDetector
flip.holdings.address.dispatch
    Dispatch HookDispatcher
flip.holdings.address.guard
    KernelGuard.__init__ upkeep=renewals
flip.holdings.address.kept
    Keeping ManagedAddresses
    Kept ManagedPoint
    Kept.asked flip.adapters.address_parts.asked
    Kept.ends flip.adapters.address_parts.ends
    Kept.puts flip.adapters.addresses.puts
flip.holdings.address.lifetimes
    Lifetimes.lease flip.adapters.addresses.lease
flip.holdings.address.links
    Links LinkMonitor
    Links.__init__ fitness=eligibility
    Unfit flip.adapters.eligibility.EligibilityReporter
flip.holdings.address.orphans
    Orphans LeaseWait
flip.holdings.address.repair
    Repair.__init__ upkeep=maintainer
flip.holdings.address.upkeep
    RENEWALS flip.addresses.vips.lifetimes.RENEWALS
    Upkeep AddressMaintainer
    Upkeep.__init__ keeping=managed
    Upkeep.be_exact flip.adapters.address_parts.be_exact
    Upkeep.extend flip.adapters.address_parts.extend
    Upkeep.start flip.adapters.address_parts.start
    WORTH flip.addresses.assignment.renewals.MIN_GAIN
flip.holdings.checks.health
    Condition CheckResults
    HealthCheck.__init__ fitness=eligibility
    HealthChecks.__init__ fitness=eligibility
flip.holdings.checks.names
    Names ThreadedResolver
flip.holdings.checks.probes
    Probe CheckProbe
flip.holdings.child
    BREATH THROTTLE_INTERVAL
flip.holdings.commits
    Commits GroupCommit
flip.holdings.course
    Course GroupCall
flip.holdings.departure
    leave keeper=reconciler
flip.holdings.eligibility
    Way PlacementMode
flip.holdings.failback
    Failback.__init__ fitness=eligibility outlook=cluster_view
    Failback.recovered flip.adapters.holdings_state.recovered
    Failback.settle flip.adapters.holdings_state.settle
flip.holdings.grants.asking
    Asking LeaseClient
flip.holdings.grants.granting
    Granting LeaseServer
flip.holdings.grants.lease
    Point flip.points.Point
    Terms LeaseTerms
flip.holdings.grants.numbers
    Numbers ClaimNumberSource
flip.holdings.grants.permit
    Free UnrestrictedPermit
flip.holdings.grants.post
    Post LeaseTransport
flip.holdings.grants.right
    Right LeasePermit
flip.holdings.grants.silence
    Silence VoterHoldDown
flip.holdings.grants.steps
    Steps flip.exclusive.lease_client.ClockJumpDetector
flip.holdings.grants.voter
    Award PendingGrant
flip.holdings.guard.daemon
    FIRST_PATIENCE flip.adapters.lease_guard.FIRST_PATIENCE
    Link GuardLink
flip.holdings.guard.forked
    BREATH THROTTLE_INTERVAL
    ForkedHooks.survives flip.adapters.lease_guard.forked_survives
flip.holdings.guard.interface
    Condition GuardHealth
    LetGo ForcedRelease
    Stage ReleaseStage
flip.holdings.guard.launch
    launch flip.adapters.lease_guard.launch
flip.holdings.guard.messages
    Ping GuardPing
    Pong GuardPong
flip.holdings.guard.post
    Post GuardedPoint
flip.holdings.guard.running
    DESPAIR flip.programs.escalation.GRACE
    Hooks HookStarter
    Hooks.survives flip.adapters.lease_guard.may_survive
    Press flip.adapters.lease_guard.Press
    Running RunningCall
    Running.due flip.adapters.lease_guard.due
    Running.pressed flip.adapters.lease_guard.pressed
    Running.verdict flip.adapters.lease_guard.verdict
flip.holdings.guard.sentry
    Sentry GuardCore
flip.holdings.guard.watch
    Turn TakeoverLock
    Watch flip.adapters.lease_guard.Watch
flip.holdings.holding
    LONGEST_PAUSE flip.programs.call.LONGEST_PAUSE
    pause flip.programs.call.pause
    trouble flip.adapters.programs.trouble
flip.holdings.keeper
    CANNOT_SETTLE flip.adapters.eligibility.CANNOT_SETTLE
    FAILING flip.adapters.eligibility.FAILING
    Keeper Reconciler
    Keeper.distress no_healthy_node
    Keeper.fitness eligibility
    Keeper.gate readiness
    Keeper.leftovers orphaned
    Keeper.outlook cluster_view
flip.holdings.overlap
    Overlap.__init__ leftovers=orphaned
flip.holdings.register
    Register GrantStore
flip.holdings.roll
    Roll RunningHooks
flip.holdings.runner
    GRACE flip.programs.escalation.GRACE
    HookRunner.__init__ roll=running_hooks
flip.holdings.slots
    Urgency HookPriority
flip.holdings.store
    Store.forget flip.adapters.journal.forget
flip.holdings.tally
    Tally HookLog
flip.hooks.announce
    ETHERNET flip.adapters.kernel.ETHERNET
    PAUSE flip.adapters.kernel.PAUSE
    ROUNDS flip.adapters.kernel.ROUNDS
    announce flip.adapters.kernel.announce
    frames_for flip.adapters.kernel.frames_for
flip.hooks.bsd
    ELSEWHERE FALLBACK_DIRECTORIES
flip.hooks.failure
    CAPABILITIES flip.kernel.capabilities.CAPABILITIES
    Failure HookError
flip.hooks.linux
    Place flip.adapters.secondaries.Place
    down address=asked
    up address=asked
flip.hooks.secondaries
    CONF flip.config.loading.INTERFACES
    KEPT_FLAGS flip.adapters.secondaries.KEPT_FLAGS
    KEPT_WORDS flip.adapters.secondaries.KEPT_WORDS
    removal flip.adapters.secondaries.removal
    safe_neighbours flip.adapters.secondaries.safe_neighbours
flip.hooks.tool
    Tool flip.adapters.hooks.Tool
flip.importer.keepalived.scripts
    advise flip.adapters.importer.advise
flip.importer.keepalived.trackers
    PROCESS_NAME flip.importer.keepalived.probes.PROCESS_NAME
flip.importer.keepalived.vocabulary
    SCRIPT flip.adapters.importer.SCRIPT
flip.journal.grant_store
    Elsewhere InThread
    GrantStore.__init__ elsewhere=in_thread complain=report_persistent
    GrantStore.tend write_pending
    GrantStore.trouble alarm
    GroupCommit.__init__ elsewhere=in_thread
flip.journal.journal
    About EventDetails
    Journal.__init__ elsewhere=in_thread
    Journal.tend write_pending
    Journal.trouble grant_store_alarm
    Trust QuarantineRecord
flip.journal.register
    Commits GroupCommit
    Register GrantStore
flip.journal.store
    About EventDetails
    Contents.__init__ buried=voted_down_incarnation
    Contents.buried voted_down_incarnation
    Trust QuarantineRecord
flip.journal.wal
    left_out dropped_frames
flip.journal.writer
    Writer.complain report_persistent
flip.keeper.alarms
    Difference ConfigMismatchAlarm
    Distress NoHealthyNodeAlarm
flip.keeper.attempts
    Attempts.__init__ book=resource_table
    End AttemptResult
flip.keeper.bulletin
    Bulletin ClaimBatcher
flip.keeper.cluster_view
    Rivals RivalClaims
    Way PlacementMode
flip.keeper.departure
    leave keeper=reconciler
flip.keeper.division
    Division SystemPlacement
    Division.__init__ book=resource_table
flip.keeper.failback
    Failback.__init__ fitness=eligibility
flip.keeper.fitness
    Fitness Eligibility
flip.keeper.hearing
    Hearing ClaimConflictCheck
flip.keeper.holdings
    Book ResourceTable
flip.keeper.hook_queue
    Due UniqueQueue
    NextTurn PassScheduler
    Urgency HookPriority
flip.keeper.keeper
    Keeper Reconciler
    Keeper.distress no_healthy_node
    Keeper.fitness eligibility
    Keeper.leftovers orphaned
flip.keeper.last_word
    LastWord Reannouncer
flip.keeper.leftovers
    Leftovers OrphanedResources
    Overlap.__init__ leftovers=orphaned
flip.keeper.quarantine
    Quarantine.__init__ book=resource_table fitness=eligibility
flip.keeper.readiness
    Readiness.__init__ fitness=eligibility
flip.keeper.situations
    Situations.__init__ hearing=conflict_check
    Situations.hearing conflict_check
    has_hearings checks_conflicts
flip.keeper.system
    SystemKeeper SystemReconciler
    SystemKeeper.__init__ book=resource_table hearing=conflict_check
flip.keeper.transition
    outlives keeper=reconciler
flip.keeper.verification
    Verification.__init__ book=resource_table
flip.kernel.anchors
    AnchorIndex.tied_to anchored_to
flip.kernel.announcement
    announcement notices=kinds
flip.kernel.blocking
    BlockingRequests.carry_out execute
flip.kernel.capabilities
    complaint problem
    other_prefix there=existing
    refusal verdict=result
flip.kernel.changes
    Changes.__init__ farewell=resetter
flip.kernel.connection_reset
    ConnectionResetter.bid reset
    DESTINATION flip.kernel.netlink.route_messages.DESTINATION
    ROUTE_HEADER flip.kernel.netlink.route_messages.ROUTE_HEADER
flip.kernel.exchange
    CROWDED TRANSIENT
    KernelRequests.__init__ doubtful=resync
    KernelRequests.carry_out execute
flip.kernel.farewell
    Farewell ConnectionResetter
flip.kernel.frames
    Headless CookedFrame
flip.kernel.interface
    Kernel.announce notice=kind
    Notice AnnouncementKind
    Put AddAddress
    Remove RemoveAddress
    Renewal.__init__ puts=additions
    Renewal.puts additions
flip.kernel.linux
    LinuxKernel.announce notice=kind
    PROBED flip.adapters.kernel.MAC_SIZE
flip.kernel.macvlan_requests
    set_up flip.kernel.netlink.rtnetlink.set_up
flip.kernel.macvlans
    SETTINGS flip.adapters.macvlans.SETTINGS
flip.kernel.order
    AddressOrder.add news=message
flip.kernel.probe
    Asked PendingProbes
flip.kernel.queries
    Batch.__init__ verdicts=results
flip.kernel.questions
    Question NetlinkQuery
    Repetition UnacknowledgedBatch
flip.kernel.readers
    TimeSlicer.turn checkpoint
    Turns TimeSlicer
flip.kernel.renewing
    Renewing BulkRenewer
    TOLD_WITHIN SEND_WITHIN
flip.kernel.routes
    LINK flip.kernel.fib.routing.LINK
    TO_TABLE UNICAST
    UNIVERSE flip.kernel.fib.routing.UNIVERSE
flip.kernel.rtnetlink
    AddressNews AddressMessage
    LinkNews LinkMessage
    TWIN_LIFE TEMPORARY_LIFETIME
    spelling format_ip
    verdict read_result
flip.kernel.scope
    answers_elsewhere answers_for_other_interfaces
    lacking_for_macvlan flip.adapters.macvlans.lacking_for_macvlan
flip.kernel.sockets
    DELETE_ROUTE flip.kernel.netlink.route_messages.DELETE_ROUTE
    HostSockets.headless cooked
    NEW_ROUTE flip.kernel.netlink.route_messages.NEW_ROUTE
    Sockets.headless cooked
    listen_to_removals listen_to_routing
flip.kernel.table
    Table.address_gone remove_address news=message
    Table.address_there update_address news=message
    Table.deaf not_receiving
    Table.link_gone remove_link news=message
    Table.link_there update_link news=message
    Table.put assign
    Table.put_all assign_all
    Table.ties anchor_index
flip.kernel.ties
    Ties AnchorIndex
flip.kernel.unmanaged
    complaint unmanaged_warning strangers=addresses
    is_strange is_unmanaged
flip.kernel.watch
    KernelWatch.doubt mark_stale
    KernelWatch.heard notifications
    KernelWatch.sure in_sync
    Telling ChangeNotifier
flip.log
    LISTED flip.abbreviation.LISTED
    few flip.abbreviation.few
flip.membership.anti_entropy
    AntiEntropy.look start_due
    AntiEntropy.switch flip.adapters.anti_entropy.switch
flip.membership.confirmations
    Confirmations.__init__ touch=quorum_tracker contact=quorum_tracker
flip.membership.contact
    Contact QuorumTracker
flip.membership.datagram
    COMPLAINT_PAUSE LOG_PAUSE
    GossipProtocol.speaks peer_version
    news_room piggyback_room
flip.membership.detector
    Detector.__init__ questions=transport touch=quorum_tracker contact=quorum_tracker
    Detector.ask_anew probe_all_again
    Detector.ask_somebody ping_unreachable
    Detector.hear_out probe_unacknowledged
    Detector.sign_of_life heard_from
    Questions ProbeTransport
flip.membership.dissemination
    Push GossipBatcher
flip.membership.exchange
    ERRANDS MAX_INDIRECT_PROBES
    Exchange.__init__ sign_of_life=heard_from touch=quorum_tracker contact=quorum_tracker
flip.membership.health
    Health.late silence=stall
    Health.stretch multiplier
    Pulse LagMonitor
flip.membership.icmp
    Reply EchoReply
flip.membership.listening
    Listening NodeSockets
flip.membership.member
    Member.garbled has_malformed_claims
    Member.heard reported_incarnation
    spoken voter_names
flip.membership.own_record
    OwnRecord.__init__ doubled=duplicate_found
flip.membership.pace
    Pace ProbeRateLimiter
flip.membership.ping
    Ping Pinger
flip.membership.port
    Arrival flip.adapters.gossip.Arrival
    GossipPort.__init__ proto=protocol
    TURN TIME_SLICE
flip.membership.pulse
    Pulse LagMonitor
flip.membership.push
    Push GossipBatcher
flip.membership.quorum
    QuorumTracker.in_touch has_quorum
    QuorumTracker.in_touch_since quorum_since
    QuorumTracker.last_ack last_direct_ack
    QuorumTracker.last_sign last_direct_reply
    QuorumTracker.last_word last_any_ack
    QuorumTracker.parted member_left
    QuorumTracker.settled ready
    QuorumTracker.signed replied
    QuorumTracker.signs_since replies_since
    QuorumTracker.unheard unacknowledged
    QuorumTracker.vouched mark_reachable
flip.membership.reconciliation
    Reconciliation AntiEntropy
    Reconciliation.__init__ touch=quorum_tracker contact=quorum_tracker
flip.membership.roster
    Roster.absent flip.adapters.members.absent
    Roster.buried voted_down_incarnation
    Roster.confirmed flip.adapters.members.confirmed
    Roster.learn_lists flip.adapters.membership.learn_lists
    Roster.left flip.adapters.members.left
    Roster.on_buried on_voted_down
    Roster.others flip.adapters.members.others
flip.membership.search
    Search PeerSearch
flip.membership.service
    Membership.amend flip.adapters.membership.amend
    Membership.check_pulse check_stall
    Membership.contact quorum_tracker
    Membership.in_touch has_quorum
    Membership.on_doubled on_duplicate
    Membership.on_found_down on_voted_down
    Membership.on_touch on_quorum_change
    Membership.pulse lag_monitor
    Membership.settled ready
    Membership.tell push_soon
    Membership.touch quorum_tracker
flip.membership.touch
    Touch QuorumTracker
flip.membership.triggered_probes
    PeerSearch.follow update in_touch=has_quorum
    Sweep.doubt start
flip.membership.unplanned
    Pace ProbeRateLimiter
    Search PeerSearch
flip.membership.witness
    Witness Witnesses
flip.monitoring.address_status
    kept address_states
flip.monitoring.events
    EventLog.forget follower=subscriber
flip.monitoring.membership_log
    MembershipLogger.switch flip.adapters.config_source.switch
    VOTES_TOLD SMALL_QUORUM
flip.monitoring.move_causes
    AILMENTS flip.adapters.eligibility.AILMENTS
    DIVIDED RECOMPUTED
    MoveCauses.of_plan of_placement
    NOBODY_HAD_IT VACANT
    VOTERS_TOLD VOTERS_NAMED
    WORDS STATE_CAUSES
flip.monitoring.notify
    LAST_WORDS STOP_TIMEOUT
    Notifier.__init__ teller=runner
    PAUSE flip.programs.queue.DELAY
flip.monitoring.parts
    NodeParts.__init__ silence=hold_down grants=lease_client
    NodeParts.grants lease_client
    NodeParts.silence hold_down
flip.monitoring.problems
    Answer NodeStatus
    OUTCAST IGNORED_BY_PEERS
    Trouble NodeProblem
    there online_count
    troubles find_problems
flip.node
    Node.__init__ agreed=consensus_state
    STATE_HOOK_GRACE flip.adapters.shutdown.STATE_HOOK_GRACE
    UNGUARDED flip.reconciler.supervision.guard_supervisor.UNGUARDED
flip.notify
    LONGEST flip.programs.resources.LONGEST
    Teller EventRunner
flip.process.lines
    is_journal flip.process.systemd.is_journal
flip.process.output
    Output.finish patience=timeout
    PATIENCE FLUSH_TIMEOUT
flip.process.preflight
    answers is_listening
    complaints problems
flip.process.realtime
    complaint problem
flip.process.reaper
    FIRST INIT_PID
    adopt start_reaping
flip.process.signals
    LAST_WORDS FLUSH_TIMEOUT
    SAME_WISH REPEAT_WINDOW
flip.process.spool
    Spool.finish patience=timeout
flip.programs.call
    failed said=last_line
flip.programs.child
    SIGNALS flip.programs.spawning.SIGNALS
flip.programs.escalation
    Escalation.press escalate
flip.programs.output
    BREATH THROTTLE_INTERVAL
    HookOutput.__init__ say=on_stdout complain=on_stderr
    Lines.__init__ say=on_line
flip.programs.running_hooks
    RunningHooks.enter add
    RunningHooks.strike remove
flip.proposing
    Proposing ConfigCommands
    Proposing.reload flip.adapters.reload.reload
flip.reconciler.alarms
    DONE CONSEQUENCES
flip.reconciler.attempts
    VAIN NEVER_LIVE_FAILURES
flip.reconciler.candidates
    candidates standings=states
    stays_with retaining_node standings=states
flip.reconciler.claim_batcher
    ClaimBatcher.__init__ turn=scheduler
    ClaimBatcher.is_due should_publish told=published
flip.reconciler.claim_conflicts
    ClaimConflictCheck.__init__ lately=propagation_time
    ClaimConflictCheck.look observe division=placement
    ClaimConflictCheck.over is_complete
    ClaimConflictCheck.switch lately=propagation_time
    PLANS PLACEMENTS
flip.reconciler.cluster_view
    ClusterView.behind flip.adapters.cluster_view.behind
    ClusterView.differing flip.adapters.cluster_view.differing
    ClusterView.divided flip.adapters.cluster_view.divided
    ClusterView.hinder flip.adapters.holdings_state.hinder
    ClusterView.hindrance obstacle_rivals
    ClusterView.own_rank flip.adapters.cluster_view.own_rank
    ClusterView.planning flip.adapters.cluster_view.planning
    ClusterView.rank_of flip.adapters.cluster_view.rank_of
    ClusterView.spare able_to_serve
    ClusterView.standings eligibility_states
    HINDERED OBSTRUCTED
    PlacementMode flip.allocation.candidates.PlacementMode
    decisive decision_fields
    stays_with flip.allocation.candidates.stays_with
flip.reconciler.eligibility
    Eligibility.__init__ turn=scheduler
    Eligibility.admit flip.adapters.eligibility.admit
    Eligibility.ailment advertised_cause
    Eligibility.exclude flip.adapters.eligibility.exclude
    Eligibility.excluded flip.adapters.eligibility.excluded
    Eligibility.standing state
    Eligibility.standings advertised_states
    Eligibility.unfit flip.adapters.eligibility.unfit
    FLAPPING flip.adapters.eligibility.FLAPPING
    FLAPPING_WINDOW flip.reconciler.candidacy.damping.FLAPPING_WINDOW
    LONGEST_PENALTY flip.reconciler.candidacy.damping.LONGEST_WAIT_AFTER_VOTES
    count_down flip.adapters.eligibility.count_down
    penalty flip.reconciler.candidacy.damping.wait_after_votes
flip.reconciler.failback
    DRAINED flip.adapters.eligibility.DRAINED
    Failback.away voted_down
    Failback.heed member_changed
    RETURNED flip.adapters.eligibility.RETURNED
flip.reconciler.guard_supervisor
    GuardSupervisor.switch flip.adapters.reconciler.switch_guard_supervisor
    UNGUARDED flip.adapters.eligibility.UNGUARDED
flip.reconciler.handover
    Handover.__init__ turn=scheduler
    Handover.heed claims_changed
flip.reconciler.hook_queue
    HookQueue.__init__ turn=scheduler
    HookQueue.switch flip.adapters.reconciler.switch_hook_queue
    TURN TIME_SLICE
    UniqueQueue.__init__ turn=scheduler
    limit concurrency
    patience stuck_after
flip.reconciler.notify_scripts
    transitions standing=state
flip.reconciler.orphaned
    OrphanedResources.__init__ turn=scheduler
    OrphanedResources.forsake drop
    Overlap flip.reconciler.changes.overlap.Overlap
flip.reconciler.placement
    SystemPlacement.__init__ turn=scheduler
    SystemPlacement.deal compute_owners
    SystemPlacement.deputed provisional
flip.reconciler.quarantine
    DISTRUSTED flip.reconciler.candidacy.quarantine_states.DISTRUSTED
    FAILING flip.adapters.eligibility.FAILING
    LONGEST flip.reconciler.candidacy.quarantine_states.LONGEST
    PROVEN flip.reconciler.candidacy.quarantine_states.PROVEN
    Quarantine.forgive reset
    Quarantine.lasts indefinite
    Quarantine.try_with set_dry_run trial=dry_run
    SOONEST flip.reconciler.candidacy.quarantine_states.SOONEST
    Trial DryRunner
    VANISHING flip.adapters.eligibility.VANISHING
flip.reconciler.readiness
    CANNOT_SETTLE flip.adapters.eligibility.CANNOT_SETTLE
    INDULGENCE flip.reconciler.candidacy.lifecycle.GRACE_PERIODS
    Readiness.__init__ turn=scheduler
    Readiness.in_touch has_quorum
flip.reconciler.reannouncer
    Reannouncer.heed member_changed
    Reannouncer.speak announce_conflicts
flip.reconciler.reconciler
    Reconciler.difference config_mismatch
    Reconciler.forsake force_release
flip.reconciler.resource_table
    PLACE flip.reconciler.local.acquisitions.PLACE
    ResourceTable.doubt claim_unsure
    ResourceTable.look verify
flip.reconciler.restart
    RESTARTING flip.adapters.eligibility.RESTARTING
flip.reconciler.shutdown
    GOOD_BYES LEAVE_MESSAGES
    RELEASE_LIMIT flip.reconciler.exits.shutdown.RETRY_WINDOW
    leave flip.adapters.shutdown.leave
flip.reconciler.situations
    Situations.__init__ division=placement
    Situations.division placement
flip.reconciler.system
    SystemReconciler.__init__ turn=scheduler division=placement looker=verify_runner
    SystemReconciler.acting flip.adapters.system_gates.acting
    SystemReconciler.division placement
    SystemReconciler.doubt claim_unsure
    SystemReconciler.forsake force_release
    SystemReconciler.given_up flip.adapters.holdings_state.given_up
    SystemReconciler.has_quorum flip.adapters.system_gates.has_quorum
    SystemReconciler.heed claims_changed
    SystemReconciler.in_touch flip.adapters.system_gates.has_quorum
    SystemReconciler.look update standing=state
flip.reconciler.verification
    Verification.__init__ turn=scheduler
    Verification.go_on run_hooks
flip.reconfiguration.config_commands
    ConfigCommands.__init__ host=reloader
flip.reconfiguration.edits
    FileEdits.__init__ node=reloader
    FileEdits.commit overrule=force
    compare page=state
    edited overrule=force
flip.reconfiguration.effects
    outages flip.adapters.effects.outages
flip.reconfiguration.inspection
    decisive_checks flip.adapters.reconfiguration.decisive_checks
    unusable_interfaces flip.adapters.reconfiguration.unusable_interfaces
flip.reconfiguration.reload
    Reload.__init__ elsewhere=in_thread
    Reload.elsewhere in_thread
    Reload.unservable flip.adapters.reconfiguration.unservable
flip.reconfiguration.restart_command
    RestartCommand flip.adapters.restart.RestartCommand
flip.reload
    EDITED flip.adapters.reload.EDITED
    NEVER_IN_FORCE flip.adapters.reload.NEVER_IN_FORCE
    ONCE_IN_FORCE flip.adapters.reload.ONCE_IN_FORCE
    Reload.compare flip.adapters.reload.compare
    Reload.edit flip.adapters.reload.edit
    Reload.unheeded flip.adapters.reload.unheeded
flip.simulation.agreed
    Configure flip.adapters.simulated_parts.Configure
    SimulatedFile flip.adapters.simulated_parts.SimulatedFile
    ledger acceptor_store
flip.simulation.checks
    Ailing flip.simulation.machine.FailingSystems
flip.simulation.daemon
    Daemon flip.adapters.simulated_parts.DaemonOrNode
    KEY flip.adapters.simulated_parts.KEY
    SimulatedNode.__init__ life=run
flip.simulation.environment
    Environment.strangers foreign_hosts
    Observers.add flip.adapters.simulated_parts.add_observer
    Observers.standing_changed eligibility_changed
flip.simulation.faults.beliefs
    Mistrust BlindDetector
flip.simulation.faults.clocks
    Step ClockStep
flip.simulation.faults.detector
    BlindDetector.can_happen flip.adapters.simulated_parts.CANNOT_HAPPEN
flip.simulation.faults.fault
    Fault.__init_subclass__ flip.adapters.simulation.alias_overrides
    Fault.can_happen flip.adapters.simulated_parts.CAN_HAPPEN
    NodeFault.befall inject
    NodeFault.relieve clear
    Scoped.befall inject
    Scoped.relieve clear
    SingleEvent.relieve clear
flip.simulation.faults.links
    STRANGER FOREIGN_MAC
flip.simulation.faults.operators
    PATIENCE RETRY_INTERVAL
flip.simulation.faults.processes
    Kill Sigkill
flip.simulation.faults.schedule
    schedule schedule_faults
flip.simulation.guard
    GuardProcess.alive flip.adapters.simulated_parts.guard_alive
    GuardProcess.daemon_ended flip.adapters.simulated_parts.daemon_ended
    GuardProcess.end flip.adapters.simulated_parts.end_guard
    GuardProcess.frozen flip.adapters.simulated_parts.guard_frozen
    GuardedHooks.power_lost flip.adapters.simulated_parts.power_lost
    GuardedHooks.survives flip.adapters.simulated_parts.survives
    MachineTurn flip.adapters.simulated_parts.MachineTurn
    guard_of flip.adapters.simulated_parts.guard_of
flip.simulation.hooks
    HOOK_TIME flip.simulation.machine.HOOK_TIME
    Hooks SimulatedHooks
    afflicted is_affected
flip.simulation.host
    acceptor_store flip.adapters.assembly.acceptor_store
flip.simulation.invariants
    Diagnosed FailureDetected
    Heirs LiveNextOwner
    Lapsed LeaseExpiry
    Obeyed DrainHonoured
    PutBack AddressRestored
    Regained RegainAfterStall
    Violation flip.simulation.world.Violation
    Remembered ClaimsPersisted
    Returned FailbackRespected
    Spared HealthyOwnerKept
    Stays NoNeedlessMove
    Truth GroundTruth
    Undisturbed LeaseStability
    Waited WaitForLease
flip.simulation.invariants.addresses
    Lapsed LeaseExpiry
    PUT_BACK RESTORE_TIME
    PutBack AddressRestored
    Regained RegainAfterStall
    Violation flip.simulation.world.Violation
    Waited WaitForLease
flip.simulation.invariants.claims
    AT_ONCE flip.adapters.simulated_parts.AT_ONCE
    Remembered ClaimsPersisted
flip.simulation.invariants.configurations
    Configurations.patience shortest_timeout
flip.simulation.invariants.eligibility
    FailbackRespected flip.simulation.invariants.failback.FailbackRespected
    LOOK DRAIN_INTERVAL
flip.simulation.invariants.isolation
    Heirs LiveNextOwner
flip.simulation.invariants.leases
    Undisturbed LeaseStability
flip.simulation.invariants.rest
    Patience ConvergenceLimit
    Rest Convergence
flip.simulation.invariants.standings
    Diagnosed FailureDetected
    Obeyed DrainHonoured
    Returned flip.simulation.invariants.failback.FailbackRespected
    Spared HealthyOwnerKept
    Stays NoNeedlessMove
flip.simulation.invariants.truth
    Truth GroundTruth
flip.simulation.kernel
    SimulatedKernel.announce notice=kind
    SimulatedRoutes.there installed
flip.simulation.lifetimes
    Lifetimes SimulatedLifetimes
flip.simulation.machine
    Ailing FailingSystems
    Machine.ailing check_faults
    Machine.obeyed drain_commanded_at
    Machine.recorded flip.adapters.simulation.recorded
    Machine.standing eligibility_state
    Machine.told drain_acknowledged
    Machine.turn guard_lock_holder
flip.simulation.network
    Network.connect_tcp flip.adapters.simulated_parts.connect_tcp
flip.simulation.observer
    Observer WorldObserver
    Observers flip.simulation.environment.Observers
    WorldObserver.__init_subclass__ flip.adapters.simulation.alias_overrides
    WorldObserver.standing_changed eligibility_changed standing=state
flip.simulation.picture.palette
    TROUBLE PROBLEM
    TROUBLE_TEXT PROBLEM_TEXT
flip.simulation.picture.scene
    Break FaultSpan
    Scene.at_home original_owners
    Scene.breaks faults
flip.simulation.picture.svg
    counted flip.plurals.quantity
flip.simulation.placement
    Placement.assigned flip.adapters.simulated_parts.assigned
    Placement.link_changed flip.adapters.simulated_parts.link_changed
    Placement.vanished flip.adapters.simulated_parts.vanished
flip.simulation.playback
    rehearse record_run
flip.simulation.rehearsal
    Rehearsal RecordedRun
flip.simulation.repetition
    Spread AnswerDistribution
    Spreads RepeatedRuns
flip.simulation.report.answers
    Answers.longest_silence longest_unanswered
    Casualty NodeFailure
    Failure NodeFailure
flip.simulation.report.recording
    HookRun HookChange
    Life ProcessState
    Recording.contact has_quorum
    Recording.life process_states
    Recording.words eligibility_changes
    Word EligibilityChange
flip.simulation.report.timeline
    LETS_GO RELEASES
    NO_TOUCH LOSES_QUORUM
    SAYS ELIGIBILITY
    TAKES APPLIES
    TOUCH GAINS_QUORUM
flip.simulation.rollout
    PATIENCE RETRY_INTERVAL
flip.simulation.schedules
    Outcome ScheduleResult
flip.simulation.schedules.campaign
    Failure BrokenSchedule
    campaign told=report_progress
    rehearse play_seeds
flip.simulation.schedules.claim_races
    PATIENCE TIMEOUT_RATIO
    haste claim_race
flip.simulation.schedules.generator
    HURRIES CLAIM_RACES
    SOLITARY ISOLATIONS
flip.simulation.schedules.lease_faults
    PATIENCE LONG_TIMEOUT
    SOLITUDE ISOLATION
flip.simulation.schedules.play
    Outcome ScheduleResult
    mend clear_faults
    overheard collecting_failures
flip.simulation.segment
    Segment flip.adapters.simulated_parts.Segment
flip.simulation.solitude
    Alone BlindView
flip.simulation.streams
    Connector.knock flip.adapters.simulated_parts.knock
    Listener flip.simulation.network.Listener
    PATIENCE LONGEST_BACKOFF
flip.simulation.surroundings
    Surroundings Environment
flip.simulation.warm_start
    acquaint introduce
flip.simulation.workers
    workers worker_processes
flip.simulation.world
    World.await_touch await_quorum
    World.found store_first_revision
    World.hook_ended flip.adapters.simulated_parts.hook_ended
    World.hook_started flip.adapters.simulated_parts.hook_started
    World.segment flip.adapters.simulated_parts.segment
    World.start_acquainted warm_start
flip.tap
    Daemon flip.daemon.Daemon
    GIVE_WAY SWITCH_INTERVAL
    use_monotonic_clock flip.process.reactor.use_monotonic_clock
flip.version
    PATIENCE GIT_TIMEOUT
flip.web.connection
    Connection.stay become_stream
    Delivery ResponseProducer
    Endless StreamingResponse
    PATIENCE CLIENT_TIMEOUT
    Reading ApiRequest
flip.web.events
    BEAT HEARTBEAT
flip.web.metrics
    MoveCounter.heed count
    Status NodeStatus
flip.web.response
    Sparing TimedCache
flip.web.service
    MANY MOST_OPEN
    REST ACCEPT_PAUSE
    RateLimitedFactory.__init__ entrance=wrapped
    RateLimitedFactory.entrance wrapped
flip.wire.eligibility
    UnhealthyReason ExclusionCause
    ailment exclusion_cause
    encode_standings encode_eligibility standings=states ailments=causes
    standing eligibility_state
flip.wire.messages
    CouncilAnswer ConsensusResponse
    CouncilQuestion ConsensusRequest
    Matter RequestType
flip.wire.seal
    Channel Transport
    LIVES KEPT_RUNS
    Seal.speak set_version
    Seal.spoken version_for
    derive flip.adapters.wire.derive
flip.wire.standing
    Ailment ExclusionCause
    Standing EligibilityState
"""
# Released path of a function or method: an adapter with its released signature, which receives the
# calls that do not fit the current one.
SIGNATURES: dict[str, str] = {
    "flip.addresses.announcement.announcement": "flip.adapters.kernel.full_announcement",
    "flip.addresses.changes.Changes.__init__": "flip.adapters.kernel_parts.plain_changes",
    "flip.addresses.conflicts.ConflictDetector.__init__": "flip.adapters.addresses.conflicts",
    "flip.addresses.duplicates.DuplicateWatch.__init__": "flip.adapters.addresses.duplicate_watch",
    "flip.addresses.links.LinkMonitor.__init__": "flip.adapters.addresses.link_monitor",
    "flip.addresses.maintainer.AddressMaintainer.__init__": "flip.adapters.addresses.maintainer",
    "flip.addresses.packets.Packets.open": "flip.adapters.kernel_parts.open_packets",
    "flip.addresses.repair.Repair.__init__": "flip.adapters.addresses.repair",
    "flip.addresses.service.AddressService.__init__": "flip.adapters.addresses.service",
    "flip.addresses.service.AddressService.start": "flip.adapters.addresses.start_service",
    "flip.addresses.unmanaged.UnmanagedAddressCheck.__init__": (
        "flip.adapters.addresses.unmanaged_check"
    ),
    "flip.config.doubts.Host.__init__": "flip.adapters.config.host",
    "flip.consensus.acceptor.Acceptor.__init__": "flip.adapters.paxos.acceptor",
    "flip.consensus.paxos.Paxos.__init__": "flip.adapters.paxos.paxos",
    "flip.consensus.proposer.Proposer.__init__": "flip.adapters.paxos.proposer",
    "flip.control.commands.commands": "flip.adapters.node.commands_without_reload",
    "flip.guard.running.RunningCall.press": "flip.adapters.lease_guard.press",
    "flip.holdings.address.addresses.Addresses.__init__": "flip.adapters.address_parts.service",
    "flip.holdings.address.announcer.Announcer.__init__": "flip.adapters.address_parts.announcer",
    "flip.holdings.address.conflicts.Conflicts.__init__": "flip.adapters.address_parts.conflicts",
    "flip.holdings.address.lifetimes.Lifetimes.__init__": "flip.adapters.addresses.lifetimes",
    "flip.holdings.address.links.Links.__init__": "flip.adapters.address_parts.links",
    "flip.holdings.address.upkeep.Upkeep.__init__": "flip.adapters.address_parts.upkeep",
    "flip.holdings.child.Child.watch": "flip.adapters.programs.watch",
    "flip.holdings.guard.daemon.RemoteGuard.__init__": "flip.adapters.lease_guard.remote_guard",
    "flip.holdings.register.Register.__init__": "flip.adapters.holdings_state.register",
    "flip.kernel.changes.Changes.__init__": "flip.adapters.kernel_parts.changes",
    "flip.membership.anti_entropy.AntiEntropy.__init__": "flip.adapters.anti_entropy.init",
    "flip.membership.detector.Detector.__init__": "flip.adapters.membership.init_detector",
    "flip.membership.detector.Detector.switch": "flip.adapters.membership.switch_detector",
    "flip.membership.exchange.Exchange.__init__": "flip.adapters.gossip.exchange",
    "flip.membership.frames.SyncProtocol.send": "flip.adapters.gossip.send",
    "flip.membership.health.Health.__init__": "flip.adapters.gossip.health",
    "flip.membership.port.GossipPort.__init__": "flip.adapters.gossip.port",
    "flip.membership.reconciliation.Reconciliation.__init__": "flip.adapters.gossip.reconciliation",
    "flip.node.Node.__init__": "flip.adapters.node.init",
    "flip.reconciler.hook_queue.HookQueue.__init__": "flip.adapters.reconciler.init_hook_queue",
    "flip.reconciler.system.SystemReconciler.__init__": "flip.adapters.reconciler.init_system",
    "flip.reconfiguration.file_watch.FileWatch.__init__": (
        "flip.adapters.reconfiguration.file_watch"
    ),
    "flip.simulation.invariants.rest.Patience.__init__": (
        "flip.adapters.simulated_parts.init_patience"
    ),
    "flip.simulation.invariants.rest.Rest.__init__": "flip.adapters.simulated_parts.init_rest",
    "flip.simulation.playback.rehearse": "flip.adapters.simulated_parts.rehearse",
}
# Released path, in a module that has moved, of a name that now means something else there: its
# adapter. The released module is then a separate object, so that current code is not affected.
REPLACED: dict[str, str] = {
    "flip.cli.addresses.show": "flip.cli.inspection.status.show_addresses",
    "flip.cli.drain.run": "flip.adapters.cli.drain",
    "flip.cli.exclusive.show": "flip.cli.inspection.status.show_exclusive",
    "flip.cli.ownership.show": "flip.cli.inspection.status.show_owners",
    "flip.cli.release.run": "flip.adapters.cli.release",
    "flip.cli.retry.run": "flip.adapters.cli.retry",
    "flip.cli.undrain.run": "flip.adapters.cli.undrain",
    "flip.config.virtual_mac.faults": "flip.config.sections.address_provider.virtual_mac_faults",
    "flip.holdings.address.kept.Kept": "flip.adapters.address_parts.Kept",
    "flip.holdings.address.lifetimes.Lifetimes": "flip.adapters.address_parts.PointLifetimes",
    "flip.holdings.attempts.Attempts": "flip.adapters.holdings_system.ReleasedAttempts",
    "flip.holdings.book.Book": "flip.adapters.holdings_system.Book",
    "flip.holdings.difference.Difference": "flip.adapters.holdings.Difference",
    "flip.holdings.distress.Distress": "flip.adapters.holdings.Distress",
    "flip.holdings.division.Division": "flip.adapters.holdings.Division",
    "flip.holdings.due.Due": "flip.adapters.holdings.Due",
    "flip.holdings.fitness.Fitness": "flip.adapters.holdings.Fitness",
    "flip.holdings.flapping.count_down": "flip.adapters.eligibility.count_down_with_fitness",
    "flip.holdings.gate.Gate": "flip.adapters.holdings.Gate",
    "flip.holdings.grants.claimant.Claimant": "flip.adapters.holdings_state.ReleasedClaimant",
    "flip.holdings.guard.turn.FileTurn": "flip.adapters.lease_guard.FileTurn",
    "flip.holdings.holding.Holding": "flip.adapters.holdings_state.ReleasedHolding",
    "flip.holdings.last_word.LastWord": "flip.adapters.holdings.LastWord",
    "flip.holdings.leftovers.Leftovers": "flip.adapters.holdings.Leftovers",
    "flip.holdings.outlook.Outlook": "flip.adapters.holdings_state.ReleasedOutlook",
    "flip.holdings.outlook.Rivals": "flip.adapters.holdings_state.Rivals",
    "flip.holdings.slots.Late": "flip.adapters.holdings.Late",
    "flip.holdings.slots.Slots": "flip.adapters.holdings.Slots",
    "flip.holdings.slots.stuck": "flip.adapters.holdings.stuck",
    "flip.holdings.system.SystemKeeper": "flip.adapters.holdings_system.SystemKeeper",
    "flip.holdings.verification.Verification": "flip.adapters.holdings_system.ReleasedVerification",
    "flip.keeper.fitness.count_down": "flip.adapters.eligibility.count_down_with_fitness",
}
# Current path of a method whose released calls differ in an argument's type or by an option: a
# decorator that makes it accept both. It is imported with the module, so it must import little.
DECORATED = {
    "flip.simulation.invariants.owners.Neighbours.__init__": (
        "flip.adapters.simulation.init_neighbours"
    ),
    "flip.simulation.observer.WorldObserver.stepped": "flip.adapters.simulation.stepped",
    "flip.simulation.placement.Placement.__init__": "flip.adapters.simulation.init_placement",
    "flip.simulation.world.World.__init__": "flip.adapters.simulation.init_world",
    "flip.simulation.world.World.observe": "flip.adapters.simulation.observe",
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
# The adapters in `MEMBERS` that are properties with a setter.
WRITABLE = {
    "flip.adapters.address_parts.asked",
    "flip.adapters.address_parts.ends",
    "flip.adapters.cluster_view.divided",
    "flip.adapters.system_gates.acting",
    "flip.adapters.system_gates.has_quorum",
}
