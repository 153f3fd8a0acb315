"""`flip disable` and `flip enable` succeed only if their request is in effect."""

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_key,
    has_length,
    not_,
)

from flip.cluster.wire.impairments import Defects
from flip.units.findings import Survey
from tests.simulated.scenarios.case import CHECK, larger
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.service_case import DB, PROVIDER, VIP
from tests.unit.node.reconfiguration.case import with_system
from tests.unit.node.reconfiguration.disable_case import FENCED, DisableCase

STOPPED = has_entries(state="stopped")
SERVED = has_entries(state="served")


def names(id, state, text):
    node = has_entries(state=state, text=contains_string(text))
    return has_entries(state=state, nodes=has_entries({id: node}))


class RoundTripTests(DisableCase):
    def round_trip(self):
        before = self.served()
        assert_that(self.disable(), has_entries(state="stopped", nodes={}))
        assert_that(self.served(), empty())
        self.world.run(10)
        assert_that(self.served(), empty())
        assert_that(self.enable(), SERVED)
        assert_that(self.served(), equal_to(before))
        assert_that(self.committed(), equal_to(self.file))

    def test_fenced_service(self):
        self.service(FENCED)
        self.fault(f"slow-stop n0/{DB}:15s")
        self.round_trip()

    def test_plain_vip_without_a_revision(self):
        self.service(PROVIDER, founded=False)
        self.round_trip()

    def test_shards_with_hooks(self):
        self.running(with_system(larger(3, 6), type="shard"))
        self.round_trip()

    def test_every_replica_is_awaited(self):
        self.service({"type": "replicate", "units": [DB]})
        self.fault(f"slow-start n2/{DB}:5s")
        self.round_trip()
        assert_that(self.world["n2"].services.units[DB].state.value, equal_to("active"))

    def test_paused_owner(self):
        self.service()
        self.fault("pause n0", 1)
        self.round_trip()


class DisableTests(DisableCase):
    def test_dry_run_predicts_the_release(self):
        self.service()
        release = has_entries(node="n0", datum=VIP, then="unserved", certain=True)
        preview = has_entries(refusals=[], doubts=[], releases=contains_exactly(release))
        assert_that(self.commit(True, dry=True), preview)
        assert_that(self.flag(), equal_to(None))

    def test_stop_of_a_unit_has_no_time_limit(self):
        self.service()
        self.fault(f"slow-stop n0/{DB}:80s")
        progress = self.disable()
        assert_that(progress, names("n0", "moving", "stopping"))
        assert_that(progress, not_(has_key("steps")))
        assert_that(self.disable(), STOPPED)

    def test_failed_stop(self):
        self.service()
        self.fault(f"fail-stop n0/{DB}")
        assert_that(self.disable(), names("n0", "failed", "flip retry ip"))

    def test_repetition_finds_a_new_stray(self):
        self.service()
        self.disable()
        self.fault(f"start-unit n2/{DB}")
        assert_that(self.disable(), names("n2", "failed", f"systemctl stop {DB}"))

    def test_vip_that_flip_did_not_add(self):
        self.service(PROVIDER)
        self.node("n2").parts.addresses.defects = lambda: Defects(stray=frozenset({("ip", VIP)}))
        assert_that(self.disable(), names("n2", "failed", "did not add"))
        assert_that(self.refused(self.enable), contains_string(f"n2 has {VIP}, which flip did"))

    def test_cut_off_owner(self):
        self.service()
        self.fault("cut n0", 10)
        assert_that(self.disable(), names("n0", "unverified", "may still serve"))

    def test_node_that_has_left_counts_only_if_confirmed_down(self):
        self.service()
        self.world["n2"].leave()
        self.world.run(5)
        assert_that(self.disable(), names("n2", "unverified", "released everything"))
        self.node("n1").parts.membership.confirm_down(["n2"])
        assert_that(self.disable(), names("n2", "stopped", "confirmed down"))

    def test_node_without_tcp(self):
        self.service()
        request = self.commit(True)
        self.node("n2").parts.membership.sync.answers = None
        assert_that(self.follow(request), names("n2", "unknown", "TCP"))

    def test_silent_systemd(self):
        self.service()
        self.node("n2").parts.reload.host.units = lambda *_: Survey(running=None)
        assert_that(self.disable(), names("n2", "unknown", "systemd"))
        assert_that(self.refused(self.enable), contains_string("systemd does not answer on n2"))

    def test_outdated_owner(self):
        self.service()
        self.outdate("n0")
        assert_that(self.disable(), names("n0", "failed", "still serves"))

    def test_outdated_standby_starts_nothing(self):
        """It would be the caretaker, because no updated node is healthy (R7)."""
        self.service({**PROVIDER, "check": CHECK})
        self.outdate("n2")
        assert_that(self.disable(), names("n2", "unverified", "outdated"))
        for id in ("n0", "n1"):
            self.world[id].faults.checks.fails.add("ip")
        self.world.run(30)
        assert_that(self.served(), empty())

    def test_concurrent_enable(self):
        self.service(PROVIDER)
        request = self.commit(True)
        self.commit(False)
        assert_that(self.follow(request), has_entries(state="failed"))

    def test_role_check_is_refused(self):
        self.service({**PROVIDER, "check": [ROLE]})
        assert_that(self.refused(self.disable, force=True), contains_string("role check"))

    def test_bad_requests(self):
        self.service()
        assert_that(self.refused(self.disable, system="ipp"), contains_string("no system"))
        assert_that(self.refused(self.disable, system="n0"), contains_string("flip drain"))
        assert_that(self.refused(self.disable, system=[]), contains_string("string"))
        assert_that(self.refused(self.commit, "no"), contains_string("true or false"))


