"""The provider turns the reconciler's calls into batches for the kernel."""

from __future__ import annotations

from errno import EPERM

from hamcrest import all_of, assert_that, contains_string, empty, equal_to, has_length

from flip.kernel.interface import AddAddress, Assigned, RemoveAddress
from tests.unit.addresses.case import LABEL, SUCCESS, ProviderCase, addresses, outcome_of
from tests.unit.kernel.fake import on


class AliveTests(ProviderCase):
    """Adding and announcing addresses."""

    def test_address_is_added_permanently_with_the_default_label(self) -> None:
        assert_that(self.run_call("alive", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(self.kernel.take_changes(), equal_to([AddAddress(on("10.0.0.1"), None, LABEL)]))

    def test_ipv6_address_has_no_label_and_prefix_128(self) -> None:
        self.run_call("alive", "fd00::1")
        assert_that(
            self.kernel.take_changes(), equal_to([AddAddress(on("fd00::1", 128), None, None)])
        )

    def test_address_is_announced_after_0_1_and_5_seconds(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.pass_time(9)
        times = [time - 1000 for time, _ in self.kernel.announced]
        assert_that(times, equal_to([0.0, 1.0, 5.0]))
        assert_that({some for _, some in self.kernel.announced}, equal_to({(on("10.0.0.1"),)}))

    def test_calls_in_one_turn_share_a_batch_an_announcement_and_a_write(self) -> None:
        done = [self.start("alive", f"10.0.{n // 250}.{n % 250 + 1}") for n in range(1000)]
        self.clock.advance(0)
        assert_that([outcome_of(one) for one in done], equal_to([SUCCESS] * 1000))
        assert_that(self.kernel.batches, has_length(1))
        assert_that(self.kernel.announced, has_length(1))
        assert_that(self.write_batches, equal_to(1))

    def test_refused_address_fails_and_is_neither_held_nor_announced(self) -> None:
        self.kernel.refused[on("10.0.0.1")] = EPERM
        outcomes = [self.start("alive", "10.0.0.1"), self.start("alive", "10.0.0.2")]
        self.clock.advance(0)
        reason, other = map(outcome_of, outcomes)
        assert_that(reason, contains_string("address: 10.0.0.1/32 on eth0: refused"))
        assert_that(reason.count("10.0.0.1"), equal_to(1))
        assert_that(other, equal_to(SUCCESS))
        assert_that(self.kernel.announced, equal_to([(1000, (on("10.0.0.2"),))]))
        assert_that(("ip", "10.0.0.1") in self.managed, equal_to(False))

    def test_refused_addresses_do_not_fail_the_rest_of_the_batch(self) -> None:
        bad = [on(f"10.0.9.{n}") for n in range(100)]
        self.kernel.refused.update(dict.fromkeys(bad, EPERM))
        good = [f"10.0.{n // 250}.{n % 250 + 1}" for n in range(900)]
        done = [self.start("alive", ip) for ip in [*good, *(one.ip for one in bad)]]
        self.clock.advance(0)
        failed = [outcome_of(one) != SUCCESS for one in done]
        assert_that(failed, equal_to([False] * 900 + [True] * 100))
        assert_that(self.kernel.ips(), equal_to(sorted(good)))

    def test_alive_for_a_held_address_succeeds_without_its_interface(self) -> None:
        """The address is restored when the interface returns."""
        self.run_call("alive", "10.0.0.1")
        self.kernel.link("eth0", None)
        self.kernel.take_changes()
        assert_that(self.run_call("alive", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(self.run_call("alive", "10.0.0.2"), contains_string("no such device"))
        assert_that(self.kernel.take_changes(), has_length(1))

    def test_invalid_address_fails_without_a_kernel_request(self) -> None:
        assert_that(self.run_call("alive", "billing"), contains_string("billing"))
        assert_that(self.kernel.batches, empty())

    def test_prefix_of_the_data_point_overrides_the_configured_one(self) -> None:
        self.run_call("alive", "10.0.0.1/24", prefix=16)
        self.run_call("alive", "10.0.0.2", prefix=16)
        additions = [on("10.0.0.1", 24), on("10.0.0.2", 16)]
        assert_that([change.address for change in self.kernel.take_changes()], equal_to(additions))

    def test_calls_wait_until_the_kernel_is_ready(self) -> None:
        self.provider.ready = False
        done = self.start("alive", "10.0.0.1")
        self.clock.advance(5)
        assert_that(self.kernel.batches, empty())
        self.provider.open()
        self.clock.advance(0)
        assert_that(outcome_of(done), equal_to(SUCCESS))

    def test_calls_fail_with_the_reason_if_the_kernel_is_unavailable(self) -> None:
        self.provider.open("address: CAP_NET_ADMIN missing")
        assert_that(self.run_call("alive", "10.0.0.1"), contains_string("CAP_NET_ADMIN"))

    def test_release_that_is_refused_fails_while_the_address_is_present(self) -> None:
        """R3: a success would drop the claim, and a peer would add the VIP too."""
        self.run_call("alive", "10.0.0.1")
        done = self.start("down", "10.0.0.1")
        self.provider.stop()
        assert_that(outcome_of(done), contains_string("shutting down"))

    def test_stop_fails_pending_calls(self) -> None:
        done = self.start("alive", "10.0.0.1")
        self.provider.stop()
        self.clock.advance(0)
        assert_that(outcome_of(done), contains_string("shutting down"))
        assert_that(self.kernel.batches, empty())


class GroupTests(ProviderCase):
    """A group of addresses is added atomically."""

    def test_all_members_are_added_in_order(self) -> None:
        self.run_call("alive", "web", "10.0.0.1", "fd00::1", undo=True)
        additions = [on("10.0.0.1"), on("fd00::1")]
        assert_that([change.address for change in self.kernel.take_changes()], equal_to(additions))

    def test_failed_member_rolls_back_the_others(self) -> None:
        self.kernel.refused[on("10.0.0.2")] = EPERM
        reason = self.run_call("alive", "web", "10.0.0.1", "10.0.0.2", undo=True)
        assert_that(reason, contains_string("10.0.0.2"))
        assert_that(self.kernel.ips(), empty())

    def test_rollback_spares_existing_addresses_and_calls_without_undo(self) -> None:
        self.kernel.add(on("10.0.0.1"))
        self.kernel.refused[on("10.0.0.2")] = EPERM
        self.run_call("alive", "web", "10.0.0.1", "10.0.0.2", undo=True)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))
        self.run_call("alive", "web", "10.0.0.3", "10.0.0.2", undo=False)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1", "10.0.0.3"]))


class DownTests(ProviderCase):
    """Addresses are removed, but only flip's own (R4)."""

    systems = (addresses(), addresses(name="new"))
    recorded = (("ip", "10.0.0.9"),)

    def test_released_address_is_removed_and_no_longer_announced(self) -> None:
        self.run_call("alive", "10.0.0.1")
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))
        self.pass_time(10)
        assert_that(self.kernel.ips(), empty())
        assert_that(self.kernel.announced, has_length(1))

    def test_connections_are_reset_unless_disabled(self) -> None:
        for settings, resets in (({}, True), ({"reset_connections": False}, False)):
            self.run_call("alive", "10.0.0.1", **settings)
            self.kernel.take_changes()
            self.run_call("down", "10.0.0.1", **settings)
            assert_that(
                self.kernel.take_changes(), equal_to([RemoveAddress(on("10.0.0.1"), resets)])
            )

    def test_connections_to_a_leftover_are_not_reset(self) -> None:
        """The clients of an address that was left by a crash have moved to the new owner."""
        self.kernel.add(on("10.0.0.9"))
        self.run_call("down", "10.0.0.9")
        assert_that(self.kernel.take_changes(), equal_to([RemoveAddress(on("10.0.0.9"), False)]))

    def test_recorded_address_is_removed_without_mark_or_label(self) -> None:
        self.kernel.add(on("10.0.0.9"))
        self.run_call("down", "10.0.0.9")
        assert_that(self.kernel.ips(), empty())

    def test_down_succeeds_and_keeps_an_unmanaged_address(self) -> None:
        self.kernel.add(on("10.0.0.1"))
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))

    def test_unrecorded_address_is_recognized_by_mark_or_label(self) -> None:
        self.kernel.add(on("10.0.0.1"), Assigned(marked=True))
        self.kernel.add(on("10.0.0.2"), Assigned(label="flip"))
        self.kernel.add(on("10.0.0.3"), Assigned(label="other"))
        for datum in ("10.0.0.1", "10.0.0.2", "10.0.0.3"):
            self.run_call("down", datum)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.3"]))

    def test_address_held_by_another_data_point_is_kept(self) -> None:
        """This happens when a system is renamed."""
        self.run_call("alive", "10.0.0.9", system="new")
        self.kernel.take_changes()
        assert_that(self.run_call("down", "10.0.0.9"), equal_to(SUCCESS))
        assert_that(self.kernel.take_changes(), empty())

    def test_later_data_point_keeps_maintaining_a_shared_address(self) -> None:
        self.run_call("alive", "10.0.0.9")
        self.run_call("alive", "10.0.0.9", system="new")
        self.run_call("down", "10.0.0.9")
        self.kernel.remove(on("10.0.0.9"))
        self.pass_time(0.5)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.9"]))

    def test_down_succeeds_if_the_interface_is_gone(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.link("eth0", None)
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))

    def rename_interface(self) -> None:
        """Rename eth0 to lan, as if that had happened while flip was stopped."""
        self.kernel.link("lan", self.kernel.links()["eth0"]._replace(name="lan"))
        self.kernel.link("eth0", None)

    def test_address_is_removed_from_a_renamed_interface(self) -> None:
        self.rename_interface()
        self.kernel.add(on("10.0.0.9", interface="lan"), Assigned(label="flip"))
        self.kernel.add(on("fd00::9", interface="lan"), Assigned(marked=True))
        self.kernel.add(on("10.0.0.8", interface="lan"), Assigned(marked=True))
        assert_that(self.run_call("down", "10.0.0.9", "10.0.0.9", "fd00::9"), equal_to(SUCCESS))
        assert_that(self.kernel.ips(), equal_to(["10.0.0.8"]))

    def test_unmanaged_address_on_a_renamed_interface_is_kept(self) -> None:
        self.rename_interface()
        self.kernel.add(on("10.0.0.9", interface="lan"))
        assert_that(self.run_call("down", "10.0.0.9"), equal_to(SUCCESS))
        assert_that(self.kernel.ips(), equal_to(["10.0.0.9"]))

    def test_address_of_another_data_point_on_a_renamed_interface_is_kept(self) -> None:
        self.rename_interface()
        self.run_call("alive", "10.0.0.9", system="new", interface="lan")
        self.run_call("down", "10.0.0.9")
        assert_that(self.kernel.ips(), equal_to(["10.0.0.9"]))

    def test_refused_removal_fails_and_can_be_retried(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.refused[on("10.0.0.1")] = EPERM
        assert_that(self.run_call("down", "10.0.0.1"), contains_string("10.0.0.1"))
        self.kernel.refused.clear()
        self.kernel.take_changes()
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(self.kernel.take_changes(), equal_to([RemoveAddress(on("10.0.0.1"))]))

    def test_down_succeeds_for_an_invalid_address_or_config(self) -> None:
        for datum, settings in (("billing", {}), ("10.0.0.1", {"interface": None})):
            assert_that(self.run_call("down", datum, **settings), equal_to(SUCCESS))
        assert_that(self.kernel.batches, empty())

    def test_down_without_capability_fails_only_for_a_present_managed_address(self) -> None:
        self.kernel.add(on("10.0.0.2"), Assigned(marked=True))
        self.kernel.add(on("10.0.0.3"))
        self.provider.open("address: CAP_NET_ADMIN missing")
        for datum in ("10.0.0.1", "10.0.0.3", "10.0.0.9"):
            assert_that(self.run_call("down", datum), equal_to(SUCCESS))
        assert_that(self.run_call("down", "10.0.0.2"), contains_string("CAP_NET_ADMIN"))
        self.kernel.add(on("10.0.0.9"))
        assert_that(self.run_call("down", "10.0.0.9"), contains_string("CAP_NET_ADMIN"))

    def test_down_without_netlink_fails_only_for_a_recorded_address(self) -> None:
        self.kernel.link("eth0", None)
        self.provider.open("address: no netlink")
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(self.run_call("down", "10.0.0.9"), contains_string("no netlink"))

    def test_address_is_removed_from_its_recorded_interface(self) -> None:
        self.kernel.link("eth1", self.kernel.links()["eth0"]._replace(name="eth1"))
        self.kernel.add(on("10.0.0.9", interface="eth1"))
        self.run_call("down", "10.0.0.9", interface="eth1")
        assert_that(self.kernel.ips(), empty())


class CheckTests(ProviderCase):
    """Verifying that all addresses are present."""

    def test_check_succeeds_if_all_members_are_present(self) -> None:
        self.run_call("alive", "web", "10.0.0.1", "10.0.0.2")
        assert_that(self.run_call("check", "web", "10.0.0.1", "10.0.0.2"), equal_to(SUCCESS))

    def test_check_completes_in_a_later_turn(self) -> None:
        """This batches the checks of all held addresses."""
        self.run_call("alive", "10.0.0.1")
        check = self.start("check", "10.0.0.1")
        self.assertNoResult(check)
        self.clock.advance(0)
        self.successResultOf(check)

    def test_check_names_a_missing_member(self) -> None:
        self.run_call("alive", "web", "10.0.0.1")
        reason = self.run_call("check", "web", "10.0.0.1", "10.0.0.2")
        assert_that(reason, all_of(contains_string("10.0.0.2/32"), contains_string("missing")))

    def test_check_fails_for_an_address_that_the_kernel_found_duplicate(self) -> None:
        self.kernel.add(on("fd00::1"), Assigned(serving=False))
        assert_that(self.run_call("check", "fd00::1"), contains_string("duplicate"))


class LeaseTests(ProviderCase):
    """With a kernel lease."""

    systems = (addresses(kernel_lease=3),)

    def test_address_is_added_with_the_lease_as_its_lifetime(self) -> None:
        self.run_call("alive", "10.0.0.1")
        assert_that(self.kernel.take_changes(), equal_to([AddAddress(on("10.0.0.1"), 3, LABEL)]))

    def test_alive_fails_without_the_interface(self) -> None:
        self.kernel.link("eth0", None)
        assert_that(self.run_call("alive", "10.0.0.1"), contains_string("no such device"))
