"""The handover before a stop: the command of flip-handover.service against simulated nodes."""

from hamcrest import (
    assert_that,
    close_to,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    is_not,
    less_than,
    only_contains,
    starts_with,
)

from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.control.early_handover import EXPIRY
from flip.control.stop_command import LIMIT, wait_for_handover
from tests.simulated.scenarios.case import CHECK, SETTLING, larger
from tests.simulated.scenarios.draining_case import SECONDS, VIP, DrainingCase, described
from tests.simulated.scenarios.log_case import HOOKS
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.service_case import MOUNT, PROVIDER, Steps
from tests.support.marks import first_tier
from tests.unit.control.requests import ask

MARKS = [first_tier]  # guarantees

PLAIN = {"connection_draining": False}
JOB = {"exclusive": True, "units": ["job.service"]}
ORDERED = [MOUNT, "job.service"]  # the units that systemd stops after flip
OTHER_VIP = PROVIDER | {"data": ["192.0.2.20"]}
NOTIFY = {"keepalived_notify": [{"name": "web", "notify": "/bin/true"}]}
PRIMARY = {"check": [ROLE], "accept_unsafe": ["role-without-standby"]}
AT_ONCE = 0.5  # seconds


class HandoverCase(DrainingCase):
    def stop_command(self, id="n0", *, host=True, then=lambda: None):
        """Return the outcome of the wait, and its seconds; `then` runs after the first second."""
        began = self.world.now
        pending = [then]

        def sleep(seconds):
            self.world.run(seconds)
            if pending and self.world.now > began + 1:
                pending.pop()()

        outcome = wait_for_handover(
            lambda waited: ask(
                self.world, id, "hand-over", host=host, waited=waited, ordered=ORDERED
            ),
            lambda: self.world.now,
            sleep,
        )
        return outcome, self.world.now - began

    def expect_no_handover(self, words, **options):
        outcome, seconds = self.stop_command(**options)
        assert_that(seconds, equal_to(0))
        assert_that(outcome, contains_string(words))
        self.world.run(2)
        assert_that(self.world["n0"].held("ip"), equal_to({VIP}))

    def state(self, id="n0"):
        return self.world[id].eligibility_state("ip")


class PlainTests(HandoverCase):
    def test_vip_moves_before_the_host_stops(self):
        self.serving(PLAIN, check=CHECK)
        outcome, seconds = self.stop_command()
        assert_that((outcome, self.owners()), equal_to(("other nodes serve ip", ["n1"])))
        assert_that(seconds, less_than(1))
        *_, moved = (
            event for event in self.node("n1").parts.events.after(0) if event.kind == "taken"
        )
        assert_that(moved.about.reason, equal_to("stopped"))

    def test_service_that_stops_afterwards_is_no_news(self):
        self.serving(PLAIN, check=CHECK)
        self.stop_command()
        self.inject("fail-check n0", then=10)
        assert_that([self.warnings(), self.mails("n0")], equal_to([[], []]))

    def test_stop_of_the_node_alone_keeps_its_order(self):
        self.serving(PLAIN)
        self.expect_no_handover("none is needed", host=False)

    def test_standby_does_not_wait(self):
        self.serving(PLAIN)
        assert_that(self.stop_command("n1"), equal_to(("other nodes serve ip", 0)))

    def test_slow_next_owner_is_waited_for(self):
        self.serving(PLAIN)
        self.world["n1"].processes.slowness = 0.05
        self.world.fault("n1 is slow")
        self.stop_command()
        assert_that(self.owners(), equal_to(["n1"]))

    def test_delay_is_waited_for(self):
        self.serving(PLAIN, delay=8000)
        self.stop_command()
        assert_that(self.owners(), equal_to(["n1"]))


