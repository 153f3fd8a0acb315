"""Addresses with one lifetime: that rests on what Linux does, so Linux is asked."""

from __future__ import annotations

import json

from hamcrest import assert_that, empty, equal_to

from tests.network.test_addresses import LayerTestCase
from tests.required import require

ANCHOR, OTHER = "127.128.0.1", "127.128.0.2"
MANY = [["eth0", f"10.77.9.{n}", 32] for n in range(1, 34)]  # in bulk, and a few that are left
LONG, FOR_EVER = 3000, 0xFFFFFFFF  # seconds


class AnchorTests(LayerTestCase):
    """A host whose addresses are tied to an anchor."""

    def setUp(self) -> None:
        super().setUp()
        self.promote(0)
        self.layer = self.agent()
        self.put(ANCHOR)

    def promote(self, value: int) -> None:
        for name in ("all", "eth0"):
            setting = f"/proc/sys/net/ipv4/conf/{name}/promote_secondaries"
            self.one.run("sh", "-c", f"echo {value} > {setting}")

    def put(self, anchor: str | None) -> None:
        assert_that(set(self.layer.ask("put", MANY, LONG, "flip", anchor)), equal_to({None}))

    def renew(self, valid: int = LONG) -> None:
        assert_that(set(self.layer.ask("renew", MANY, valid, ANCHOR)), equal_to({None}))

    def there(self) -> list[tuple[str | None, bool]]:
        """Of each address in the kernel its peer, and whether it has a lifetime of its own."""
        (link,) = json.loads(self.one.run("ip", "-4", "-j", "addr", "show", "eth0").stdout)
        ours = [one for one in link["addr_info"] if one["local"].startswith("10.77.9.")]
        return [(one.get("address"), one["valid_life_time"] != FOR_EVER) for one in ours]

    def assert_tied(self, anchor: str | None) -> None:
        assert_that(self.there(), equal_to([(anchor, anchor is None)] * len(MANY)))
        known = [one for one in self.layer.ask("addresses") if one.startswith("10.77.9.")]
        assert_that(len(known), equal_to(len(MANY)))

    def test_end_together(self) -> None:
        """They answer, and end with the anchor's lifetime; observers hear of that."""
        require("ping")
        self.assert_tied(ANCHOR)
        self.two.run("ip", "route", "add", "10.77.9.0/24", "dev", "eth0")
        self.two.run("ping", "-c1", "-w30", "10.77.9.20")
        self.renew(1)
        for _, ip, _ in MANY:
            self.layer.wait("vanished", f"{ip}/32 on eth0")
        assert_that(self.there(), empty())

    def test_removed(self) -> None:
        """Each goes alone, also by the next process."""
        self.layer.ask("remove", MANY[:1])
        self.layer.ask("remove", MANY[1:20])
        assert_that(len(self.there()), equal_to(len(MANY) - 20))
        self.agent().ask("remove", MANY[20:])
        assert_that(self.there(), empty())

    def test_tied_anew(self) -> None:
        """To another anchor, to none, and back: none is there twice, or missed."""
        for anchor in (OTHER, None, ANCHOR):
            self.put(anchor)
            self.assert_tied(anchor)
        vanished = {text.split("/")[0] for what, text, _ in self.layer.heard if what == "vanished"}
        assert_that(vanished - {ANCHOR, OTHER}, empty())

    def test_promotion(self) -> None:
        """While Linux would keep them without their anchor, each has a lifetime of its own."""
        self.renew()
        for promotes, anchor in ((1, None), (0, ANCHOR)):
            self.promote(promotes)
            self.renew()
            self.assert_tied(anchor)

    def test_outlived(self) -> None:
        """So it is for good once they have outlived it."""
        self.renew()
        self.promote(1)
        self.one.run("ip", "addr", "del", f"{ANCHOR}/32", "dev", "eth0")
        self.promote(0)
        self.renew()
        self.assert_tied(None)

    def test_somebodys_copy(self) -> None:
        """The same address without an anchor does not hide the one that has to go."""
        self.one.run("ip", "addr", "add", "10.77.9.5/32", "dev", "eth0")
        self.layer.ask("remove", MANY)
        assert_that(self.there(), empty())
