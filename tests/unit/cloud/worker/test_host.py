"""Finding this host in a cloud's lists, and the private addresses for floating IPs."""

from hamcrest import assert_that, calling, equal_to, has_length, raises
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cloud.worker.host import HostIdentity, own_entry, private_addresses
from flip.errors import CloudError

PRIVATE = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
VIPS = ["198.51.100.1", "198.51.100.2", "198.51.100.3"]
UNMANAGED = ["203.0.113.1", "203.0.113.2"]
MAC = "02:00:00:00:00:01"
HOST = HostIdentity(frozenset(PRIVATE), frozenset(PRIVATE[:1]), frozenset({MAC}))


class OwnEntryTests(SynchronousTestCase):
    def test_mac_address_counts_most_and_then_the_interface_of_the_vips(self):
        entries = [
            ("a different interface", ["10.0.0.2"], []),
            ("the wanted interface", ["10.0.0.1"], []),
            ("this host for certain", ["10.0.0.3"], [MAC]),
        ]
        for count in (1, 2, 3):
            assert_that(own_entry(HOST, entries[:count], "port"), equal_to(entries[count - 1][0]))

    def test_no_match_and_a_tie_are_errors(self):
        for entries in ([("a", ["10.0.0.9"], [MAC])], [(name, PRIVATE, []) for name in "ab"]):
            assert_that(calling(own_entry).with_args(HOST, entries, "port"), raises(CloudError))


class PrivateAddressTests(SynchronousTestCase):
    @given(st.permutations([*VIPS, *UNMANAGED, None, None, None]), st.sets(st.sampled_from(VIPS)))
    def test_no_address_is_displaced_and_no_free_one_is_wasted(self, public, vips):
        attached = dict(zip(PRIVATE, public, strict=False))
        chosen = private_addresses(vips, attached, HOST)
        usable = [private for private in PRIVATE if attached[private] in {None, *vips}]
        assert_that(set(chosen.values()), has_length(min(len(vips), len(usable))))
        for vip, private in chosen.items():
            self.assertIn(attached[private], (None, vip))