class DrainingTests(HandoverCase):
    def test_stop_of_the_node_alone_waits_for_the_connections(self):
        self.serving()
        outcome, seconds = self.stop_command(host=False, then=self.kernel("n0").connections.clear)
        assert_that(outcome, equal_to("other nodes serve ip"))
        assert_that(seconds, less_than(5))
        assert_that(
            self.events("n0", "connections-drained"), contains_exactly(contains_string("reset 0"))
        )

    def test_wait_ends_with_the_drain(self):
        self.serving()
        outcome, seconds = self.stop_command()
        assert_that(seconds, close_to(SECONDS, 2))
        assert_that(outcome, contains_string("the remaining connections to ip were reset"))

    def test_wait_is_bounded(self):
        self.serving({"connection_draining": 600_000})
        outcome, seconds = self.stop_command()
        assert_that(outcome, starts_with("gave up waiting for connections to ip"))
        assert_that(seconds, close_to(LIMIT, AT_ONCE))

    def test_old_owner_waits_for_the_connections_of_an_earlier_move(self):
        self.draining()
        assert_that(self.stop_command()[1], close_to(SECONDS - 1, 2))

    def test_wait_ends_when_the_last_peer_dies(self):
        self.serving()
        self.inject("drain n2")
        outcome, seconds = self.stop_command(then=self.world["n1"].reboot)
        assert_that(outcome, equal_to("no peer can take over"))
        assert_that(seconds, less_than(SETTLING))

    def test_wait_ends_when_the_node_loses_quorum(self):
        self.serving()
        _, seconds = self.stop_command(then=lambda: self.world.cut(["n0"], ["n1", "n2"]))
        assert_that(seconds, less_than(SETTLING))

    def test_last_node_to_stop_keeps_the_vip(self):
        self.serving()
        ask(self.world, "n2", "hand-over", host=True)
        ask(self.world, "n0", "hand-over", host=True)
        self.world.run(2)
        assert_that(self.stop_command("n1"), equal_to(("no peer can take over", 0)))
        self.world.run(2)
        assert_that(self.owners(), equal_to(["n1"]))


class OtherSystemCase(HandoverCase):
    """The nodes have a second system."""

    def serving_beside(self, other, config=None):
        description = described(config)
        description["cluster"]["system"]["other"] = {"type": "failover", "data": ["job"], **other}
        for server in description["servers"].values():
            server["systems"] = ["ip", "other"]
        self.running(description, founded=False)
        self.world.run(15)
        self.kernel("n0").connections[VIP] = 5
        self.logs.clear()

    def other_owners(self):
        return [id for id, machine in self.world.machines.items() if machine.held("other")]


