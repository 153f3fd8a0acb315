"""Tests for the matching of the instances in several nodes' files."""

from hamcrest import assert_that, equal_to

from flip.migration.importer.model import ImportOptions
from tests.unit.migration.importer.case import NODES, ConversionCase, instance


class MatchingTests(ConversionCase):
    def test_link_local_address_matches_on_three_nodes_with_two_interface_names(self):
        files = [
            instance(f"priority {priority}", vips="fe80::1/64", interface=interface)
            for priority, interface in ((120, "eth0"), (110, "eth1"), (100, "eth1"))
        ]
        options = ImportOptions({**NODES, "c": "192.0.2.3"})
        assert_that(self.system(*files, options=options)["order"], equal_to(["a", "b", "c"]))
