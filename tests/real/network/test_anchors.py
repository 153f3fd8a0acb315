"""Addresses that share an anchor's lifetime, which depends on the real kernel's behaviour."""

from __future__ import annotations

import json

from hamcrest import assert_that, empty, equal_to

from tests.real.network.kernel_case import KernelTestCase
from tests.support.required import require

ANCHOR, OTHER = "127.128.0.1", "127.128.0.2"
MANY = [["eth0", f"10.77.9.{n}", 32] for n in range(1, 34)]  # full bulk requests and a remainder
LONG, FOREVER = 3000, 0xFFFFFFFF  # seconds


class AnchorTests(KernelTestCase):
    """A host whose addresses are tied to an anchor."""

    def setUp(self) -> None:
        super().setUp()
        self.promote(0)
        self.owner = self.agent()
        self.add(ANCHOR)

    def promote(self, value: int) -> None:
        for name in ("all", "eth0"):
            setting = f"/proc/sys/net/ipv4/conf/{name}/promote_secondaries"
            self.one.run("sh", "-c", f"echo {value} > {setting}")

    def add(self, anchor: str | None) -> None:
        assert_that(set(self.owner.ask("add", MANY, LONG, "flip", anchor)), equal_to({None}))

    def renew(self, valid: int = LONG) -> None:
        assert_that(set(self.owner.ask("renew", MANY, valid, ANCHOR)), equal_to({None}))

    def listed(self) -> list[tuple[str | None, bool]]:
        """Return each address's peer, and whether it has its own lifetime."""
        (link,) = json.loads(self.one.run("ip", "-4", "-j", "addr", "show", "eth0").stdout)
        ours = [one for one in link["addr_info"] if one["local"].startswith("10.77.9.")]
        return [(one.get("address"), one["valid_life_time"] != FOREVER) for one in ours]

    def assert_tied(self, anchor: str | None) -> None:
        assert_that(self.listed(), equal_to([(anchor, anchor is None)] * len(MANY)))
        known = [one for one in self.owner.ask("addresses") if one.startswith("10.77.9.")]
        assert_that(len(known), equal_to(len(MANY)))

    def test_addresses_answer_and_expire_with_their_anchor(self) -> None:
        require("ping")
        self.assert_tied(ANCHOR)
        self.two.run("ip", "route", "add", "10.77.9.0/24", "dev", "eth0")
        self.two.run("ping", "-c1", "-w30", "10.77.9.20")
        self.renew(1)
        for _, ip, _ in MANY:
            self.owner.wait("vanished", f"{ip}/32 on eth0")
        assert_that(self.listed(), empty())

    def test_addresses_are_removed_individually_even_by_a_new_process(self) -> None:
        self.owner.ask("remove", MANY[:1])
        self.owner.ask("remove", MANY[1:20])
        assert_that(len(self.listed()), equal_to(len(MANY) - 20))
        self.agent().ask("remove", MANY[20:])
        assert_that(self.listed(), empty())

    def test_changing_the_anchor_neither_duplicates_nor_drops_addresses(self) -> None:
        for anchor in (OTHER, None, ANCHOR):
            self.add(anchor)
            self.assert_tied(anchor)
        vanished = {text.split("/")[0] for what, text, _ in self.owner.events if what == "vanished"}
        assert_that(vanished - {ANCHOR, OTHER}, empty())

    def test_addresses_have_own_lifetimes_while_secondaries_are_promoted(self) -> None:
        self.renew()
        for promotes, anchor in ((1, None), (0, ANCHOR)):
            self.promote(promotes)
            self.renew()
            self.assert_tied(anchor)

    def test_addresses_that_outlived_their_anchor_keep_own_lifetimes(self) -> None:
        self.renew()
        self.promote(1)
        self.one.run("ip", "addr", "del", f"{ANCHOR}/32", "dev", "eth0")
        self.promote(0)
        self.renew()
        self.assert_tied(None)

    def test_unanchored_copy_does_not_hide_the_address_to_remove(self) -> None:
        self.one.run("ip", "addr", "add", "10.77.9.5/32", "dev", "eth0")
        self.owner.ask("remove", MANY)
        assert_that(self.listed(), empty())
