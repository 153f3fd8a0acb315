"""The released interfaces of a node, its alarms, its reloads and its consensus."""

import random
from importlib import import_module

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, is_not, none
from twisted.internet.defer import Deferred

from flip.alarms import Alarm, AlarmCode
from flip.consensus.proposer import Outcome
from flip.consensus.revision import shared
from flip.node import Node
from flip.wire.eligibility import EligibilityState
from tests.cluster.case import SETTLING, larger
from tests.reconfiguration.case import ReconfigurationCase, data_of, with_data, with_system

NEW = "10.9.9.9"


def released(name):
    return import_module(f"flip.{name}")


class NodeTests(ReconfigurationCase):
    """A node, its commands and its alarms."""

    def test_node_without_a_prober_is_healthy_and_acquires(self):
        world = self.unchecked(with_system(larger(1, 1), check={"tcp": "127.0.0.1:9"}))
        build = world.daemon

        def without_prober(machine, reactor, starts):
            full = build(machine, reactor, starts)
            names = "keys", "wall", "runner", "hooks", "failed", "ciphers"
            given = {name: getattr(full, f"_{name}") for name in names}
            return Node(full.config, reactor, random.Random(1), journal=full.journal, **given)

        world.daemon = without_prober
        world.start()
        world.run(SETTLING)
        eligibility = world["n0"].running_node.parts.reconciler.eligibility
        assert_that(eligibility.state("ip"), equal_to(EligibilityState.FIT))
        assert_that(world["n0"].served, is_not(empty()))

    def test_commands_need_no_reload(self):
        self.running(founded=False)
        commands = released("control.commands").commands(lambda: self.node().parts)
        assert_that(commands["status"]({}), has_entries(id="n0"))
        assert_that("reload" in commands, equal_to(False))

    def test_chronicle_raises_and_clears_the_alarms_of_its_node(self):
        released("control.chronicle")
        self.running(founded=False)
        parts = self.node().parts

        def active():
            found = parts.alarms.active()
            return [one.subject for one in found if one.code is AlarmCode.UNCLASSIFIED]

        parts.membership_log.alarm("disk", "the disk is full")
        parts.membership_log.guard_trouble("it has ended")
        parts.membership_log.address_trouble("eth0 is gone")
        assert_that(active(), equal_to(["disk", "guard", "addresses"]))
        parts.membership_log.guard_trouble(None)
        parts.membership_log.address_trouble(None)
        assert_that(active(), equal_to(["disk"]))


class ReloadTests(ReconfigurationCase):
    """A cluster with a committed revision."""

    def setUp(self):
        super().setUp()
        for name in "reload", "proposing", "agreement.agreement", "agreement.following":
            released(name)
        self.running()
        self.edited = with_data(self.file, *data_of(self.file), NEW)

    def edit(self):
        return self.result(Deferred.fromCoroutine(self.node()._reload.edit()))

    def test_reload_commits_an_edit(self):
        consensus = self.node().parts.consensus
        assert_that(self.edit(), none())
        self.world["n0"].file = self.edited
        assert_that(self.edit(), equal_to(shared(self.edited)))
        assert_that(consensus.was_in_force(shared(self.edited)), equal_to(False))
        report = self.result(self.node().config_commands.reload())
        self.world.run(1)
        assert_that("\n".join(report), contains_string(NEW))
        assert_that(data_of(self.committed("n1")), equal_to(data_of(self.edited)))
        assert_that(self.edit(), none())
        assert_that(consensus.was_in_force(shared(self.file)), equal_to(True))

    def test_outdated_file_is_unheeded_without_an_alarm(self):
        reload = self.node()._reload
        assert_that(reload.unheeded(), empty())
        self.apply(self.edited)
        reload.compare()
        assert_that(reload.unheeded(), equal_to([released("reload").ONCE_IN_FORCE]))
        assert_that("config-uncommitted" in self.alarms("n0"), equal_to(False))

    def test_uncommitted_file_raises_an_alarm(self):
        self.restart("n0", self.edited)
        reload, text = self.node()._reload, released("reload").NEVER_IN_FORCE
        reload.compare()
        assert_that(reload.unheeded(), equal_to([f"it {text}"]))
        assert_that(self.alarms("n0")["config-uncommitted"], contains_string(text))

    def test_say_takes_a_text_or_an_alarm(self):
        consensus, alarm = self.node().parts.consensus, Alarm(AlarmCode.KEY_REVOKED, "revoked")
        consensus._applier.say(trouble="it is stuck")
        assert_that(consensus.alarm.message, equal_to("it is stuck"))
        consensus._applier.say(alarm)
        assert_that(consensus.alarm, equal_to(alarm))

    def test_council_methods_can_be_called_through_the_class(self):
        council, consensus = released("agreement.council").Council, self.node().parts.consensus
        deciding = council.decide(consensus._paxos, lambda document: None)
        assert_that(
            self.result(Deferred.fromCoroutine(deciding)).outcome, equal_to(Outcome.DECIDED)
        )
        number = consensus.number
        council.learn(consensus._paxos, consensus._own_answer())
        council.adopt(consensus._paxos, number, consensus.state.document)
        assert_that(consensus.number, equal_to(number))
