"""A seed determines a run byte for byte, on any machine and with any string hash seed."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.points import Point
from flip.cluster.membership.member import State
from flip.process.programs.call import HookCall
from flip.simulation.faults import read, schedule_faults
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import larger
from tests.support.checkout import ROOT
from tests.unit.simulation.log_normal import LogNormal

FAULTS = (
    "kill n1@6-14",
    "reboot n4@9",
    "restart n4@17",
    "cut n0,n2/n3@10-13",
    "freeze n2@15-17",
    "loss 20%@8-18",
    "duplicate 10%@8-18",
)


class Digest(WorldObserver):
    """Hashes every observed event and datagram of a world, with its time."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._hash = hashlib.sha256()
        self.datagrams = 0
        world.observe(self)
        world.network.watch(self.sent)

    @property
    def value(self) -> str:
        return self._hash.hexdigest()

    def _add(self, *event: object) -> None:
        self._hash.update(repr((self._world.now, *event)).encode())

    def sent(self, source: object, packet: bytes, target: object) -> None:
        self.datagrams += 1
        self._add(source, packet, target)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        self._add(machine.id, call.event, call.datum)

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        self._add(machine.id, call.event, call.datum, good)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        self._add(machine.id, point, serves)

    def fault(self, text: str, began: bool) -> None:
        self._add(text, began)

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        self._add(machine.id, member, before.name, after.name)


def simulate(seed: int) -> tuple[str, int]:
    """Run ten nodes through many kinds of fault; return the digest and the datagram count."""
    world = World(larger(10, 7), seed)
    Invariants(world)
    world.network.latency = LogNormal(0.002, 1.0, 0.5)
    world.network.reordering = 0.05
    world["n3"].drift, world["n4"].processes.slowness = 0.03, 0.002
    digest = Digest(world)
    try:
        schedule_faults(world, [read(text) for text in FAULTS])
        world.start()
        world.run(25)
    finally:
        world.close()
    return digest.value, digest.datagrams


class DeterminismTests(SynchronousTestCase):
    """Possible sources of nondeterminism."""

    def test_run_does_not_depend_on_the_string_hash_seed(self) -> None:
        """The order of a set of strings differs between processes."""
        runs = {self._run_in_subprocess(hash_seed) for hash_seed in ("1", "2", "3")}
        assert_that(len(runs), equal_to(1))
        assert_that(runs.pop(), equal_to(repr(simulate(7))))

    def test_run_does_not_depend_on_earlier_runs_in_the_process(self) -> None:
        first = simulate(8)
        simulate(9)
        assert_that(simulate(8), equal_to(first))

    def test_different_seeds_give_different_digests(self) -> None:
        assert_that(simulate(1)[0] == simulate(2)[0], equal_to(False))

    def _run_in_subprocess(self, hash_seed: str) -> str:
        script = "from tests.unit.simulation.test_determinism import simulate; print(simulate(7))"
        environ = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)}
        done = subprocess.run(
            [sys.executable, "-c", script], env=environ, capture_output=True, text=True, check=True
        )
        return done.stdout.strip()
