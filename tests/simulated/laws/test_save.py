"""A saved file is never an edit, whatever commands precede or follow the save."""

from base64 import b64encode
from collections import Counter

from hamcrest import assert_that, empty, equal_to, is_in
from hypothesis import Phase, given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.world import World
from tests.simulated.scenarios.case import larger
from tests.support.marks import slow
from tests.support.samples import sampled
from tests.unit.node.reconfiguration.case import (
    Operator,
    data_of,
    with_data,
    with_servers,
    with_system,
)

MARKS = [slow]

SAVER = "n1"
FILE = larger(4, 3)
KINDS = ("move", "data", "timeout", "disable", "revert", "rotate", "server", "port")
COMMANDS = st.tuples(st.sampled_from(KINDS), st.integers(0, 2))


class Commands(Operator):
    """Has a method for each of `KINDS`, whose argument selects a variant."""

    def __init__(self):
        self.begin(World(FILE, 1), FILE)
        self.history = [FILE]

    def run(self, commands):
        for kind, variant in commands:
            self.history.append(self.committed())
            answer = getattr(self, kind)(variant)
            assert_that(answer["outcome"], is_in(("decided", "in force")))
            self.world.run(2 * variant + 1)  # around the period of the node's check of its file

    def move(self, variant):
        self.set_disabled(False)
        self.world.run(2)
        return self.result(
            self.node().parts.move_command.commit({"name": "d0", "target": f"n{variant}"})
        )

    def data(self, variant):
        data = data_of(self.committed())
        name = "xxy"[variant]
        toggled = [point for point in data if point != name] if name in data else [*data, name]
        return self.apply(with_data(self.committed(), *toggled))

    def timeout(self, variant):
        return self.apply(with_system(self.committed(), hook_timeout=5000 + variant))

    def disable(self, variant):
        return self.set_disabled(variant > 0)

    def set_disabled(self, disabled):
        request = {"system": "ip", "disabled": disabled}
        return self.result(self.node().parts.disable_command.commit(request))

    def revert(self, variant):
        earlier = self.history[-2 - variant :][0]
        return self.apply(self.committed() | {"cluster": earlier["cluster"]}, force=True)

    def rotate(self, variant):
        key = b64encode(len(self.history).to_bytes(32)).decode()
        answer = self.apply(self.committed() | {"key": key})
        return self.drop_key() if variant else answer

    def server(self, variant):
        entry = None if "n3" in self.committed()["servers"] else FILE["servers"]["n3"]
        if entry is not None:  # as `flip join` does
            self.restart("n3", FILE | {"key": self.committed()["key"]}, lose_state=True)
        answer = self.apply(with_servers(self.committed(), n3=entry))
        wanted = self.committed()["servers"].keys()
        self.world.run_until(lambda: self.node().config.servers.keys() == wanted, 60)
        return answer

    def port(self, variant):
        return self.apply(with_servers(self.committed(), **{f"n{variant}": {"port": 2201}}))

    def expect_idle_reload(self):
        consensus = self.node().parts.consensus
        if consensus.revision is not None:  # the cluster admits a new node with one more revision
            self.world.run_until(lambda: not consensus.revision.newcomers, 60)
        number = consensus.number
        self.reload(SAVER)
        assert_that(self.node().parts.consensus.number, equal_to(number))

    def expect_quiet_restart(self, lose_state=False, excused=frozenset()):
        committed = self.committed()
        self.restart(SAVER, lose_state=lose_state)
        self.world.run(10)
        parts = self.node(SAVER).parts
        revision = parts.consensus.revision
        if revision and revision.old_key:  # the files of the other hosts have it
            excused |= {"previous-key-accepted"}
        assert_that(self.alarms(SAVER).keys() - excused, empty())
        assert_that((parts.membership.ready, parts.consensus.without_vote), equal_to((True, [])))
        assert_that(self.committed(SAVER), equal_to(committed))
        assert_that(self.node(SAVER).config.revision, equal_to(self.node().config.revision))


class SaveLawTests(SynchronousTestCase):
    @sampled(40, small=8)
    def test_reload_commits_nothing_and_restart_raises_no_alarm(self, count):
        """A node without state also rejoins, unless the key or the servers have changed."""
        reached = Counter()

        @settings(max_examples=count, phases=[Phase.generate])
        @given(st.lists(COMMANDS, max_size=4), st.lists(COMMANDS, max_size=4), st.booleans())
        def law(before, after, restarts_first):
            cluster = Commands()
            try:
                cluster.run(before)
                plan = cluster.save(SAVER)
                assert_that(plan["edits"], empty())
                # No revision may have had the file, which omits `disabled`. A node without state
                # then rejoins, but cannot tell the later changes from edits.
                is_unknown = plan["file"] != cluster.committed() and bool(after)
                excused = {"config-uncommitted"} if is_unknown else set()
                cluster.run(after)
                checks = [cluster.expect_idle_reload, cluster.expect_quiet_restart]
                for check in reversed(checks) if restarts_first else checks:
                    check()
                committed = cluster.committed()
                if all(committed[name] == plan["file"][name] for name in ("key", "servers")):
                    cluster.expect_quiet_restart(lose_state=True, excused=excused)
                    reached["without state"] += 1
            finally:
                cluster.world.close()

        law()
        assert_that("without state", is_in(reached))
