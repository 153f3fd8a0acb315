"""When connections drain on the old owner of a VIP, and who forwards them."""

from random import Random
from unittest.mock import Mock

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_item, none
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import deferLater

from flip.addresses.draining import copies
from flip.addresses.draining.copies import SETTLING, SPARE_LIFETIME
from flip.addresses.draining.interfaces import copy_of
from flip.cluster.wire.claims import Phase
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address, Assigned, RemoveAddress
from flip.simulation.observer import WorldObserver
from tests.simulated.scenarios.case import CHECK, DETECTION
from tests.simulated.scenarios.dead_service import STOP, WEB, stop_service
from tests.simulated.scenarios.draining_case import SECONDS, VIP, VIP6, DrainingCase, described
from tests.support.marks import first_tier, quick

MARKS = [first_tier]  # guarantees

REVIEWS = 1.2  # seconds in which one node, and then the other, notices a change


class Case(DrainingCase):
    def assert_drains(self, old="n0", new="n1"):
        assert_that(self.owners(), equal_to([new]))
        assert_that(self.copies(), equal_to([old]))
        assert_that(self.hops().get(new), equal_to(old))
        assert_that(self.kernel(old).reset, equal_to(0))

    def assert_was_reset(self, id="n0"):
        self.assert_nothing_drains()
        assert_that(self.kernel(id).reset, equal_to(5))
        assert_that(self.kernel(id).hidden, empty())

    def assert_ended(self, text):
        events = self.events("n0", "connections-drained")
        assert_that(events, contains_exactly(contains_string(text)))

    def assert_warned(self, id, text):
        assert_that(self.events(id, "draining-failed"), contains_exactly(contains_string(text)))
        assert_that(self.warnings(), has_item(contains_string(text)))

    def delay_results(self, id, kind, seconds):
        """Make the kernel slow to confirm that it has added or removed copies."""
        kernel = self.node(id).parts.addresses._kernel
        apply = kernel.apply

        def slow(changes):
            done = apply(changes)
            if isinstance(changes[0], kind) and changes[0].address.interface == "lo":
                clock = self.node(id).reactor
                done.addCallback(lambda results: deferLater(clock, seconds, lambda: results))
            return done

        self.patch(kernel, "apply", slow)

    def delay_revisions(self, id):
        """Keep a node from activating revisions, until the returned Deferred fires."""
        host = self.node(id).parts.consensus._applier._host
        follow, allowed = host.follow, Deferred()

        async def delayed(revision):
            await allowed
            return await follow(revision)

        self.patch(host, "follow", delayed)
        return allowed


