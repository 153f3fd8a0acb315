"""A new file has a `kernel_lease` for the IPv6 VIPs that the default lease exempts."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation.prefix_leases import with_prefix_leases

VIP = "2001:db8::10"
PREFIX = {"config": {"prefix": 64}}


def lease(datum, system=(), server=()):
    """Return the lease that a system with one data point gets."""
    systems = {"ip": {"provider": "address", "data": [datum], **dict(system)}}
    servers = {"a": {"systems": ["ip"], **dict(server)}}
    settings = with_prefix_leases({"servers": servers, "cluster": {"system": systems}})
    return settings["cluster"]["system"]["ip"].get("config", {}).get("kernel_lease")


class PrefixLeaseTests(SynchronousTestCase):
    def test_prefix_counts_wherever_it_is_given(self):
        leases = [
            lease(f"{VIP}/64"),
            lease(VIP, system=PREFIX),
            lease(VIP, server=PREFIX),
            lease({"id": "group", "members": ["192.0.2.10/24", VIP], **PREFIX}),
        ]
        assert_that(leases, equal_to([3000] * 4))

    def test_other_vips_keep_the_default(self):
        own_prefix = {"id": VIP, "config": {"prefix": 128}}
        for datum in (f"{VIP}/128", own_prefix, "fe80::1", "192.0.2.10/24", "invalid"):
            assert_that(lease(datum, system=PREFIX), equal_to(None), str(datum))
