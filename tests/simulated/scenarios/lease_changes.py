"""Random sequences that lower and raise a lease, among faults that are aimed at each change.

All invariants check every step. Once the longest lease has ended, the owner loses power, and the
failover must take no longer than the last lease requires.

python -m tests.simulated.scenarios.lease_changes --count 300
"""

import random

from flip.cluster.leases.lease import DRIFT, kept
from flip.simulation.faults import read, schedule_faults
from flip.simulation.method import Method
from flip.simulation.world import Violation, World
from tests.simulated.laws.campaign import main
from tests.simulated.oracles.former_leases import STORING
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import larger

HOOKS = {"alive": "ip_up", "down": "ip_down", "hook_timeout": 600}
KINDS = (HOOKS, HOOKS, HOOKS | {"fence": "watchdog"})
KINDS += ({"provider": "address", "config": {"interface": "eth0"}},)
DATA = {"192.0.2.1", "192.0.2.2"}
SHORT, LONG = (5, 6), (12, 16)  # leases, in seconds
SERVERS = ("n0", "n1")  # the other nodes only vote
OWNER_FAULTS = ("freeze", "freeze", "cut", "cut-one-way", "kill", "reboot", None)
SETTLING = 150  # seconds for penalties to end and a change to reach every node
ACQUISITION = 1.0  # seconds from the expiry of a lease until the next owner serves


def configuration(size, kind, lease):
    description = larger(size, 0, ping_timeout=500)
    for id, server in description["servers"].items():
        server["systems"] = ["ip"] if id in SERVERS else []
    description["cluster"]["system"]["ip"] = kind | {
        "type": "failover",
        "data": sorted(DATA),
        "exclusive": True,
        "lease": lease * 1000,
    }
    return description


class LeaseSequence:
    """A cluster whose lease alternates between long and short, and ends short."""

    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        choices = [SHORT, LONG, SHORT, LONG, SHORT][-rng.choice([2, 2, 3, 4]) :]
        self.leases = [rng.choice(leases) for leases in choices]
        size = rng.choice([3, 3, 5])
        kind = rng.choice(KINDS)
        files = {str(lease): configuration(size, kind, lease) for lease in self.leases}
        first = files[str(self.leases[0])]
        self.world = World(first, seed, files)
        Invariants(self.world)
        self.by_consensus = rng.random() < 0.7
        if self.by_consensus:
            self.world.agree(first)
        self.retention = kept(max(self.leases)) / (1 - DRIFT)
        self.faults_end = 0.0

    def play(self):
        """Return the seconds that the last failover takes."""
        self.world.start()
        for lease in self.leases[1:]:
            self.world.run_until(self.owner, SETTLING)
            self.change(lease)
        self.world.run(max(0.0, self.faults_end - self.world.now))
        self.world.run_until(self.is_settled, SETTLING)
        self.world.run(self.retention + STORING)
        self.world.run_until(self.owner, SETTLING)
        return self.fail_over()

    def owner(self):
        """Return the ID of the running node that serves everything, or None."""
        running = (machine for machine in self.world.machines.values() if machine.running)
        return next((machine.id for machine in running if machine.held() == DATA), None)

    def others(self, owner):
        return [id for id in self.world.machines if id != owner]

    def runs(self, id, lease):
        machine = self.world[id]
        return machine.running and machine.config.systems["ip"].lease == lease

    def is_settled(self):
        is_applied = all(self.runs(id, self.leases[-1]) for id in self.world.machines)
        return is_applied and not self.world.changing

    def inject(self, fault, seconds=None, delay=0.0):
        """Begin a fault after `delay`; without `seconds`, it is a single event."""
        begin = self.world.now + delay + 0.01
        end = begin + (seconds or 0.0)
        span = f"{begin:.2f}-{end:.2f}" if seconds else f"{begin:.2f}"
        schedule_faults(self.world, [read(f"{fault}@{span}")])
        self.faults_end = max(self.faults_end, end + 0.01)

    def change(self, lease):
        """Change the lease, and stop the owner's renewals while the former lease may be valid."""
        rng, world = self.rng, self.world
        owner = self.owner()
        self.prepare_faults(owner)
        if self.by_consensus:
            world.change(Method.APPLY, str(lease))
        else:
            world.roll_out(str(lease))
        patience = world.now + 5
        world.run_until(lambda: self.runs(owner, lease) or world.now > patience, SETTLING)
        world.run(rng.uniform(0.0, rng.choice([0.3, 3.0, self.retention])))
        outage = rng.uniform(0.3, 1.3) * self.retention
        if fault := rng.choice(OWNER_FAULTS):
            self.inject(f"{fault} {owner}", outage)
        if rng.random() < 0.6:
            self.restart_voters(owner, delay=rng.uniform(0.0, 4.0))
        world.run(rng.choice([1.0, outage, outage]))

    def prepare_faults(self, owner):
        """Add a node that misses the change, an impatient rival, drift and a slow `down`."""
        rng = self.rng
        seconds = 2 * self.retention
        (rival,) = set(SERVERS) - {owner}
        if rng.random() < 0.5:
            behind = rng.choice(list(self.world.machines))
            fault = rng.choice(["cut", "freeze", "reboot"])
            self.inject(f"{fault} {behind}", rng.uniform(1.0, self.retention))
        if rng.random() < 0.3:
            self.inject(f"mistrust {rival}", seconds)
        if rng.random() < 0.3:
            self.inject(f"latency 1-{rng.choice([100, 400])}ms", seconds)
        if rng.random() < 0.5:
            self.inject(f"drift {owner}:-5%", seconds)
            self.inject(f"drift {','.join(self.others(owner))}:+5%", seconds)
        if rng.random() < 0.3:
            self.inject(f"slow-hook {owner}/down", seconds)

    def restart_voters(self, owner, delay=0.0):
        voters = self.others(owner)
        chosen = ",".join(self.rng.sample(voters, self.rng.choice([1, len(voters), len(voters)])))
        fault, seconds = self.rng.choice([("restart", None), ("reboot", 0.2), ("upgrade", None)])
        self.inject(f"{fault} {chosen}", seconds, delay)

    def fail_over(self):
        """Cut the owner's power, perhaps as the voters restart; return the seconds of outage."""
        owner = self.owner()
        self.inject(f"reboot {owner}", SETTLING)
        if self.rng.random() < 0.5:
            self.inject(f"restart {','.join(self.others(owner))}")
        return self.world.run_until(lambda: self.owner() not in (owner, None), SETTLING)


def play(seed):
    """Return the violations: of an invariant, or of the bound on the last failover."""
    sequence = LeaseSequence(seed)
    try:
        seconds = sequence.play()
    except Violation as violation:
        return [str(violation)]
    finally:
        sequence.world.close()
    if seconds > kept(sequence.leases[-1]) + ACQUISITION:
        return [f"the failover takes {seconds:.1f} s after the leases {sequence.leases}"]
    return []


if __name__ == "__main__":
    raise SystemExit(main(play, __doc__, 300))