@quick
class PlannedMoveTests(Case):
    def test_copy_precedes_the_release_and_forwarding_the_acquisition(self):
        self.serving()
        steps = []

        class Recorder(WorldObserver):
            def addressed_changed(_, machine, point, has):
                steps.append((machine.id, self.copies(), self.hops(), set(old_owner.hidden)))

        old_owner = self.kernel("n0")
        self.world.observe(Recorder())
        self.inject("drain n0", then=1)
        expected = [("n0", ["n0"], {}, {"eth0"}), ("n1", ["n0"], {"n1": "n0"}, {"eth0"})]
        assert_that(steps, equal_to(expected))

    def test_remaining_connections_are_reset_at_the_deadline_without_a_warning(self):
        self.draining()
        self.world.run(SECONDS - 1.5)
        self.assert_drains()
        self.world.run(0.5 + REVIEWS)
        self.assert_was_reset()
        self.assert_ended("(the time is up); reset 5 connections")
        assert_that(self.warnings() + self.mails("n0") + self.mails("n1"), empty())

    def test_draining_ends_with_the_last_connection(self):
        self.draining(data=[VIP, VIP6])
        self.world.run(10)
        assert_that(self.hops(VIP6), equal_to({"n1": "n0"}))
        self.kernel("n0").connections.clear()
        self.world.run(REVIEWS)
        self.assert_nothing_drains()
        self.assert_ended(f"{VIP}, {VIP6} (all connections have finished); reset 0 connections")

    def test_idle_copy_stays_until_the_new_owner_has_settled(self):
        self.serving()
        self.kernel("n0").connections.clear()
        self.inject("fail-hook n1,n2/alive")
        self.inject("drain n0", then=2)
        for machine in self.world.machines.values():
            machine.faults.failing_hooks.clear()
        self.world.run_until(self.owners, 10)
        self.world.run(SETTLING - 0.6)
        assert_that(self.copies(), equal_to(["n0"]))

    def test_penalty_and_failback_are_planned(self):
        self.serving(check=CHECK | {"penalty": 10})
        self.inject("fail-check n0", 4)
        self.assert_drains()
        self.world.run(2)
        self.assert_drains("n1", "n0")

    def test_move_is_planned_even_if_the_next_owner_activates_it_first(self):
        self.serving()
        self.reload("n0", self.file | {"config_version": 1})
        allowed = self.delay_revisions("n0")
        self.inject("move ip/n1", then=1)
        self.assert_drains()
        allowed.callback(None)
        self.world.run(10)
        self.assert_drains()

    def test_peer_that_releases_a_leftover_is_no_second_owner(self):
        self.serving()
        conditions = self.node().parts.addresses.draining._conditions
        self.patch(conditions, "peer_claims", lambda point: {"n1": Phase.RELEASING})
        self.inject("drain n0", then=1)
        self.assert_drains()

    def test_copy_that_waits_for_a_busy_kernel_stays_offered_and_hidden(self):
        self.serving()
        self.patch(self.node().parts.addresses._kernel, "apply", lambda changes: Deferred())
        self.inject("drain n0", then=REVIEWS)
        assert_that(self.kernel("n0").hidden, equal_to({"eth0"}))
        assert_that(self.node().parts.addresses.draining._reviewing.locked, equal_to(False))

    def test_virtual_mac_is_forwarded_on_the_parent_to_the_real_one(self):
        self.draining({"virtual_mac": "00:00:5e:00:01:33"})
        self.assert_drains()
        forward = self.kernel("n1").forwards[VIP]
        assert_that(forward[:3], equal_to((VIP, "eth0", bytes.fromhex("00005e000133"))))

    def test_vip_may_have_the_prefix_length_of_the_hosts_own_address(self):
        self.serving({"prefix": 24})
        self.world["n0"].stack.configure(Address("eth0", "192.0.2.1", 24))
        self.inject("drain n0", then=1)
        self.assert_drains()

    def test_hundreds_of_vips_drain(self):
        self.draining(data=[f"192.0.2.{last}" for last in range(1, 251)])
        assert_that(len(self.kernel("n1").forwards), equal_to(250))

    def test_announcing_again_does_not_start_afresh(self):
        self.draining()
        before = dict(self.kernel("n1").forwards)
        self.node("n1").parts.reconciler.systems["ip"].announce([VIP])
        self.world.run(1)
        assert_that(self.kernel("n1").forwards, equal_to(before))