class ExposedSystemTests(OtherSystemCase):
    """systemd may stop the service of the second system as soon as the reboot begins."""

    def expect_move_while_the_vip_drains(self, other, owners=("n1",)):
        self.serving_beside(other)
        early = []
        outcome, seconds = self.stop_command(then=lambda: early.extend(self.other_owners()))
        assert_that(early, equal_to([*owners]))
        assert_that(outcome, starts_with("other nodes serve ip;"))
        assert_that(seconds, close_to(SECONDS, 2))

    def expect_no_wait(self):
        outcome, seconds = self.stop_command()
        assert_that(outcome, contains_string("no peer can take over other"))
        assert_that(seconds, equal_to(0))

    def test_hooks(self):
        self.expect_move_while_the_vip_drains(HOOKS)

    def test_exclusive_hooks(self):
        self.expect_move_while_the_vip_drains(HOOKS | {"exclusive": True})

    def test_replicated_hooks(self):
        self.expect_move_while_the_vip_drains(HOOKS | {"type": "replicate"}, ["n1", "n2"])

    def test_vip_with_hooks(self):
        self.expect_move_while_the_vip_drains(OTHER_VIP | HOOKS)

    def test_exclusive_vip(self):
        self.expect_move_while_the_vip_drains(OTHER_VIP | {"exclusive": True})

    def test_vip_with_notify_scripts(self):
        self.expect_move_while_the_vip_drains(OTHER_VIP | NOTIFY)

    def test_unit_that_is_not_ordered_before_flip(self):
        self.expect_move_while_the_vip_drains({"units": [MOUNT, "late.service"]})

    def test_units_with_a_state_hook(self):
        self.expect_move_while_the_vip_drains({"units": [MOUNT], "on_acquire": "/bin/true"})

    def test_notify_scripts_see_no_backup_unless_connections_drain(self):
        self.serving_beside(OTHER_VIP | NOTIFY, PLAIN)
        self.stop_command()
        self.world.run(1)
        assert_that([self.owners(), self.other_owners()], equal_to([["n1"], ["n0"]]))

    def test_stop_of_the_node_alone_stops_no_service(self):
        self.serving_beside(HOOKS)
        assert_that(self.stop_command(host=False)[1], close_to(SECONDS, 2))
        assert_that(self.other_owners(), equal_to(["n0"]))

    def test_no_wait_if_only_drained_peers_are_left(self):
        self.serving_beside(HOOKS)
        for id in ("n1", "n2"):
            ask(self.world, id, "drain", system="other")
        self.world.run(1)
        self.expect_no_wait()

    def test_no_wait_for_a_primary_with_hooks(self):
        self.serving_beside(HOOKS | PRIMARY)
        self.expect_no_wait()

    def test_primary_keeps_its_vip_during_the_wait(self):
        self.expect_move_while_the_vip_drains(OTHER_VIP | PRIMARY | {"exclusive": True}, ["n0"])

    def test_slow_release_does_not_end_the_wait(self):
        self.serving_beside({"units": ["late.service"]})
        self.inject("slow-stop n0/late.service:10s")
        assert_that(self.stop_command()[1], close_to(SECONDS, 2))
        assert_that(self.other_owners(), equal_to(["n1"]))

    def test_failing_release_ends_the_wait(self):
        self.serving_beside(HOOKS)
        self.world["n0"].faults.failing_hooks.add(("down", "job"))
        self.world.fault("down fails on n0")
        outcome, seconds = self.stop_command()
        assert_that(outcome, contains_string("the release of other fails"))
        assert_that(seconds, less_than(1))


class HeldBackSystemTests(OtherSystemCase):
    """systemd stops the units of the second system only after flip."""

    def expect_only_the_vip_to_drain(self, other):
        self.serving_beside(other)
        outcome, seconds = self.stop_command()
        assert_that(outcome, starts_with("other nodes serve ip;"))
        assert_that(seconds, close_to(SECONDS, 2))
        assert_that([self.owners(), self.other_owners()], equal_to([["n1"], ["n0"]]))
        self.inject("poweroff n0", then=5)
        assert_that([self.owners(), self.other_owners()], equal_to([["n1"], ["n1"]]))

    def test_units(self):
        self.expect_only_the_vip_to_drain({"units": [MOUNT]})

    def test_singleton_job(self):
        self.expect_only_the_vip_to_drain(JOB)

    def test_vip_with_units(self):
        self.expect_only_the_vip_to_drain(OTHER_VIP | {"units": [MOUNT]})

    def test_vip_without_draining(self):
        self.serving_beside(JOB, PLAIN)
        assert_that(self.stop_command()[0], equal_to("other nodes serve ip"))
        assert_that([self.owners(), self.other_owners()], equal_to([["n1"], ["n0"]]))

    def test_failover_passes_a_waiting_standby_over(self):
        self.serving_beside({"units": [MOUNT]})
        ask(self.world, "n1", "hand-over", host=True)
        self.inject("reboot n0", then=SETTLING)
        assert_that(self.other_owners(), equal_to(["n2"]))

    def test_voters_stay_for_the_slow_stop_of_an_owner_that_still_waits(self):
        self.serving_beside(JOB)
        self.inject("slow-stop n0/job.service:20s")
        steps = Steps(self.world)

        def power_off_the_peers():
            self.inject("poweroff n1,n2")

        outcome, _ = self.stop_command(then=power_off_the_peers)
        assert_that(outcome, equal_to("no peer can take over"))
        self.inject("poweroff n0", then=18)
        assert_that(steps.seen, is_not(has_item("n0 -job.service")))
        self.world.run(5)
        assert_that(steps.seen, has_item("n0 -job.service"))
        assert_that([machine.node for machine in self.world.machines.values()], only_contains(None))


