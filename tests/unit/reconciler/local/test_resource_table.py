"""The effect of a system's reconfiguration on the resources that this node holds."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from hamcrest import assert_that, empty, equal_to, only_contains
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.config.values import Point
from flip.kernel.capabilities import marks
from flip.process.programs.call import Hook
from flip.reconciler.local.acquisitions import outdated
from flip.reconciler.local.claim_state import ClaimState
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.resource_table import ResourceTable
from tests.support.configuration import system
from tests.unit.addresses.case import ADDRESS, addresses
from tests.unit.reconciler.fakes import HOOKS, open_journal

PROVIDED = {"alive": ADDRESS, "down": ADDRESS}
PLACE = {"interface": "eth0", "label": "web"}
STAYS, AGAIN, MOVES = "stays", "alive runs again", "is released first"


class ResourceTableTests(SynchronousTestCase):
    """A node that holds the data point a."""

    def resource_table(self, one: System, hooks: Mapping[str, Hook]) -> ResourceTable:
        journal = open_journal(Path(self.mktemp()), Clock())
        self.addCleanup(journal.close)
        return ResourceTable("me", one, hooks, journal)

    def switched(self, before: System, after: System, hooks: Mapping[str, Hook]) -> str:
        """Return the effect of a reconfiguration on a."""
        resource_table = self.resource_table(before, hooks)
        resource_table.claim("a", Holding(), Phase.TAKING)
        resource_table.hold("a")
        resource_table.switch(after, hooks)
        holding = resource_table.holdings["a"]
        return MOVES if holding.outdated else AGAIN if holding.claim.again else STAYS

    def test_claiming_new_data_points_together_equals_claiming_each(self) -> None:
        one = addresses(["10.0.0.1", "10.0.0.2"], config=PLACE)
        group = Point("10.0.0.2", ("10.0.0.2", "10.0.0.3"), None, {"interface": "eth1"})
        one = replace(one, special={group.id: group})
        states = []
        for together in (True, False):
            directory = Path(self.mktemp())
            with closing(open_journal(directory, Clock())) as journal:
                table = ResourceTable("me", one, PROVIDED, journal)
                if together:
                    table.claim_new(one.data, 7.0)
                else:
                    for datum in one.data:
                        table.claim(datum, Holding(ClaimState(taken=7.0)), Phase.TAKING)
            with closing(open_journal(directory, Clock())) as stored:
                states.append(
                    (table.holdings, table.claims(), journal.held(), stored.held(), stored.clean)
                )
        assert_that(states[0], equal_to(states[1]))

    def test_new_interface_label_or_prefix_requires_a_release(self) -> None:
        before = addresses("a", config=PLACE)
        for other in ({"interface": "eth1"}, {"label": "mail"}, {"prefix": 24}):
            after = addresses("a", config=PLACE | other)
            assert_that(self.switched(before, after, PROVIDED), equal_to(MOVES), str(other))

    def test_explicit_defaults_and_interface_detection_need_no_release(self) -> None:
        before = addresses(["10.0.0.1"], config={"interface": "eth0"})
        label = False if marks() else "flip"
        spelled = {"interface": "eth0", "prefix": 32, "label": label, "virtual_mac": False}
        for config in ({}, spelled):
            after = addresses(["10.0.0.1"], config=config)
            assert_that((outdated(before, after), outdated(after, before)), only_contains(empty()))
        after = addresses(["10.0.0.1"], config={"prefix": 24})
        assert_that(outdated(before, after), equal_to({"10.0.0.1"}))

    def test_announcement_and_kernel_lease_changes_need_no_release(self) -> None:
        before = addresses("a", config=PLACE)
        announced: dict[str, Any] = PLACE | {"announce": {"repeat": 60000}}
        after = addresses("a", config=announced, repeat=60.0)
        assert_that(self.switched(before, after, PROVIDED), equal_to(STAYS))
        after = addresses("a", config=PLACE | {"kernel_lease": 3000}, kernel_lease=3)
        assert_that(self.switched(before, after, PROVIDED), equal_to(AGAIN))

    def test_record_follows_a_change_that_needs_no_release(self) -> None:
        """Cleanup after a crash finds the routes through the record."""
        resource_table = self.resource_table(addresses("a", config=PLACE), PROVIDED)
        resource_table.claim("a", Holding(), Phase.TAKING)
        config = PLACE | {"routes": ["default"]}
        resource_table.switch(addresses("a", config=config), PROVIDED)
        resource_table.hold("a")
        resource_table.switch(addresses("a", config=PLACE), PROVIDED)
        assert_that(
            [one.config for one in resource_table._journal.held()], equal_to([json.dumps(PLACE)])
        )

    def test_any_config_change_for_hooks_requires_a_release(self) -> None:
        """flip cannot know how a program interprets its config."""
        before, after = system(config=PLACE), system(config=PLACE | {"announce": {}})
        assert_that(self.switched(before, after, HOOKS), equal_to(MOVES))

    def test_only_a_changed_command_runs_alive_again(self) -> None:
        spelled = {event: hook._replace(name="./other") for event, hook in HOOKS.items()}
        other = Hook("other", ("/other",))
        for hooks, expected in (
            (spelled, STAYS),
            (HOOKS | {"on_acquire": other}, STAYS),
            (HOOKS | {"alive": other}, AGAIN),
            (HOOKS | {"down": other}, AGAIN),
        ):
            resource_table = self.resource_table(system(), HOOKS)
            resource_table.claim("a", holding := Holding(), Phase.TAKING)
            resource_table.hold("a")
            resource_table.switch(system(), hooks)
            assert_that(AGAIN if holding.claim.again else STAYS, equal_to(expected))

    def test_restart_applies_the_same_rules_as_a_reconfiguration(self) -> None:
        for other, expected in (({"kernel_lease": 3000}, False), ({"label": "mail"}, True)):
            resource_table = self.resource_table(addresses("a", config=PLACE), PROVIDED)
            config = json.dumps(PLACE | other)
            resource_table.remember(
                [Held("ip", "a", Phase.HELD, ADDRESS.recorded, config, ("a",))], complete=True
            )
            found = resource_table.holdings["a"].outdated is not None
            assert_that(found, equal_to(expected), str(other))
