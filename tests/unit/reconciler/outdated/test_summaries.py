"""Tests for summaries: which changes leave a data point unchanged (R7)."""

from dataclasses import replace

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.summaries import decode_summary, encode_summary
from flip.config.values import Check, NotifyScripts, Point
from flip.reconciler.outdated.summaries import summarize, unchanged_data
from tests.support.configuration import config, system

OWN = system(data="abc", exclusive=True, lease=5.0, voters=("flip1", "flip2", "me"))
HEALTH = Check("tcp", "127.0.0.1:80", 200, interval=1, timeout=1, rise=1, fall=1)
ROLE = replace(HEALTH, role=True)


def unchanged(newer, own=OWN, awaited=(), **server):
    """Return what a node finds unchanged in the summary of a system, with its `server` settings."""
    theirs = config(newer)
    theirs = replace(theirs, servers={**theirs.servers, "me": replace(theirs.me, **server)})
    summary = decode_summary(encode_summary(summarize(theirs, "me", {"ip": awaited})))
    return unchanged_data(config(own), "ip", summary.systems["ip"])


def with_point(members=("a",), prefer=None, **own_config):
    return replace(OWN, special={"a": Point("a", members, prefer, own_config, own_config)})


class UnchangedTests(SynchronousTestCase):
    def test_setting_that_runs_or_guards_a_resource_changes_every_data_point(self):
        for change in (
            {"type": "replicate"},
            {"exclusive": False},
            {"voters": ("flip1",)},
            {"fence": "watchdog"},
            {"provider": "address"},
            {"alive": ("start", "--now")},
            {"down": "stop"},
            {"units": ("db.service",)},
            {"vip_first": True},
            {"on_acquire": "reroute"},
            {"on_release": "reroute"},
            {"keepalived_notify": (NotifyScripts("a", False, {}, (), {"notify": "reroute"}),)},
            {"check": ROLE},
            {"common_config": {"interface": "eth1"}},
        ):
            assert_that(unchanged(replace(OWN, **change)), empty(), str(change))

    def test_placement_timing_and_health_checks_change_nothing(self):
        for change in ({"order": ("flip1",)}, {"delay": 9.0}, {"lease": 6.0}, {"check": HEALTH}):
            assert_that(unchanged(replace(OWN, **change)), equal_to({*"abc"}), str(change))
        assert_that(unchanged(with_point(prefer="flip1"), weight=3), equal_to({*"abc"}))

    def test_role_check_counts_by_what_it_asks(self):
        own = replace(OWN, check=ROLE)
        slower = replace(OWN, check=replace(ROLE, interval=9))
        assert_that(unchanged(slower, own), equal_to({*"abc"}))
        for change in ({"target": "127.0.0.1:81"}, {"standby": b"replica"}, {"answer": b""}):
            assert_that(unchanged(replace(OWN, check=replace(ROLE, **change)), own), empty())

    def test_change_of_one_data_point_leaves_the_others(self):
        for newer in (
            replace(OWN, data=("d", "c", "b")),
            with_point(port=1),
            with_point(("a", "x")),
        ):
            assert_that(unchanged(newer), equal_to({*"bc"}))

    def test_entry_of_this_server_counts(self):
        for server in ({"systems": ()}, {"config": {"x": 1}}, {"system_config": {"ip": {"x": 1}}}):
            assert_that(unchanged(OWN, **server), empty(), str(server))

    def test_lease_barrier_and_former_holder_take_precedence(self):
        fenced = replace(OWN, fenced=frozenset("a"))
        assert_that(unchanged(fenced, awaited=("b",)), equal_to({"c"}))
        assert_that(unchanged(fenced, own=fenced), equal_to({*"bc"}))

    def test_hash_is_the_same_in_every_version(self):
        settings = summarize(config(OWN), "me", {}).systems["ip"].settings
        assert_that(settings.hex(), equal_to("d5fccfa5347e139f"))