class FurtherMoveTests(Case):
    def third_node(self):
        self.draining()
        self.inject("drain n1", then=1)

    def test_move_back_keeps_the_connections_of_both(self):
        self.serving()
        self.kernel("n1").connections[VIP] = 2
        self.inject("drain n0", 5, then=5)
        self.assert_drains("n1", "n0")
        assert_that(self.kernel("n0").connections, equal_to({VIP: 5}))
        assert_that(self.events("n0", "connections-drained"), empty())
        assert_that(self.hops(), equal_to({"n0": "n1", "n1": "n0"}))
        self.kernel("n1").connections.clear()
        self.world.run(REVIEWS)
        self.assert_nothing_drains()

    def test_move_back_adds_all_vips_before_it_removes_a_copy(self):
        """The kernel layer sends alternating kinds of change one by one, which is slow."""
        self.serving(data=[VIP, VIP6])
        kernel = self.node().parts.addresses._kernel
        self.patch(kernel, "apply", Mock(wraps=kernel.apply))
        self.inject("drain n0", 1, then=1)
        kinds = [set(map(type, call.args[0])) for call in kernel.apply.call_args_list]
        assert_that(kinds[-2:], equal_to([{AddAddress}, {RemoveAddress}]))

    def test_late_end_of_one_drain_leaves_the_next_alone(self):
        self.serving()
        self.delay_results("n0", RemoveAddress, 2)
        self.inject("drain n0", 1, then=0.5)
        self.inject("drain n0", then=4)
        self.assert_drains()

    def test_idle_middle_node_stays_on_the_way_to_the_first(self):
        self.third_node()
        self.world.run(10)
        assert_that(self.hops(), equal_to({"n2": "n1", "n1": "n0"}))
        exempt = self.kernel("n2").forwards[VIP].old_owners
        assert_that(exempt, equal_to({self.mac("n0"), self.mac("n1")}))
        self.kernel("n0").connections.clear()
        self.world.run(2 * REVIEWS)
        self.assert_nothing_drains()

    def test_segments_bypass_a_dead_middle_node(self):
        self.third_node()
        self.inject("reboot n1", then=DETECTION + REVIEWS)
        self.assert_drains("n0", "n2")

    def test_nodes_that_forward_to_each_other_do_not_wait_for_each_other(self):
        self.serving()
        self.inject("drain n0", 1, then=0.5)
        self.inject("drain n1")
        self.inject("drain n0", then=1)
        assert_that(self.hops(), equal_to({"n2": "n0", "n0": "n1", "n1": "n0"}))
        self.kernel("n0").connections.clear()
        self.world.run(SETTLING + 2 * REVIEWS)
        self.assert_nothing_drains()

    def test_connections_survive_the_failure_of_the_new_owner(self):
        self.draining(check=CHECK)
        self.inject("fail-check n1", then=3)
        self.assert_drains("n0", "n2")
        assert_that(self.hops(), equal_to({"n2": "n0"}))


class StoppedServiceTests(Case):
    """A service that stops gracefully closes its port first, and then finishes its requests."""

    def test_vip_moves_at_once_and_the_connections_drain(self):
        self.serving(check=[WEB])
        stop_service(self.world)
        self.world.run(0.5)
        self.assert_drains()
        self.world.run(4)
        self.assert_drains()

    def test_stop_after_a_drain_resets_nothing(self):
        self.draining(check=[WEB])
        stop_service(self.world)
        self.world.run(2 * REVIEWS)
        self.assert_drains()

    def test_crash_is_not_planned(self):
        self.serving(check=[WEB])
        stop_service(self.world, STOP._replace(is_stop=False))
        self.world.run(REVIEWS)
        self.assert_was_reset()

    def test_later_failure_is_not_planned(self):
        self.serving(check=[WEB])
        stop_service(self.world)
        self.world.run(1)
        self.world["n0"].faults.checks.fails = set()
        self.world.fault("the service of n0 is started")
        self.world.run(5)
        assert_that(self.owners(), equal_to(["n0"]))
        self.kernel("n0").connections[VIP] = 5
        self.inject("fail-check n0", then=4)
        assert_that(self.kernel("n0").reset, equal_to(5))


class UnplannedReleaseTests(Case):
    def serving(self, config=None, **settings):
        super().serving(config, **settings)
        self.began = Mock()
        for id in self.world.machines:
            self.patch(self.kernel(id), "hide_copies", self.began)

    def assert_reset_at_once(self, id="n0"):
        self.began.assert_not_called()
        self.assert_was_reset(id)

    def test_failed_check(self):
        self.serving(check=CHECK)
        self.inject("fail-check n0", then=3)
        self.assert_reset_at_once()

    def test_stop(self):
        self.serving()
        self.inject("leave n0", then=3)
        self.assert_reset_at_once()

    def test_isolation(self):
        self.serving(on_isolation="release")
        self.inject("cut n0", then=20)
        self.assert_reset_at_once()

    def test_handover_without_quorum(self):
        self.serving(on_isolation="hold")
        self.patch(self.node().parts.reconciler.readiness, "check_quorum", bool)
        self.inject("drain n0", then=1)
        self.assert_reset_at_once()

    def test_vip_that_is_yielded_to_a_peer_without_gossip(self):
        self.serving()
        self.node().parts.reconciler.cluster_view.yielded.add(("ip", VIP))
        self.inject("drain n0", then=1)
        self.assert_reset_at_once()

    def test_split_brain(self):
        self.serving(on_isolation="hold")
        self.kernel("n1").connections[VIP] = 5
        self.inject("cut n0", 10, then=10)
        self.assert_reset_at_once("n1")

    def test_removed_vip(self):
        self.serving()
        self.apply(described(data=[VIP6]))
        self.assert_reset_at_once()

    def test_disabled_system(self):
        self.serving()
        self.apply(described(disabled=True))
        self.assert_reset_at_once()

    def test_changed_vip(self):
        self.serving()
        self.apply(described({"virtual_mac": "00:00:5e:00:01:33"}))
        self.began.assert_not_called()

    def test_without_the_setting(self):
        self.draining({"connection_draining": False})
        self.assert_reset_at_once()
        assert_that(self.node("n0").parts.addresses.draining, none())


