"""The kernel lease of a system that sets none."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.build import seen_by
from flip.config.loading import assemble


def configured(listed_by="ab", servers="abc", vips=1, top=None, **settings):
    data = [f"10.1.{number // 250}.{number % 250 + 1}" for number in range(vips)]
    system = {"provider": "address", "type": "shard", "data": data, **settings}
    file = {
        "key": "secret",
        "servers": {
            id: {
                "ip": f"10.0.0.{number}",
                "port": 2200,
                "systems": ["ip"] if id in listed_by else [],
            }
            for number, id in enumerate(servers, 1)
        },
        "cluster": {"system": {"ip": system}},
    }
    file["servers"]["a"]["config"] = {"interface": "eth1"}
    return assemble("flip.json", file | (top or {}), id="a", needs_socket=False)


def lease(**options):
    return configured(**options).systems["ip"].addressing.kernel_lease


class DefaultLeaseTests(SynchronousTestCase):
    def test_default_is_three_seconds_on_every_server(self):
        for config in (configured(), seen_by(configured(), "b")):
            addressing = config.systems["ip"].addressing
            assert_that(
                (addressing.kernel_lease, addressing.has_default_lease), equal_to((3, True))
            )

    def test_setting_overrides_the_default_and_stays_out_of_the_digest(self):
        for value, seconds in ((False, 0), (2000, 2)):
            config = configured(config={"kernel_lease": value})
            addressing = seen_by(config, "b").systems["ip"].addressing
            assert_that(addressing.kernel_lease, equal_to(seconds))
            assert_that(addressing.has_default_lease, equal_to(False))
            assert_that(config.digest, equal_to(configured().digest))

    def test_lease_grows_with_the_number_of_vips(self):
        leases = [lease(vips=count) for count in (1000, 2000, 5000, 10_000)]
        assert_that(leases, equal_to([3, 4, 10, 33]))

    def test_ipv6_needs_a_longer_lease_also_in_groups(self):
        vips = [f"2001:db8::{number + 1:x}" for number in range(500)]
        assert_that([lease(data=data) for data in (vips[:100], vips)], equal_to([3, 9]))
        assert_that(lease(data=[vips[at : at + 2] for at in range(0, 500, 2)]), equal_to(9))

    def test_lease_outlasts_the_stalls_that_peers_tolerate(self):
        assert_that(lease(top={"ping_timeout": 10_000}), equal_to(20))
        assert_that(lease(top={"ping_timeout": 200}), equal_to(3))

    def test_no_lease_where_no_peer_takes_over(self):
        assert_that(lease(listed_by="a"), equal_to(0))
        assert_that(lease(type="replicate"), equal_to(0))
        assert_that(lease(servers="ab"), equal_to(0))
        assert_that(lease(top={"quorum": 3}), equal_to(0))

    def test_pair_that_can_fail_over_has_a_lease(self):
        for top in ({"quorum": 1}, {"witness": {"ping": ["10.0.0.254"]}}):
            assert_that(lease(servers="ab", top=top), equal_to(3))

    def test_exclusive_system_has_only_its_own_lease(self):
        assert_that(lease(exclusive=True), equal_to(0))
