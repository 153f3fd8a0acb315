"""The tests that fail without a rule for which no saved schedule does."""

# Rules that no fault schedule can exercise, or that a second rule backs up so that no whole-cluster
# schedule fails without them. Each maps to a test that does fail.
DIRECTED = {
    "D10": (
        "tests.simulated.scenarios.test_evidence.DelayedRefutationTests"
        ".test_peer_votes_at_once_against_a_relayed_refutation"
    ),
    "D3": (
        "tests.simulated.scenarios.test_evidence.OldVotesTests"
        ".test_isolated_node_suspects_no_peer_even_after_healing"
    ),
    "D4": (
        "tests.unit.cluster.membership.test_detector.VoteTests.test_vote_targets_the_incarnation_that_was_probed"
    ),
    "D5": (
        "tests.simulated.scenarios.test_process_faults.StallTests"
        ".test_stalled_node_regains_quorum_promptly_from_fresh_responses"
    ),
    "R7": (
        "tests.simulated.scenarios.test_changes.DisagreementTests"
        ".test_higher_config_version_decides_the_placement"
    ),
    "R7-heir": (
        "tests.unit.reconciler.cluster.test_cluster_view.EligibilityTests"
        ".test_outdated_peer_is_ready_only_for_what_it_holds"
    ),
    "R7-deputies": (
        "tests.unit.reconciler.test_reconciler.ConfigurationTests"
        ".test_node_serves_for_an_outdated_peer_until_it_catches_up"
    ),
    "R4-newcomer": (
        "tests.unit.reconciler.per_system.test_system.RecoveryTests"
        ".test_unrecorded_claim_yields_to_a_peer_even_without_quorum"
    ),
    "R13": (
        "tests.simulated.scenarios.test_restoration.SoleOwnerTests.test_vip_returns_after_a_stall"
    ),
    "R13-answered": (
        "tests.simulated.scenarios.test_restoration.OtherOwnerTests"
        ".test_vip_stays_with_a_new_owner_that_stalls"
    ),
    "K7": (
        "tests.simulated.scenarios.test_failover.StartTests"
        ".test_restarted_owner_keeps_the_resources_of_a_dead_member"
    ),
    "K8": (
        "tests.unit.reconciler.test_reconciler.ForcedReleaseTests"
        ".test_forced_release_drops_the_claim_and_records_an_event"
    ),
    "K5": (
        "tests.simulated.scenarios.test_changes.RollingChangeTests"
        ".test_removed_data_point_is_released_after_a_rolling_restart"
    ),
    "M5": (
        "tests.simulated.scenarios.test_process_faults.DuplicateIdTests"
        ".test_younger_duplicate_exits_and_the_older_raises_an_alarm"
    ),
    "E9-list": (
        "tests.unit.cluster.leases.test_voter.ScopeTests.test_request_with_a_different_voter_list_is_ignored"
    ),
    "R3-out": (
        "tests.simulated.scenarios.test_quarantine.HookTests"
        ".test_permanently_broken_node_does_not_disturb_the_owner"
    ),
    "R8": (
        "tests.simulated.scenarios.test_process_faults.FlappingTests"
        ".test_flapping_member_is_ineligible_for_increasing_periods"
    ),
    "S1": (
        "tests.simulated.scenarios.test_process_faults.LargeClusterTests"
        ".test_one_failure_causes_no_lasting_probe_storm"
    ),
    "S2": (
        "tests.simulated.scenarios.test_network.LossTests"
        ".test_thirty_percent_loss_causes_no_false_verdict"
    ),
    "M1": (
        "tests.unit.cluster.membership.test_roster.VoteTests"
        ".test_votes_count_before_the_record_of_their_incarnation_arrives"
    ),
    "M2": (
        "tests.unit.cluster.membership.test_roster.TieTests.test_same_record_wins_in_either_order"
    ),
    "M3": (
        "tests.unit.cluster.membership.test_roster.PacketIncarnationTests"
        ".test_higher_incarnation_ends_the_left_state"
    ),
    "M4": (
        "tests.unit.cluster.membership.test_datagram.PingTests"
        ".test_sender_with_a_lower_incarnation_gets_its_record_once_a_second"
    ),
    "M6": (
        "tests.unit.reconciler.cluster.test_cluster_view.EligibilityTests"
        ".test_unreachable_next_owner_is_not_ready"
    ),
    "R1+": (
        "tests.unit.cluster.membership.test_quorum.ReadyTests"
        ".test_miss_begun_before_gaining_quorum_does_not_count"
    ),
    "R2-first": (
        "tests.unit.reconciler.per_system.test_system.SimultaneousClaimTests"
        ".test_later_server_withdraws_until_the_rival_does"
    ),
    "R2-unheard": (
        "tests.unit.reconciler.cluster.test_cluster_view.ClaimTests"
        ".test_peer_without_a_record_may_claim_anything"
    ),
    "anti-entropy": (
        "tests.unit.cluster.membership.test_anti_entropy.AntiEntropyTests"
        ".test_isolated_node_tries_one_peer_per_interval"
    ),
    "nonce": (
        "tests.unit.cluster.membership.test_exchange.AckTests"
        ".test_ack_proves_liveness_as_of_when_the_ping_was_sent"
    ),
    "suspect": (
        "tests.unit.cluster.membership.test_dissemination.PendingUpdateTests"
        ".test_packet_to_a_suspect_begins_with_the_votes_against_it"
    ),
    "votes": (
        "tests.unit.cluster.membership.test_roster.PacketIncarnationTests"
        ".test_higher_incarnation_revives_a_down_member"
    ),
    "E2-quorum": (
        "tests.unit.cluster.leases.test_claimant.QuorumTests.test_deadline_follows_the_newest_quorum"
    ),
    "E3-number": (
        "tests.unit.cluster.leases.test_voter.ReleaseTests.test_late_release_does_not_end_a_later_claim"
    ),
    "E3-record": (
        "tests.simulated.scenarios.test_exclusive.VoterTests.test_record_without_claims_frees_no_grant"
    ),
    "E5-age": (
        "tests.unit.cluster.leases.test_claimant.QuorumTests"
        ".test_grants_read_after_a_long_stall_permit_nothing"
    ),
    "E6": (
        "tests.unit.cluster.leases.test_claimant.WithdrawalTests.test_backoff_is_growing_bounded_and_random"
    ),
    "A-back": (
        "tests.unit.addresses.assignment.test_repair.LinkTests"
        ".test_address_is_silently_restored_when_its_interface_returns"
    ),
    "H-stay": (
        "tests.simulated.scenarios.test_checks.NoHealthyNodeTests.test_resources_stay_on_the_last_node_to_fail"
    ),
    "AE-late": (
        "tests.unit.simulation.invariants.test_address_invariants.ExclusiveTests"
        ".test_lease_margin_exceeds_the_kernels_lateness"
    ),
    "AE-by": (
        "tests.unit.addresses.assignment.test_maintainer.ExclusiveTests.test_deadline_is_passed_to_the_kernel_layer"
    ),
    "G-undo": (
        "tests.unit.process.programs.test_group_call.AliveTests"
        ".test_undo_uses_the_undo_hook_with_a_fresh_timeout"
    ),
    "G-all": (
        "tests.unit.process.programs.test_group_call.AliveTests"
        ".test_failure_undoes_the_failed_member_and_its_predecessors"
    ),
    "E11-turn": (
        "tests.unit.simulation.test_guard.GuardTests"
        ".test_daemon_releases_in_time_when_the_guard_is_starved"
    ),
    "E11-left": (
        "tests.unit.guard.test_core.LockTests.test_orphaned_hook_delays_only_its_own_data_point"
    ),
    "E7": (
        "tests.unit.cluster.leases.test_lease_server.AnswerTests"
        ".test_conflicting_request_is_refused_and_the_owner_queried"
    ),
}
