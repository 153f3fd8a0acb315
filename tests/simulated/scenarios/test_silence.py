"""Services that accept the connection of a plain TCP check, but do not react."""

from hamcrest import (
    assert_that,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_length,
    is_not,
)

from flip.cluster.wire.eligibility import SILENCE_PENALTY
from flip.reconciler.candidacy.stay_states import TRIAL
from flip.reconciler.checks.health import STORE_DELAY
from tests.simulated.scenarios.case import SETTLING, holdings
from tests.simulated.scenarios.penalty_case import TIMING, DelayCase
from tests.support.marks import first_tier

MARKS = [first_tier]

PLAIN = {"name": "web", "tcp": "127.0.0.1:80", **TIMING}
WAIT = 4.0  # seconds for a check to fall or rise, and for the move
ALL = ("n0", "n1", "n2")


class SilenceTests(DelayCase):
    def describe(self, **settings):
        return super().describe(**{"all_unfit": "release", "check": [PLAIN], **settings})

    def begin_with(self, silent=(), **settings):
        """Start a cluster with services that never react."""
        self.world = self.cluster(self.describe(**settings))
        for id, machine in self.world.machines.items():
            if id in silent:
                machine.faults.checks.silent.add("ip")
            machine.start()
            self.world.run(0.01)
        self.world.run(SETTLING)

    def silence(self, *ids):
        """Make exactly these services silent."""
        for id, machine in self.world.machines.items():
            machine.faults.checks.silent = {"ip"} if id in ids else set()
        self.world.fault(f"silent services: {ids}")

    def expect_move(self, *silent, to):
        """Silence services, and expect exactly one acquisition."""
        self.silence(*silent)
        owners = []
        for _ in range(round(WAIT / 0.01)):
            self.world.run(0.01)
            owners += (id for id, held in holdings(self.world).items() if held)
        assert_that([*dict.fromkeys(owners)][1:], equal_to([to]))
        self.expect_owners(to)

    def test_hung_owner_hands_over_and_gets_the_resources_back(self):
        self.begin()
        self.expect_move("n0", to="n1")
        expected = has_entries(fit=False, timeout_penalty=SILENCE_PENALTY)
        assert_that(self.check_of("n0"), expected)
        self.silence()
        self.expect_nothing_for(TRIAL - 1)
        self.expect_move(to="n0")

    def test_service_that_has_never_reacted_passes(self):
        self.begin_with(silent=["n0"])
        self.expect_owners("n0")
        self.expect_nothing_for(WAIT)
        assert_that(self.status("n0")["troubles"], empty())

    def test_peers_that_are_hung_or_have_never_reacted_are_passed_over(self):
        self.begin_with(silent=["n1"])
        self.expect_move("n0", "n1", to="n2")
        self.silence("n1")
        self.world.run(TRIAL - 1)
        self.expect_move("n1", to="n0")
        assert_that(self.status("n1")["systems"]["ip"]["penalty"], equal_to(0))
        self.expect_move("n0", "n1", to="n2")

    def test_owner_only_warns_if_no_peer_has_ever_reacted(self):
        self.begin_with(silent=["n1", "n2"])
        self.silence(*ALL)
        self.expect_nothing_for(WAIT)
        assert_that(self.status("n0")["troubles"], has_item(has_entries(code="check-failed")))

    def test_nothing_moves_back_to_a_hung_service_when_all_hang(self):
        self.begin()
        self.expect_move("n0", to="n1")
        self.silence(*ALL)
        self.expect_nothing_for(WAIT)

    def test_nothing_moves_if_the_owner_notices_a_backend_first_and_its_recovery_last(self):
        for failback in ("auto", "manual"):
            self.begin(check=[PLAIN | {"fall": 1, "rise": 1}], failback=failback)
            self.silence("n0")
            self.world.run_until(lambda: not self.check_of("n0")["fit"], WAIT)
            self.silence(*ALL)
            self.expect_nothing_for(WAIT)
            self.silence("n0", "n2")
            self.world.run_until(lambda: self.check_of("n1")["fit"], WAIT)
            self.silence()
            self.expect_nothing_for(WAIT)

    def test_drained_peer_that_reacts_is_no_reason_to_move(self):
        self.begin()
        self.expect_move("n0", to="n1")
        self.failback("n2").drain(["ip"])
        self.silence("n0", "n1")
        self.expect_nothing_for(WAIT)

    def test_silence_outranks_the_penalties_of_other_checks(self):
        self.begin(check=[PLAIN, {"name": "cache", "http": "http://127.0.0.1/", "penalty": 255}])
        self.world["n1"].faults.checks.fails.add("ip/cache")
        self.world.run(WAIT)
        self.expect_move("n0", "n2", to="n1")

    def test_timeout_penalty_0_only_warns(self):
        self.begin(check=[PLAIN | {"timeout_penalty": 0}])
        self.silence("n0")
        self.expect_nothing_for(WAIT)

    def test_restart_remembers_a_hung_standby_and_a_hung_owner(self):
        self.begin()
        self.expect_move("n0", to="n1")
        for silent, id in ((["n0"], "n0"), (ALL, "n1")):
            self.silence(*silent)
            self.world.run(WAIT)
            self.forget_hooks()
            self.restart(id)
            self.expect_nothing_for(WAIT)
            self.expect_owners("n1")
            assert_that(self.world["n0"].hooks.runs, empty())

    def test_restart_remembers_that_the_service_has_reacted(self):
        self.begin()
        self.silence("n0")
        self.restart()
        self.world.run(WAIT)
        self.expect_owners("n1")

    def start_again(self, id, how):
        machine = self.world[id]
        self.world.run(STORE_DELAY + 0.1)
        getattr(machine, how)()
        self.world.run(WAIT)
        self.forget_hooks()
        machine.start()
        self.world.run(SETTLING)

    def test_node_that_starts_beside_a_hung_service_takes_nothing_back(self):
        for how in ("stop", "kill", "reboot"):
            self.begin()
            self.silence("n0")
            self.start_again("n0", how)
            assert_that(self.world["n0"].hooks.runs, is_not(has_item(has_item("alive"))))
            assert_that(self.check_of("n0"), has_entries(fit=False))
            self.expect_move(to="n0")

    def fill_queues(self):
        """Let all services hang, until they no longer accept connections."""
        self.silence(*ALL)
        self.world.run(WAIT)
        for machine in self.world.machines.values():
            machine.faults.checks.hangs.add("ip")
        self.world.run(WAIT)

    def test_full_queue_is_still_silence_after_a_start(self):
        self.begin()
        self.fill_queues()
        for id in ALL:
            self.start_again(id, "stop")
        assert_that([id for id, held in holdings(self.world).items() if held], has_length(1))

    def test_first_silent_probe_after_a_start_decides(self):
        self.begin(check=[PLAIN | {"rise": 100}])
        self.silence("n0")
        self.start_again("n0", "stop")
        assert_that(self.check_of("n0"), has_entries(fit=False))

    def test_reaction_is_forgotten_with_its_check(self):
        self.begin()
        self.world.run(WAIT)
        self.change([PLAIN | {"expect": ""}])
        self.world.run(WAIT)
        self.silence("n0")
        self.change([PLAIN])
        self.world.run(WAIT)
        self.start_again("n0", "stop")
        self.expect_owners("n0")

    def test_new_target_has_never_reacted(self):
        self.begin()
        self.silence(*ALL)
        self.world.run(WAIT)
        self.change([PLAIN | {"tcp": "127.0.0.1:81"}])
        self.expect_nothing_for(WAIT)
        assert_that(self.check_of("n0"), has_entries(fit=True))