class InterruptionTests(Case):
    def test_failed_check_ends_draining(self):
        self.draining(check=CHECK)
        self.inject("fail-check n0", then=2 + REVIEWS)
        self.assert_was_reset()
        self.assert_ended("the health check is failing")

    def test_stop_ends_draining(self):
        self.draining()
        self.inject("leave n0", then=REVIEWS)
        self.assert_was_reset()

    def test_lost_quorum_ends_draining(self):
        self.draining(on_isolation="hold")
        self.inject("cut n0", then=10)
        self.assert_was_reset()
        self.assert_ended("no quorum")

    def test_moment_without_quorum_does_not(self):
        self.draining()
        for _ in range(2):
            patch = self.patch(self.node().parts.reconciler.readiness, "check_quorum", bool)
            self.world.run(1.5)
            patch.restore()
            self.world.run(1)
        self.assert_drains()

    def test_outdated_configuration_ends_draining(self):
        self.draining()
        self.reload("n0", self.file | {"config_version": 1})
        self.delay_revisions("n0")
        self.inject("move ip/n1", then=5)
        self.assert_was_reset()

    def test_disabling_ends_draining(self):
        self.draining()
        self.apply(described(disabled=True))
        self.assert_was_reset()
        self.assert_ended("disabled")

    def test_turning_it_off_ends_draining(self):
        self.draining()
        self.apply(described({"connection_draining": False}))
        self.assert_was_reset()
        self.assert_ended("turned off")

    def test_node_without_the_setting_ignores_an_offer(self):
        self.draining()
        self.node().parts.addresses.draining._timers.stop()
        self.apply(described({"connection_draining": False}))
        assert_that(self.hops(), empty())
        self.inject("drain n1", then=0.1)
        assert_that((self.owners(), self.hops()), equal_to((["n2"], {})))

    def test_exit_without_a_release_resets_too(self):
        self.draining()
        self.result(Deferred.fromCoroutine(self.node().parts.addresses.draining.stop()))
        assert_that((self.copies(), self.kernel("n0").reset), equal_to(([], 5)))

    def test_doubt_at_the_end_of_one_drain_does_not_count_against_the_next(self):
        self.draining({"connection_draining": 3000})
        conditions = self.node().parts.addresses.draining._conditions
        self.patch(self.node().parts.reconciler.readiness, "check_quorum", bool)
        self.world.run(5)
        assert_that(conditions.lasting_doubt(), none())

    def test_removing_the_vip_ends_draining(self):
        self.draining()
        self.apply(described(data=[VIP6]))
        self.assert_was_reset()

    def test_copy_that_expired_during_a_stall_is_not_revived_for_resets(self):
        self.draining({"connection_draining": 2000})
        self.inject("freeze n0", 8, then=REVIEWS)
        self.assert_nothing_drains()
        assert_that(self.kernel("n0").reset, equal_to(0))

    def test_shorter_time_applies_at_once(self):
        self.draining()
        self.apply(described({"connection_draining": 5000}))
        self.assert_drains()
        self.world.run(3 + REVIEWS)
        self.assert_was_reset()

    def test_longer_time_applies_to_the_next_move(self):
        self.draining({"connection_draining": 5000})
        self.apply(described())
        self.world.run(3 + REVIEWS)
        self.assert_was_reset()

    def test_forwarding_ends_with_the_old_daemon_and_its_copy_expires(self):
        self.draining()
        self.inject("kill n0", then=DETECTION + REVIEWS)
        assert_that((self.copies(), self.hops()), equal_to((["n0"], {})))
        self.world.run(SECONDS + SPARE_LIFETIME)
        self.assert_nothing_drains()

    def test_next_run_resets_the_connections_of_a_killed_one(self):
        self.draining()
        self.inject("restart n0", then=2 + REVIEWS)
        self.assert_nothing_drains()
        assert_that(self.kernel("n0").reset, equal_to(5))

    def test_next_run_leaves_the_copy_of_another_program(self):
        self.serving()
        self.world["n2"].stack.assign(copy_of(VIP), Assigned())
        self.inject("restart n2", then=3)
        assert_that(self.copies(), equal_to(["n2"]))

    def test_forwarding_ends_if_somebody_removes_the_copy(self):
        self.draining()
        self.world["n0"].stack.remove(copy_of(VIP))
        self.world.run(REVIEWS)
        self.assert_nothing_drains()

    def test_forwarding_ends_before_the_copy_expires_even_if_the_offer_stays(self):
        self.draining()
        self.node("n0").parts.addresses.draining._timers.stop()
        self.world.run_until(lambda: not self.hops(), 2 * SECONDS)
        assert_that(self.copies(), equal_to(["n0"]))


