"""The dashboard's ownership history, run in Node.js and compared with simulated machines."""

from __future__ import annotations

import random

from flip.simulation.distributions import Uniform
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase, larger
from tests.support.marks import slow
from tests.support.required import require
from tests.unit.control.web.scripts import evaluate, view_of

MARKS = [slow]

VIEWER = "n0"  # the node that serves the page
CALM = 12.0  # seconds after each step; the truth is sampled when its moves are over
LANES = """{
  const lanes = [...ownership(historyStart(status.time), status.time)];
  return view.times.map((time) => Object.fromEntries(lanes.map(([id, lane]) => {
    const covers = (span) => span.from <= time && time < span.to;
    const bars = lane.held.filter(covers).map((span) => span.datum);
    return [id, { ...amounts(lane).find(covers), bars }];
  })));
}"""


def described(size):
    """Return three nodes whose hooks all run at once, which is much cheaper to simulate."""
    description = larger(3, size)
    description["cluster"]["system"]["ip"]["hook_concurrency"] = 1000
    return description


class Run:
    """A cluster's true owners over time, and what a page would have loaded after each step."""

    def __init__(self, world, size):
        self.world, self.size = world, size
        self.truth, self.views, self.steps = {}, [], []
        for machine in world.machines.values():
            machine.hooks.duration = Uniform(0.01, 0.01)
        world.start()
        self.settle("start")

    def settle(self, step):
        self.steps.append(step)
        self.world.run(CALM - 3)
        machines = self.world.machines.items()
        self.truth[self.world[VIEWER].wall()] = {id: one.held() for id, one in machines}
        self.world.run(3)
        self.look()

    def look(self, skipped=0):
        viewer = self.world[VIEWER]
        if viewer.running:
            self.views.append(view_of(viewer, skipped) | {"times": list(self.truth)})

    def drain(self, id):
        self.world[id].running_node.parts.reconciler.failback.drain()
        self.settle(f"drain {id}")
        self.world[id].running_node.parts.reconciler.failback.undrain()

    def crash(self, id):
        self.world[id].reboot()
        self.settle(f"crash {id}")
        self.world.start(id)

    def bounce(self, id):
        self.world[id].kill()
        self.world.start(id)

    def stop(self, id):
        self.world[id].leave()
        self.settle(f"stop {id}")
        self.world.start(id)

    def cut(self, id):
        self.world.cut([id], self.world.others(id))
        self.settle(f"cut {id}")
        self.world.heal()

    def freeze(self, id):
        self.world[id].freeze()
        self.settle(f"freeze {id}")
        self.world[id].thaw()

    def blackout(self, _):
        for machine in self.world.machines.values():
            machine.reboot()
        self.settle("blackout")
        self.world.start()

    def resize(self, id):
        self.size += 17 if id == VIEWER else -13
        config = self.world.configure(described(self.size))
        for one in self.world.machines:
            self.world.reload(one, config)

    def miss(self, id):
        """Drain and undrain a node while the viewer is cut off."""
        self.world.cut([VIEWER], self.world.others(VIEWER))
        self.drain(id)
        self.settle("still cut off")
        self.world.heal()

    def play(self, steps):
        for step, id in steps:
            step(self, id)
            self.settle(f"after {step.__name__} {id}")


STEPS = (
    Run.drain,
    Run.crash,
    Run.bounce,
    Run.stop,
    Run.cut,
    Run.freeze,
    Run.blackout,
    Run.resize,
    Run.miss,
)


