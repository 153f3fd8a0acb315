"""Groups in the reconciler: their hook calls, their records and their overlaps."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_inanyorder, empty, equal_to

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config.values import Point
from flip.process.programs.call import HookCall
from flip.reconciler.cluster.cohosts import Cohosts
from tests.support.configuration import config, system
from tests.unit.reconciler.case import ReconcilerTestCase
from tests.unit.reconciler.fakes import HOOKS, phases

LO0 = '{"interface": "lo0"}'
ETH1 = '{"interface": "eth1"}'
OLD = ("/old/down",)


def held(datum: str, *members: str, config: str = LO0) -> Held:
    """Return a data point's record in the state database."""
    return Held("ip", datum, Phase.HELD, OLD, config, members or (datum,))


class GroupTestCase(ReconcilerTestCase):
    """The system has the group a of a and x, and the data points b and c."""

    def build(self, *args: Any, group: Point | None = None, **settings: Any) -> None:
        group = group or Point("a", ("a", "x"), None, {"interface": "eth1"})
        super().build(*args, **{"special": {"a": group}, **settings})

    def call(self, datum: str = "a") -> HookCall:
        """Return the last hook call for a data point."""
        return [call for call in self.hooks.calls if call.datum == datum][-1]


class CallTests(GroupTestCase):
    """The arguments of a group's hooks."""

    def test_alive_gets_the_members_group_config_and_undo_hook(self) -> None:
        self.act()
        call = self.call()
        assert_that([call.event, call.members, call.config], equal_to(["alive", ("a", "x"), ETH1]))
        assert_that(call.undo, equal_to(HOOKS["down"]))

    def test_reannouncement_has_no_undo_hook(self) -> None:
        """A held group must stay up if the repeated `alive` fails."""
        self.hold_own()
        self.reconciler.systems["ip"].announce(("a",))
        assert_that(self.wait(), equal_to(["alive a"]))
        assert_that(self.call().undo, equal_to(None))

    def test_single_member_has_no_undo_hook(self) -> None:
        self.build(group=Point("a", ("x",), None, {}))
        self.act()
        assert_that([self.call().members, self.call().undo], equal_to([("x",), None]))

    def test_members_are_recorded_with_the_claim(self) -> None:
        self.hold_own()
        (recorded,) = self.journal.held()
        assert_that(
            [recorded.datum, recorded.members, recorded.config], equal_to(["a", ("a", "x"), ETH1])
        )


class ChangedTests(GroupTestCase):
    """A group that had different members in the previous run."""

    def test_changed_group_is_released_as_recorded_then_acquired(self) -> None:
        self.build(left=(held("a", "a", "y", config=ETH1),))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down a"]))
        call = self.call()
        assert_that([call.members, call.hook.argv], equal_to([("a", "y"), OLD]))
        (recorded,) = self.journal.held()
        assert_that(recorded.members, equal_to(("a", "y")))
        self.hooks.succeed("a")
        assert_that(self.wait(), equal_to(["alive a"]))
        assert_that(self.call().members, equal_to(("a", "x")))

    def test_unchanged_group_is_not_released(self) -> None:
        self.build(left=(held("a", "a", "x", config=ETH1),))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))


class OverlapTests(GroupTestCase):
    """A member that was, or is, a data point of its own."""

    def test_group_waits_for_the_release_of_a_joined_member(self) -> None:
        self.build(left=(held("x"),))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down x"]))
        assert_that(self.wait(60), empty())
        self.hooks.fail("x")
        assert_that(self.wait(0.4), empty())
        assert_that(self.wait(1.0), equal_to(["down x"]))
        self.hooks.succeed("x")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_former_member_waits_for_the_release_of_its_group(self) -> None:
        self.build(special={}, left=(held("b", "b", "a"),), remove_on_start=False)
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down b"]))
        assert_that(self.call("b").members, equal_to(("b", "a")))
        assert_that(self.claims()["b"], equal_to("RELEASING"))
        self.hooks.succeed("b")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_renamed_group_waits_for_the_release_of_its_old_name(self) -> None:
        self.build(left=(held("web", "a", "x", config=ETH1),))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down web"]))
        self.hooks.succeed("web")
        assert_that(self.wait(), equal_to(["alive a"]))
        self.hooks.succeed("a")
        assert_that(phases(self.journal), equal_to({"a": "HELD"}))

    def test_moved_resource_waits_for_its_old_system(self) -> None:
        left = Held("old", "b", Phase.HELD, HOOKS["down"].recorded, LO0, ("b",))
        self.build(config(system(data="b"), servers={"me": ["ip"]}, quorum=1), left=(left,))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down b"]))
        self.hooks.succeed("b", "old")
        assert_that(self.wait(), equal_to(["alive b"]))

    def test_moved_resource_waits_even_if_the_hooks_differ(self) -> None:
        """A resource is identified by its name."""
        left = Held("old", "b", Phase.HELD, OLD, LO0, ("b",))
        self.build(config(system(data="b"), servers={"me": ["ip"]}, quorum=1), left=(left,))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["down b"]))
        self.hooks.succeed("b", "old")
        assert_that(self.wait(), equal_to(["alive b"]))

    def test_forced_release_of_the_old_claim_ends_the_wait(self) -> None:
        self.build(left=(held("x"),))
        self.act()
        self.hooks.fail("x")
        assert_that(self.wait(), equal_to(["down x"]))
        self.reconciler.force_release("ip", "x")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_claim_that_is_left_to_a_cohost_ends_the_wait(self) -> None:
        """The claim is dropped without a hook, in the pass that has just found app blocked."""
        self.patch(Cohosts, "of", lambda _, name: ["flip1"] if name == "ip" else [])
        servers = {"me": ["app", "ip"], "flip1": ["ip"], "flip2": []}
        extended = {"b": Point("b", ("b", "x"), None, {})}
        systems = system(name="app", data="b"), system(data="b", special=extended)
        self.build(config(*systems, servers=servers), left=(held("b", config="{}"),))
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, digest=self.config.digest)
        self.act()
        assert_that(self.wait(), equal_to(["alive b"]))
        assert_that(self.claims(), empty())
        assert_that(self.call("b").system, equal_to("app"))

    def test_group_without_a_shared_member_does_not_wait(self) -> None:
        self.build(left=(held("y"),))
        self.act()
        assert_that(self.hooks.take_started(), contains_inanyorder("down y", "alive a"))

    def test_replicated_group_also_waits_for_a_joined_member(self) -> None:
        """The overlap is between hooks on one node."""
        self.build(left=(held("x"),), type="replicate")
        self.act()
        assert_that(self.hooks.take_started(), contains_inanyorder("down x", "alive b", "alive c"))
        self.hooks.succeed("x")
        assert_that(self.wait(), equal_to(["alive a"]))


class OtherConfigurationTests(GroupTestCase):
    """Peers that still have a group member as a separate data point."""

    def test_peer_claim_on_a_member_blocks_the_whole_group(self) -> None:
        older = b"00000000"
        self.peers.publish("flip1", {"ip": {"x": Phase.HELD, "b": Phase.HELD}}, digest=older)
        self.act()
        assert_that(self.hooks.take_started(), empty())
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, digest=older)
        assert_that(self.wait(), equal_to(["alive a"]))
