"""The reconciler: acquires and releases resources to match the placement of the cluster.

The modules form six tiers. Each imports only from its own tier and from those listed before it.
tests/test_layers.py reads this list and enforces it, so a new module must be added here.

1. Rules: pure functions and state machines, without timers or I/O.
       acquisitions, candidates, decision, holding, lifecycle, mismatch_states, point_changes,
       quarantine_states, recovery, role_states, summaries
2. State: what this node knows about the cluster and about its own data points.
       caretaking, claim_index, cluster_view, cohosts, config_ranks, exiting_voters, hook_queue,
       local_ownership, membership, newest_config, node_states, precedence, replacements,
       resource_table, restart_ticket, tie_break, unknown_peers, unseen_rivals, waiting_points,
       whole_systems
3. Eligibility: whether this node may own the data points of a system.
       drains, eligibility, failback, pauses, quarantine, readiness, roles
4. One system: places its data points, and runs and verifies their hooks.
       active_units, attempts, claim_conflicts, hook_dispatch, hook_outcomes, placement,
       planned_stops, release_pacing, situations, slow_releases, starts, system, system_gates,
       verification, vip_first
5. All systems: the reconciler itself, and what concerns several systems or configurations.
       alarms, former_holders, lease_barriers, mismatch, orphaned, outgoing_systems, overlap,
       reannouncer, reconciler, relay_watch, succession, summary_exchange
6. Users of the reconciler: the parts of a node that follow it or direct it.
       fence_supervisor, guard_supervisor, hook_retries, notify_scripts, restart, service_guard,
       shutdown, state_hooks, voter_exit, voter_watch
"""
