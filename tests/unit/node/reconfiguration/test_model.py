"""A state machine over the ways to change the configuration of three simulated nodes.

The model is a set of facts: two settings, the presence of three data points, and the key. A file
names a fact if it has changed that fact since the node's last successful reload.
"""

from base64 import b64encode

from hamcrest import assert_that, empty, equal_to, is_in, not_
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import EditConflict, FlipError
from flip.simulation.world import World
from tests.simulated.scenarios.case import larger
from tests.support.marks import slow
from tests.support.samples import sampled
from tests.unit.node.reconfiguration.case import Operator, data_of, with_data

MARKS = [slow]

IDS = ("n0", "n1", "n2")
VALUES = {
    "ping_timeout": (1400, 1500, 1600),
    "max_packet": (1000, 1100, 1200),
    **dict.fromkeys("xyz", (False, True)),
}
INITIAL = {name: values[0] for name, values in VALUES.items()} | {"key": "key 0"}
NODES = st.sampled_from(IDS)
TARGETS = st.sampled_from([IDS, IDS, *((id,) for id in IDS)])
EDITS = st.sampled_from([(name, value) for name, values in VALUES.items() for value in values])


def file_of(facts):
    file = with_data(larger(3, 0), "d0", *(name for name in "xyz" if facts[name]))
    return file | {name: facts[name] for name in ("ping_timeout", "max_packet", "key")}


def facts_of(file):
    return {name: file.get(name, name in data_of(file)) for name in INITIAL}


class Model(Operator, RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self.begin(World(file_of(INITIAL), 1), file_of(INITIAL))
        self.acknowledged = dict(INITIAL)
        self.versions = {id: [INITIAL] for id in IDS}  # of each file
        self.reloaded = dict.fromkeys(IDS, 0)  # the version of the last successful reload
        self.committed_since = {id: set() for id in IDS}  # the facts that have held since then
        self.named = {id: set() for id in IDS}  # the facts that were edited since then
        self.ever = set()  # the facts that have held at any time
        self.revoked, self.rotations = set(), 0

    def teardown(self):
        self.world.close()

    def undone(self):
        return self.ever - self.acknowledged.items()

    def write(self, id, facts):
        self.named[id] |= {name for name in facts if facts[name] != self.versions[id][-1][name]}
        self.versions[id].append(facts)
        self.world[id].file = file_of(facts)

    def acknowledge(self, ids):
        """Accept the changes that the files of these nodes name."""
        for name, value in facts_of(self.committed(ids[0])).items():
            if all(name in self.named[id] and self.versions[id][-1][name] == value for id in ids):
                self.acknowledged[name] = value

    @rule(ids=TARGETS, edit=EDITS)
    def edit(self, ids, edit):
        for id in ids:
            self.write(id, self.versions[id][-1] | dict([edit]))

    @rule(ids=TARGETS)
    def revert(self, ids):
        for id in ids:
            self.write(id, self.versions[id][-2:][0])

    @rule(id=NODES)
    def copy_key(self, id):
        self.write(id, self.versions[id][-1] | {"key": self.acknowledged["key"]})

    @rule(id=NODES)
    def reload_node(self, id):
        facts, base = self.versions[id][-1], facts_of(self.node(id).parts.consensus.base)
        # The base may have advanced since the last reload, but only past committed edits.
        versions = self.versions[id][self.reloaded[id] :]
        assert_that(base, is_in(versions))
        assert_that(base.items() - versions[0].items() - self.committed_since[id], empty())
        edits = {name: value for name, value in facts.items() if value != base[name]}
        # Edits that the base has absorbed still fail the reload once they are undone.
        asked = edits.items() | {(name, facts[name]) for name in self.named[id]}
        try:
            self.reload(id)
        except FlipError as error:
            conflicts = any(
                self.acknowledged[name] not in (base[name], edits[name]) for name in edits
            ) or not self.undone().isdisjoint(asked)
            expected = (
                conflicts if isinstance(error, EditConflict) else edits.get("key") in self.revoked
            )
            assert_that(expected, equal_to(True), str(error))
            return
        self.acknowledged |= edits
        self.reloaded[id] = len(self.versions[id]) - 1
        self.named[id], self.committed_since[id] = set(), set()

    @rule(ids=TARGETS)
    def restart_nodes(self, ids):
        for id in ids:
            founded = self.node(id).committed is not None
            self.restart(id)
            if not founded:  # the others need not wait for a node that is stopped
                self.acknowledge([one for one in IDS if one != id])
            self.acknowledge(IDS)  # only a file that all nodes have started with may be committed

    @rule(id=NODES, edit=EDITS)
    def command(self, id, edit):
        self.acknowledged |= dict([edit])
        outcome = self.apply(file_of(self.acknowledged), id)["outcome"]
        assert_that(outcome, is_in(("decided", "in force")))

    @rule(id=NODES)
    def rotate(self, id):
        self.rotations += 1
        key = b64encode(self.rotations.to_bytes(32)).decode()  # a passphrase would cost 50 ms
        self.revoked.add(self.acknowledged["key"])
        self.command(id, ("key", key))
        assert_that(self.drop_key(id)["outcome"], equal_to("decided"))
        self.world.run(1)

    @invariant()
    def every_node_runs_what_was_acknowledged(self):
        self.ever |= self.acknowledged.items()
        for id in IDS:
            self.committed_since[id] |= self.acknowledged.items()
            assert_that(facts_of(self.committed(id)), equal_to(self.acknowledged))
            for key in self.node(id).config.keys:
                assert_that(key, not_(is_in(self.revoked)))


class ModelTests(SynchronousTestCase):
    @sampled(20, small=4)
    def test_changes_persist_until_a_request_reverts_them(self, runs):
        """A successful reload also commits all of its edits."""
        chosen = settings(max_examples=runs, stateful_step_count=20, phases=[Phase.generate])
        run_state_machine_as_test(Model, settings=chosen)
