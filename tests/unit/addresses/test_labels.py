"""Addresses without a label, also on a kernel that does not mark them."""

from hamcrest import assert_that, empty, equal_to

from flip.addresses.assignment import provenance
from flip.addresses.vips import managed
from flip.addresses.vips.detection import NOWHERE
from flip.kernel.interface import AddAddress, Assigned, RemoveAddress
from tests.unit.addresses.case import ProviderCase
from tests.unit.kernel.fake import on

VIP, RECORDED = "10.0.0.1", "10.0.0.2"


class UnlabelledTests(ProviderCase):
    recorded = (("ip", RECORDED),)

    def setUp(self):
        super().setUp()
        self.patch(provenance, "marks", lambda: False)

    def test_address_is_added_without_a_label(self):
        self.run_call("alive", VIP, label=False)
        assert_that(self.kernel.take_changes(), equal_to([AddAddress(on(VIP))]))

    def test_labelled_address_is_replaced_to_drop_the_label(self):
        """Linux keeps the label of an address that is adopted, for example from `ip_up`."""
        self.kernel.add(on(VIP), Assigned(label="flip"))
        self.run_call("alive", VIP, label=False)
        assert_that(
            self.kernel.take_changes(), equal_to([RemoveAddress(on(VIP)), AddAddress(on(VIP))])
        )

    def default_on_kernel(self, *, has_marks):
        """Acquire a VIP without the setting; return the changes."""
        for cached in (managed.assignment, managed._parse_settings):
            cached.cache_clear()
            self.addCleanup(cached.cache_clear)
        self.patch(managed, "marks", lambda: has_marks)
        self.run_call("alive", VIP)
        return self.kernel.take_changes()

    def test_default_is_a_label_only_on_a_kernel_without_marks(self):
        labelled = AddAddress(on(VIP), label="flip")
        assert_that(self.default_on_kernel(has_marks=False), equal_to([labelled]))
        assert_that(self.default_on_kernel(has_marks=True), equal_to([AddAddress(on(VIP))]))

    def test_default_does_not_replace_an_address_for_its_label(self):
        self.kernel.add(on(VIP), Assigned(label="flip"))
        assert_that(self.default_on_kernel(has_marks=True), equal_to([AddAddress(on(VIP))]))

    def test_unmanaged_address_is_not_removed(self):
        self.kernel.add(on(VIP))
        self.run_call("down", VIP, label=False)
        assert_that(self.kernel.ips(), equal_to([VIP]))

    def test_leftover_with_the_default_label_is_removed(self):
        self.kernel.add(on(VIP), Assigned(label="flip"))
        self.run_call("down", VIP, label=False)
        assert_that(self.kernel.ips(), empty())

    def test_moved_vip_leaves_its_former_interface(self):
        self.kernel.link("eth1", self.kernel.links()["eth0"]._replace(name="eth1", number=3))
        self.run_call("alive", VIP, label=False)
        self.kernel.add(on(VIP), Assigned())
        self.managed.forget(("ip", VIP))
        self.run_call("alive", VIP, label=False, interface="eth1")
        assert_that(list(self.kernel.places(VIP)), equal_to([on(VIP, interface="eth1")]))

    def test_recorded_vip_is_released_without_a_detected_interface(self):
        self.kernel.link("lo", self.kernel.links()["eth0"]._replace(name="lo", number=1))
        others = {on(RECORDED, interface="lo"), on(RECORDED, 24)}
        for address in (on(RECORDED), *others):
            self.kernel.add(address)
        self.run_call("down", RECORDED, label=False, interface=NOWHERE)
        assert_that(set(self.kernel.places(RECORDED)), equal_to(others))

    def test_unmarked_address_is_kept_on_a_kernel_with_marks(self):
        self.patch(provenance, "marks", lambda: True)
        self.kernel.add(on(RECORDED))
        self.run_call("down", RECORDED, label=False, interface=NOWHERE)
        assert_that(self.kernel.ips(), equal_to([RECORDED]))