class NoHandoverTests(HandoverCase):
    def test_vip_with_units(self):
        self.serving(PLAIN, units=[MOUNT])
        self.expect_no_handover("none is needed")

    def test_exclusive_vip(self):
        self.serving(PLAIN, exclusive=True)
        self.world.run(15)
        self.expect_no_handover("none is needed")

    def test_replicated_vip(self):
        self.serving(PLAIN, type="replicate")
        self.expect_no_handover("none is needed")

    def test_disabled_system(self):
        self.serving(disabled=True)
        assert_that(self.stop_command(), equal_to(("none is needed", 0)))

    def test_standby_of_a_role_check(self):
        self.serving(PLAIN, check=[ROLE])
        assert_that(self.stop_command("n1"), equal_to(("none is needed", 0)))

    def test_minority_that_reaches_a_peer(self):
        description = described()
        description["servers"] = larger(5, 0)["servers"]
        self.running(description, founded=False)
        self.world.cut(["n0", "n1"], ["n2", "n3", "n4"])
        self.world.run(SETTLING)
        self.expect_no_handover("not ready")

    def test_vip_with_notify_scripts(self):
        self.serving(PLAIN, **NOTIFY)
        self.expect_no_handover("none is needed")

    def test_peers_that_are_unhealthy_or_drained(self):
        self.serving(check=CHECK)
        self.inject("drain n1")
        self.inject("fail-check n2", then=10)
        self.expect_no_handover("no peer can take over")

    def test_peers_with_a_host_setting(self):
        self.serving()
        for id in ("n1", "n2"):
            self.node(id).parts.reconciler.eligibility.add(ExclusionCause.SETTING, ["ip"])
        self.world.run(1)
        assert_that(self.stop_command(), equal_to(("no peer can take over", 0)))


class NothingIsKeptTests(HandoverCase):
    def restart(self):
        self.inject("leave n0", 3, then=8)

    def test_node_serves_again_after_its_start(self):
        self.serving(PLAIN)
        self.stop_command()
        self.restart()
        assert_that(self.owners(), equal_to(["n0"]))

    def test_drain_of_an_operator_remains(self):
        self.serving(PLAIN)
        self.inject("drain n0", then=1)
        self.stop_command()
        eligibility = self.node("n0").parts.reconciler.eligibility
        assert_that(eligibility.advertised_cause("ip"), equal_to(ExclusionCause.DRAINED))
        self.restart()
        assert_that(ask(self.world, "n0", "status"), has_entries(drained=True))

    def test_manual_failback_remains(self):
        self.serving(PLAIN, failback="manual")
        self.stop_command()
        self.restart()
        assert_that([self.owners(), self.state()], equal_to([["n1"], EligibilityState.RETURNED]))

    def test_node_whose_stop_was_cancelled_returns_by_itself(self):
        self.serving(PLAIN)
        self.stop_command()
        self.world.run(EXPIRY + 1)
        assert_that(self.owners(), equal_to(["n0"]))

    def test_that_return_respects_manual_failback(self):
        self.serving(PLAIN, failback="manual")
        self.stop_command()
        self.world.run(EXPIRY + 1)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_undrain_ends_a_cancelled_stop(self):
        self.serving(PLAIN, failback="manual")
        self.stop_command()
        ask(self.world, "n0", "undrain")
        self.world.run(2)
        assert_that(self.owners(), equal_to(["n0"]))
        assert_that(self.warnings(), empty())
