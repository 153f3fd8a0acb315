"""The base class of tests of the `verify` hook."""

from typing import Any

from twisted.internet.task import Clock

from tests.unit.reconciler.case import ReconcilerTestCase

EVERY = 30.0


class VerificationCase(ReconcilerTestCase):
    """The system "ip" has a `verify` hook, which runs every `EVERY` seconds."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build_with()

    def build_with(self, **settings: Any) -> None:
        described: dict[str, Any] = {"verify": "verify", "check_interval": EVERY} | settings
        self.build(**described)

    def next_round(self) -> list[str]:
        """Advance to the next verification and return the hooks that were started."""
        return self.wait(EVERY)

    def events(self) -> list[str]:
        return [event.text for event in self.journal.events(50) if event.kind == "drift"]
