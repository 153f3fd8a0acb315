"""Divides all tests into the suites `quick` (`make test`), and `slow` and `lan` (`make test-slow`).

Each filters what trial discovers, so every test is in one of them. A quick test with a sample
(`tests.samples`) is also in `slow`, because `make test` runs only a part of the sample.
"""

from unittest import TestSuite

from twisted.trial.runner import TestLoader

from tests.samples import has_sample

# Only one process at a time may have a LAN. These get a process of their own beside the other slow
# tests, because trial's workers would wait for each other.
LAN = ("tests.differential", "tests.interop", "tests.network")
# Packages, modules, classes or tests. Everything else is quick.
SLOW = (
    *LAN,
    "tests.benchmarks",
    "tests.end_to_end",
    "tests.models",
    "tests.simulation",
    # Tools and sizes, rather than rules of the daemon.
    "tests.cli.test_imports",
    "tests.cli.test_init.KernelTests",
    "tests.cli.test_main.ProcessTests.test_simulated_alarms_stay_off_stderr",
    "tests.cli.test_setup.CacheTests",
    "tests.cli.test_simulate",
    "tests.cluster.test_failover.LargerTests",
    "tests.cluster.test_large_changes",
    "tests.cluster.test_overload",
    "tests.config.test_growth",
    "tests.hooks.test_examples",
    "tests.importer.test_growth",
    "tests.process.test_heap",
    "tests.process.test_log_noise",
    "tests.test_conventions.ImportTests",
    "tests.test_documents",
    "tests.test_layers",
    "tests.test_suites",
    "tests.test_troubleshooting.TroubleshootingTests.test_quoted_messages_exist_in_the_source",
    "tests.test_version.BuildTests",
    "tests.web.test_prometheus.PrometheusTests.test_alert_rules_pass_their_promtool_tests",
    # What commands, alarms and the dashboard report about whole clusters.
    "tests.cluster.test_conflict_wait.CommandTests",
    "tests.cluster.test_drain_wait",
    "tests.cluster.test_handover_progress",
    "tests.cluster.test_messages",
    "tests.cluster.test_move",
    "tests.cluster.test_move_failback",
    "tests.cluster.test_peer_probes",
    "tests.cluster.test_plan",
    "tests.cluster.test_programs",
    "tests.cluster.test_reply_routes",
    "tests.cluster.test_starts",
    "tests.cluster.test_unit_restarts",
    "tests.monitoring.test_status_types",
    "tests.reconfiguration.test_broken_installation",
    "tests.reconfiguration.test_config_commands.EffectTests",
    "tests.reconfiguration.test_edits.UndoneTests",
    "tests.reconfiguration.test_prediction",
    "tests.web.test_history",
    # Compatibility with released Python names and with keepalived's scripts.
    "tests.adapters.test_node",
    "tests.cluster.test_notify_scripts",
    "tests.test_moved",
    "tests.test_released",
    # Further variants of quick tests.
    "tests.cluster.test_check_delays.DetectedLinkDelayTests",
    "tests.cluster.test_check_delays.PenalizedLinkDelayTests",
    "tests.cluster.test_check_delays.VipLinkDelayTests",
)
# Exception: a failover of real processes.
REAL_FAILOVERS = (
    "tests.end_to_end.test_daemon.FailoverTests.test_killed_node_fails_over_and_back",
)
# Exceptions: the only tests that fail without certain safety rules.
RULE_TESTS = (
    "tests.cluster.test_large_changes.LargeChangeTests.test_claims_stay_known_during_a_rename",
    (
        "tests.cluster.test_reply_routes.ReplyRouteTests"
        ".test_brief_loss_of_the_route_together_with_the_vip_moves_nothing"
    ),
    (
        "tests.reconfiguration.test_broken_installation.BrokenInstallationTests"
        ".test_interrupted_switch_is_undone_and_not_repeated"
    ),
    "tests.end_to_end.test_restart.RestartTests.test_restart_needs_a_working_fallback",
    (
        "tests.simulation.test_address_invariants.ExclusiveTests"
        ".test_lease_margin_exceeds_the_kernels_lateness"
    ),
    "tests.simulation.test_guard.GuardTests.test_daemon_releases_in_time_when_the_guard_is_starved",
)
# Quick tests that mostly wait for real processes.
WAITING = (*REAL_FAILOVERS, "tests.guard.test_process", "tests.programs.test_runner.ProcessTests")


def is_listed(test_id, names):
    """Return whether `names` has this test, or its class, module or package."""
    return f"{test_id}.".startswith(tuple(f"{name}." for name in names))


def is_slow(test_id):
    """Return whether the test with this dotted name belongs to `make test-slow`."""
    return is_listed(test_id, SLOW) and test_id not in REAL_FAILOVERS + RULE_TESTS


def select(*, slow, lan=False):
    """Return one of the suites. A module that cannot be imported is a failing test in it."""
    loader = TestLoader()
    tests = flatten(loader.loadByName("tests", recurse=True))
    tests = (test for test in tests if is_listed(test.id(), LAN) == lan)
    if slow:
        return loader.suiteFactory(test for test in tests if is_slow(test.id()) or has_sample(test))
    return loader.suiteFactory(interleave(test for test in tests if not is_slow(test.id())))


def interleave(tests):
    """Spread the waiting tests over the first quarter, so that not all workers wait at once."""
    ordered, waiting = [], []
    for test in tests:
        (waiting if is_listed(test.id(), WAITING) else ordered).append(test)
    step = len(ordered) // 4 // max(1, len(waiting))
    for number, test in enumerate(waiting):
        ordered.insert(number * (step + 1), test)
    return ordered


def flatten(suite):
    """Yield the tests of a nested suite."""
    for test in suite:
        yield from flatten(test) if isinstance(test, TestSuite) else [test]