class HistoryTests(ClusterTestCase):
    """Every bar and every count is true, and what is not known is marked."""

    def setUp(self):
        require("node")

    def begin(self, seed=1, size=200):
        world = World(described(size), seed)
        self.addCleanup(world.close)
        return Run(world, size)

    def check(self, run):
        """Compare every view with the truth, and return the last one's lanes by step."""
        views = evaluate(LANES, run.views)
        for view in views:
            for step, truth, lanes in zip(run.steps, run.truth.values(), view, strict=False):
                for id, lane in lanes.items():
                    where = f"{id} at '{step}' of {run.steps[: len(view)]}"
                    self.assertEqual(len(set(lane["bars"]) - truth[id]), 0, where)
                    self.assertEqual(lane.get("count", 0), len(lane["bars"]), where)
                    if lane.get("exact"):
                        self.assertEqual(lane["count"], len(truth[id]), where)
        return dict(zip(run.steps, views[-1], strict=True))

    def generated(self, seed):
        chance, run = random.Random(seed), self.begin(seed)
        ids = list(run.world.machines)
        run.play((step, chance.choice(ids)) for step in chance.sample(STEPS, 5))
        run.look(skipped=chance.randrange(len(run.views[-1]["events"])))
        self.check(run)

    def test_generated_histories(self):
        for seed in range(3):
            self.generated(seed)

    def test_counts_are_exact_while_the_node_watches(self):
        run = self.begin(size=300)
        run.play([(Run.drain, VIEWER), (Run.cut, "n1"), (Run.resize, "n1"), (Run.crash, "n2")])
        lanes = self.check(run)
        vague = [
            (step, id) for step in lanes for id, one in lanes[step].items() if not one["exact"]
        ]
        self.assertEqual(vague, [("cut n1", "n1"), ("crash n2", "n2")])

    def test_earlier_runs_keep_their_counts_as_lower_bounds(self):
        run = self.begin()
        run.play([(Run.drain, "n1"), (Run.blackout, VIEWER)])
        lane = self.check(run)["drain n1"]["n2"]
        self.assertEqual((lane["count"], lane["exact"]), (100, False))

    def test_missing_event_makes_counts_inexact_but_not_wrong(self):
        run = self.begin()
        run.play([(Run.drain, "n1")])
        view = run.views[-1]
        view["events"] = [one for one in view["events"] if one.get("reason") != "undrained"]
        self.assertFalse(self.check(run)["after drain n1"]["n2"]["exact"])

    def test_loss_that_no_event_reports_yet_makes_counts_inexact(self):
        run = self.begin()
        run.world["n2"].hooks.duration = Uniform(4, 4)
        run.world["n1"].running_node.parts.reconciler.failback.drain()
        run.world.run(3)
        run.look()
        view = run.views[-1]
        view["events"] = [one for one in view["events"] if one.get("reason") != "vacant"]
        self.assertFalse(self.check(run)["start"]["n1"]["exact"])

    def test_system_that_was_disabled_before_the_run_leaves_counts_exact(self):
        description = described(6)
        systems = description["cluster"]["system"]
        systems["off"] = systems["ip"] | {"data": ["a"], "disabled": True}
        for server in description["servers"].values():
            server["systems"] = ["ip", "off"]
        run = Run(self.cluster(description), 6)
        self.assertTrue(all(lane["exact"] for lane in self.check(run)["start"].values()))

    def test_system_that_never_had_an_owner_leaves_counts_exact(self):
        run = self.begin(size=6)
        run.settle("calm")
        data = run.views[-1]["status"]["data"]
        data["db"] = data["ip"] | {"points": 1, "unserved": ["a"]}
        self.assertTrue(all(lane["exact"] for lane in self.check(run)["start"].values()))

    def test_second_owner_is_not_shown_as_the_owner_all_along(self):
        run = self.begin(size=6)
        ended, datum = run.views[0], min(run.world["n1"].held())
        release = {"kind": "released", "system": "ip", "data": [datum], "from": "n2", "to": "n1"}
        for events in ended["events"], ended["status"]["events"]:
            events.append(release | {"time": ended["status"]["time"]})
        run.look()
        lasting = run.views[1]["status"]
        lasting["members"]["n2"]["systems"]["ip"]["claims"][datum] = "held"
        lasting["data"]["ip"]["twice"] = [datum]
        self.check(run)

    def test_history_may_begin_at_any_event(self):
        run = self.begin(size=6)
        run.play([(Run.cut, "n1"), (Run.cut, VIEWER), (Run.stop, "n2")])
        for skipped in range(len(run.views[-1]["events"])):
            run.look(skipped)
        self.check(run)

    def test_node_that_missed_moves_is_exact_again_afterwards(self):
        run = self.begin()
        run.play([(Run.crash, VIEWER), (Run.miss, "n1"), (Run.freeze, VIEWER)])
        run.settle("end")
        self.assertTrue(all(lane["exact"] for lane in self.check(run)["end"].values()))
