"""Tests for `flip.addresses.diagnosis.links`."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import patch

from hamcrest import (
    assert_that,
    empty,
    equal_to,
    none,
)
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.diagnosis.links import LinkMonitor, interfaces
from flip.config.values import Point
from flip.kernel.interface import link_problem
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config
from tests.unit.addresses.case import addresses
from tests.unit.kernel.fake import ETH0, FakeKernel
from tests.unit.reconciler.fakes import FakeMembership


class LinkMonitorTests(SynchronousTestCase):
    """A node is ineligible for a system whose interface is unusable."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        other = addresses(name="other", config={"interface": "eth1"})
        self.eligibility = Eligibility(
            self.clock,
            PassScheduler(self.clock, lambda: None),
            FakeMembership(config(addresses(), other)),
            ("ip", "other"),
        )
        self.recovered: list[str] = []
        systems = {"ip": addresses(), "other": other}
        self.notes: list[str] = []
        self.links = LinkMonitor(
            self.clock,
            self.kernel,
            systems,
            self.eligibility,
            self.recovered.append,
            events=SimpleNamespace(
                warn=lambda kind, text: self.notes.append(text),
                note=lambda kind, text: self.notes.append(text),
            ),
            alarm=lambda *alarm, **details: None,
        )
        self.kernel.observe(self.links)
        self.links.evaluate()

    def test_missing_interface_makes_the_node_ineligible_at_start(self) -> None:
        assert_that(self.eligibility.ineligible, equal_to(("other",)))
        assert_that(self.eligibility.reasons("other"), equal_to(link_problem("eth1", None)))

    def test_node_is_ineligible_while_the_link_is_down(self) -> None:
        self.kernel.link("eth0", ETH0._replace(up=False))
        assert_that(self.eligibility.reasons("ip"), equal_to("link down: eth0"))
        assert_that(self.recovered, empty())
        self.kernel.link("eth0", ETH0)
        assert_that([self.eligibility.reasons("ip"), self.recovered], equal_to([None, ["ip"]]))

    def test_an_unwatched_link_may_be_down_but_must_exist(self) -> None:
        system = addresses(config={"interface": "eth0", "unwatched_links": ["eth0"]})
        self.links.switch({"ip": system})
        self.kernel.link("eth0", ETH0._replace(up=False))
        assert_that(self.eligibility.reasons("ip"), none())
        self.kernel.link("eth0", None)
        assert_that(self.eligibility.reasons("ip"), equal_to(link_problem("eth0", None)))

    def test_link_outage_is_reported_once_with_its_duration(self) -> None:
        self.notes.clear()
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.links.evaluate()
        self.clock.advance(1)
        self.kernel.link("eth0", ETH0)
        self.kernel.link("eth7", ETH0._replace(up=False))
        expected = ["link down: eth0", "link up again: eth0, after 1.0 s"]
        assert_that([text for text in self.notes if "eth1" not in text], equal_to(expected))

    def test_reason_follows_a_link_from_down_to_missing_to_up(self) -> None:
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.link("eth0", None)
        assert_that(self.eligibility.reasons("ip"), equal_to(link_problem("eth0", None)))
        self.kernel.link("eth0", ETH0)
        assert_that(self.eligibility.reasons("ip"), none())

    def test_interfaces_include_those_of_data_points(self) -> None:
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to(frozenset(("eth0", "eth7"))))

    def test_system_interface_is_ignored_if_no_data_point_uses_it(self) -> None:
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(("10.0.0.1",), special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to({"eth7"}))

    def test_link_flap_that_is_never_notified_leaves_the_node_eligible(self) -> None:
        with patch.object(self.kernel, "links", lambda: {"eth0": ETH0._replace(up=False)}):
            self.links.evaluate()  # the configuration changes in that moment
        assert_that(self.eligibility.reasons("ip"), none())