class FailureTests(Case):
    """If any part fails, flip warns and moves as without the setting."""

    def assert_moves_with_resets(self, warning):
        self.inject("drain n0", then=0.2)
        assert_that(self.owners(), equal_to(["n1"]))
        self.assert_nothing_drains()
        self.world.run(REVIEWS)
        self.assert_was_reset()
        self.assert_warned("n0", warning)

    def test_unsuitable_interface(self):
        self.serving()
        self.kernel("n0").obstacle = Mock(return_value="eth0 is in a VRF")
        self.assert_moves_with_resets("eth0 is in a VRF")

    def test_unwatched_link_that_is_down(self):
        self.cluster = self.unchecked  # the invariants take every link for a watched one
        self.serving({"unwatched_links": ["eth0"]})
        self.world["n0"].uplink = None
        self.world["n0"].stack.set_link("eth0", up=False)
        self.assert_moves_with_resets("link down")

    def test_vip_that_provides_the_route_to_its_subnet(self):
        self.serving({"prefix": 24})
        self.assert_moves_with_resets("the route to 192.0.2.0/24")

    def test_vip_whose_route_another_vip_provides(self):
        self.serving(data=["192.0.2.9/24", VIP])
        self.assert_moves_with_resets("the route to 192.0.2.0/24")

    def test_refused_arp_settings(self):
        self.serving()
        self.kernel("n0").hide_copies = Mock(side_effect=AddressError("not permitted"))
        self.assert_moves_with_resets("not permitted")

    def test_refused_copy(self):
        self.serving()
        self.world["n0"].stack.refuses = lambda change: change.address.interface == "lo"
        self.assert_moves_with_resets("no buffer space")

    def test_too_many_vips(self):
        self.patch(copies, "MOST_IPS", 1)
        self.serving(data=[{"id": VIP, "members": [VIP, VIP6]}])
        self.assert_moves_with_resets("too many VIPs")

    def test_offers_that_do_not_fit_the_record(self):
        rng = Random(1)
        scattered = [f"2001:db8:{rng.randbytes(12).hex(':', 2)}" for _ in range(40)]
        self.serving(data=[{"id": VIP, "members": [VIP, *scattered]}])
        self.assert_moves_with_resets("too scattered")

    def test_refused_forwarding(self):
        self.serving()
        self.kernel("n1").start_forwarding = Mock(side_effect=AddressError("no nftables"))
        self.inject("drain n0", then=0.2)
        assert_that(self.owners(), equal_to(["n1"]))
        assert_that(self.progress("n1").forwarded, empty())
        self.assert_warned("n1", "no nftables")

    def test_full_set(self):
        self.draining()
        self.kernel("n1").interruptions[VIP] = "too many new connections"
        self.world.run(REVIEWS)
        assert_that(self.hops(), empty())
        self.assert_warned("n1", "too many new connections")

    def test_bug(self):
        self.serving()
        self.kernel("n1").start_forwarding = Mock(side_effect=ZeroDivisionError)
        self.inject("drain n0", then=0.2)
        assert_that(self.owners(), equal_to(["n1"]))
        assert_that(len(self.flushLoggedErrors(ZeroDivisionError)), equal_to(1))

    def test_connections_that_cannot_be_counted_get_the_whole_time(self):
        self.draining()
        self.kernel("n0").count_connections = lambda ips: fail(AddressError("no sock_diag"))
        self.world.run(SECONDS - 2)
        self.assert_drains()
        self.world.run(2)
        self.assert_ended("reset the remaining connections")

    def test_copy_that_cannot_be_removed_stays_hidden_until_it_expires(self):
        self.draining()
        self.world["n0"].stack.refuses = lambda change: isinstance(change, RemoveAddress)
        self.kernel("n0").connections.clear()
        self.world.run(10)
        assert_that((self.hops(), self.kernel("n0").hidden), equal_to(({}, {"eth0"})))
        self.world.run(SECONDS)
        assert_that(self.kernel("n0").hidden, empty())