class EnableTests(DisableCase):
    def test_dry_run_predicts_the_owner(self):
        self.service()
        self.disable()
        moves = contains_exactly(has_entries(datum=VIP, target="n0"))
        assert_that(self.commit(False, dry=True), has_entries(refusals=[], moves=moves))

    def test_stray_is_refused_on_every_path_even_by_force(self):
        self.service()
        self.disable()
        self.fault(f"start-unit n2/{DB}")
        file = with_system(self.file, disabled=False)
        refusal = contains_string(f"n2: it runs {DB}")
        assert_that(self.refused(self.enable, force=True), refusal)
        assert_that(self.refused(self.apply, file, force=True), refusal)
        assert_that(self.refused(self.reload, "n0", file), refusal)
        assert_that(self.flag(), equal_to(True))

    def test_unfinished_stop_needs_force(self):
        self.service()
        self.fault(f"slow-stop n0/{DB}:15s")
        self.follow(self.commit(True), limit=2)
        assert_that(self.refused(self.enable), contains_string("n0 has not stopped"))
        assert_that(self.enable(force=True), SERVED)

    def test_failed_stop_of_a_hook_is_refused_with_its_error(self):
        self.service({"alive": "start", "down": "stop"})
        self.fault("fail-hook n0/down")
        self.disable()
        assert_that(self.refused(self.enable), contains_string(f"stop has failed on n0 ({VIP}: "))

    def test_dead_host_needs_a_confirmation(self):
        self.service()
        self.disable()
        self.fault("reboot n0", 10)
        assert_that(self.refused(self.enable), contains_string("flip confirm-down n0"))
        self.node("n1").parts.membership.confirm_down(["n0"])
        assert_that(self.enable(), SERVED)

    def test_dead_host_is_no_obstacle_without_units(self):
        self.service(PROVIDER)
        self.disable()
        self.fault("reboot n0", 10)
        assert_that(self.enable(), SERVED)

    def test_failing_check_is_awaited(self):
        self.service({**PROVIDER, "check": CHECK})
        self.disable()
        self.world.fault("all checks fail")
        for machine in self.world.machines.values():
            machine.faults.checks.fails.add("ip")
        self.world.run(10)
        request = self.commit(False)
        assert_that(self.follow(request, limit=20), has_entries(state="moving"))
        self.world["n0"].faults.checks.fails.clear()
        assert_that(self.follow(request), SERVED)

    def test_failed_start_is_followed_to_the_next_owner(self):
        self.service()
        self.disable()
        self.fault(f"fail-start n0/{DB}")
        assert_that(self.enable(), has_entries(state="served", text="served by n1"))
        assert_that(self.served(), has_length(1))

    def test_start_that_fails_everywhere(self):
        self.service()
        self.disable()
        self.fault(f"fail-start n0,n1,n2/{DB}")
        assert_that(self.enable(), has_entries(state="failed"))
        assert_that(self.disable(), STOPPED)  # a quarantine is no failed stop
