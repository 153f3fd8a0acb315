"""A sample of `make test-import`, and proof that it notices a wrong import."""

from copy import deepcopy

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.trial.unittest import SynchronousTestCase

from tests.real.differential import scenarios
from tests.real.differential.comparison import Difference, differences
from tests.real.differential.generator import generate
from tests.real.differential.imported import Note
from tests.real.differential.timed import Reaction, deviation
from tests.real.differential.verdict import (
    Tally,
    compare_live,
    compare_settings,
    compare_timed,
    dumps_of,
    is_named,
    workspace,
)
from tests.real.network.namespaces import Lan, unavailable
from tests.support.required import require

SAMPLE = 10
# Faults of an importer, as changes to each system, by the difference that they must cause.
DAMAGE = {
    "owner at start": lambda system: system["order"].reverse(),
    "owner": lambda system: system.update(failback="manual"),
    "failback": lambda system: system.update(failback={"after": 7000}),
    "check": lambda system: system.pop("check", None),
    "new check": lambda system: system.update(check={"link": "other"}),
    "number of owners": lambda system: system.pop("all_unfit", None),
    "label": lambda system: system.setdefault("config", {}).update(label="other"),
    "route": lambda system: system.setdefault("config", {}).update(
        routes=["blackhole 10.1.0.0/16"]
    ),
    "addresses": lambda system: system["data"].append("10.77.0.99"),
}


class DifferentialTests(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        require("keepalived", "unshare", "killall", "pidof")
        self.enterContext(Lan(0))  # waits until no other test creates namespaces
        self.directory = self.enterContext(workspace())

    def test_settings_differ_from_the_dumps_only_as_reported(self):
        tally = compare_settings(self.directory, SAMPLE, parallel=4)
        assert_that(tally.faults, empty())
        assert_that(tally.compared, equal_to(SAMPLE))

    def test_live_owners_differ_only_as_reported(self):
        assert_that(compare_live(self.directory, 1, converging=True).faults, empty())

    def test_slow_stopping_script_releases_the_vip_only_when_it_fails(self):
        tally = compare_timed(self.directory, [scenarios.SAMPLE], converging=True)
        assert_that(tally.faults, empty())

    def test_no_note_of_the_report_excuses_a_damaged_import(self):
        imported, dumps = self.plain_case()
        for kind, damage in DAMAGE.items():
            damaged = deepcopy(imported)
            damage(*damaged.settings["cluster"]["system"].values())
            found = differences(dumps, damaged)
            unnamed = [one.kind for one in found if not is_named(one, imported.notes)]
            assert_that(unnamed, has_item(kind))

    def plain_case(self):
        """Return the first import of one system that preempts and has one script, and its dumps."""
        for seed in range(100):
            case = generate(seed, self.directory / str(seed))
            if imported := Tally().imported(case):
                system, *others = imported.settings["cluster"]["system"].values()
                checks = [{*one} & {"run", "penalty"} for one in system.get("check", ())]
                if not others and "failback" not in system and checks == [{"run"}]:
                    return imported, dumps_of(case)
        raise AssertionError("the generator has no such case")


class ExcuseTests(SynchronousTestCase):
    def test_a_note_counts_only_for_its_topic_instance_and_line(self):
        here, topic = "vrrp_instance A", "owner after a failed check"
        found = Difference("owner with weights", frozenset({here}), "", ("web",))
        for note, named in (
            (Note(topic, "", ((here, "web weight -20"),)), True),
            (Note(topic, "", ((here, "web2 weight -20"),)), False),
            (Note(topic, "", ((here, f"{here} {{"),)), False),
            (Note(topic, "", (("vrrp_instance B", "web weight -20"),)), False),
            (Note(topic, "", ()), False),
            (Note("owner after a crash", "", ((here, "web weight -20"),)), False),
        ):
            assert_that(is_named(found, [note]), equal_to(named), str(note))

    def test_a_known_difference_in_time_excuses_no_other(self):
        for reaction, kind in (
            (Reaction("a", 11), None),
            (Reaction("a", 8), "sooner return"),
            (Reaction("a", 1), "premature"),
            (Reaction("a", 16), "later"),
            (Reaction("a"), "missed"),
            (Reaction("", 12), "owner"),
        ):
            assert_that(deviation(scenarios.RECOVERY, Reaction("a", 12), reaction), equal_to(kind))