class ConnectionFromVipTests(Case):
    """A proxy that connects from the VIP gets no answer while it drains."""

    def test_unanswered_handshake_ends_draining_with_a_warning(self):
        self.draining()
        self.kernel("n0").unanswered[VIP] = "198.51.100.7"
        self.world.run(REVIEWS)
        self.assert_was_reset()
        self.assert_warned("n0", "198.51.100.7")
        assert_that(self.events("n0", "connections-drained"), empty())
        assert_that(self.kernel("n0").watched, empty())

    def test_warning_is_given_even_if_the_last_client_has_just_left(self):
        self.draining()
        self.world.run(SETTLING + REVIEWS)
        self.kernel("n0").connections.clear()
        self.kernel("n0").unanswered[VIP] = "198.51.100.7"
        self.world.run(REVIEWS)
        self.assert_warned("n0", "198.51.100.7")

    def test_other_vips_go_on_draining(self):
        self.draining(data=[VIP, VIP6])
        self.kernel("n0").unanswered[VIP6] = "2001:db8::7"
        self.world.run(REVIEWS)
        self.assert_drains()
        assert_that(self.copies(VIP6), empty())

    def test_vip_moves_with_resets_if_handshakes_cannot_be_watched(self):
        self.serving()
        self.kernel("n0").watch_handshakes = Mock(side_effect=AddressError("no nftables"))
        self.inject("drain n0", then=REVIEWS)
        self.assert_was_reset()
        self.assert_warned("n0", "no nftables")

    def test_draining_ends_if_handshakes_cannot_be_read(self):
        self.draining()
        self.kernel("n0").unanswered_handshakes = Mock(side_effect=AddressError("dump failed"))
        self.world.run(REVIEWS)
        self.assert_was_reset()
        self.assert_warned("n0", "dump failed")


class LocalClientTests(Case):
    """The new owner's own clients can get the old owner's segments until its last reset."""

    def assert_delivers_until_the_end(self):
        assert_that(self.hops(), empty())
        assert_that(self.kernel("n1").senders, equal_to({(VIP, self.mac("n0"))}))
        self.kernel("n0").connections.clear()
        self.world.run(SETTLING + REVIEWS)
        assert_that(self.kernel("n1").senders, empty())

    def test_delivery_outlasts_interrupted_forwarding(self):
        self.draining()
        self.kernel("n1").interruptions[VIP] = "too many new connections"
        self.world.run(REVIEWS)
        self.assert_delivers_until_the_end()

    def test_delivery_does_not_depend_on_forwarding(self):
        self.serving()
        self.kernel("n1").start_forwarding = Mock(side_effect=AddressError("too many sockets"))
        self.inject("drain n0", then=0.2)
        self.assert_delivers_until_the_end()

    def test_refused_delivery_is_logged_once_and_spares_the_other_clients(self):
        self.serving()
        self.kernel("n1").deliver_replies = Mock(side_effect=AddressError("no nft_dup_ipv4"))
        self.inject("drain n0", then=2 * REVIEWS)
        self.assert_drains()
        assert_that(self.warnings(), contains_exactly(contains_string("no nft_dup_ipv4")))
