"""What happens to a settled cluster in a round.

Random faults rarely meet a narrow window, so most stories lead into one first. All stay within the
assumptions of docs/guarantees.md: for example, only a fenced service stops slowly.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import product

from tests.chaos import bounds, commands, faults
from tests.chaos.clusters import FENCED, FIVE, PAIR, REPLICAS, TRIO, Cluster, Kind
from tests.chaos.lab import STEADY, Lab, Step
from tests.chaos.timeline import Verb

FAILURES = (faults.power_off, faults.kill, faults.stall, faults.unplug, faults.black_hole)
INTERRUPTIONS = (faults.reboot, faults.crash, faults.stall_briefly, commands.restart)
PARTITIONS = (
    faults.isolate,
    faults.cut_link,
    faults.cut_one_way,
    faults.block_input,
    faults.block_output,
    faults.block_tcp,
    faults.lose_packets,
)
FAULTS = (*FAILURES, *INTERRUPTIONS, *PARTITIONS, faults.stop)
WITHOUT_PEERS = (*INTERRUPTIONS, faults.power_off, faults.kill, faults.stall, commands.drain)
COMMANDS = (commands.drain, commands.rename, commands.add_data_point)
SPECIAL_STEPS = {
    Kind.PAIR: (commands.move, faults.cut_witness),
    Kind.EXCLUSIVE: (commands.move, commands.shorten_lease, commands.toggle_voter),
    Kind.FENCED: (commands.move, commands.shorten_lease, commands.toggle_voter, faults.freeze),
    Kind.ROLE: (),
}
PAUSES = (0, 0.3, 1, 1.5, 2.5, 4)  # seconds between two steps


def one_failure(lab: Lab) -> None:
    """The owner fails, and the tightest bounds apply."""
    (owner,) = lab.owners()
    lab.do(lab.random.choice(FAILURES), owner)
    _time(lab, owner, "failure")


def random_steps(lab: Lab) -> None:
    steps = (*FAULTS, *COMMANDS, *SPECIAL_STEPS[lab.cluster.kind])
    _strike(lab, steps, lab.random.randint(2, 5))


def partial_partition(lab: Lab) -> None:
    """The owner loses most voters, but is not voted down."""
    (owner,) = lab.owners()
    lab.do(faults.cut_all_but_one, owner)
    _time(lab, owner, "partition")
    _strike(lab, INTERRUPTIONS, lab.random.randint(0, 1))


def lost_witness(lab: Lab) -> None:
    lab.do(faults.cut_witness, lab.random.choice(lab.members()))
    _strike(lab, FAULTS, 2)


def changed_servers(lab: Lab) -> None:
    """A server joins. Then it becomes a voter, or the owner is removed, among faults."""
    _grow(lab)
    if lab.random.random() < 0.5:
        lab.do(commands.toggle_voter, lab.cluster.spare)
    else:
        lab.do(commands.remove_server, *lab.owners())
    _strike(lab, FAULTS, lab.random.randint(1, 2))


def stuck_owner(lab: Lab) -> None:
    """The owner fails and cannot stop in time, so that only a reset prevents two owners."""
    (owner,) = lab.owners()
    lab.do(faults.slow_stop, owner)
    lab.do(lab.random.choice([faults.kill, faults.stall, faults.freeze, faults.isolate]), owner)
    _strike(lab, INTERRUPTIONS, lab.random.randint(0, 1))


def slow_handover(lab: Lab) -> None:
    """A planned stop outlasts the lease, which is no reason for a reset."""
    _begin_slow_stop(lab, [commands.drain, commands.move, commands.rename, faults.stop])
    _strike(lab, FAULTS, lab.random.randint(0, 2))


def slow_change(lab: Lab) -> None:
    """A change stops the service slowly. A voter restarts, a change follows, the owner may fail."""
    _grow(lab)
    changes = [commands.rename, commands.remove_server, commands.rename_and_remove]
    owner = _begin_slow_stop(lab, changes)
    voter = lab.random.choice(lab.cluster.voters.replace(owner, ""))
    lab.do(lab.random.choice(INTERRUPTIONS), voter)
    lab.pause(bounds.lease_wait(Kind.FENCED))  # as the manual asks between changes of the voters
    second = lab.random.choice([commands.rename, commands.toggle_voter, commands.remove_server])
    subject = lab.random.choice([voter, lab.cluster.spare])
    lab.do(second, subject)
    lab.pause(lab.random.uniform(2, 8))
    if lab.random.random() < 0.6 and lab.machines[owner].has_daemon:
        lab.do(lab.random.choice([faults.kill, faults.freeze, faults.isolate]), owner)
    else:
        if commands.came_too_early(lab):  # a removal ends with a second revision, one lease later
            lab.pause(bounds.lease_wait(Kind.FENCED))
            lab.do(second, subject)
        commands.await_success(lab)


def switchover(lab: Lab) -> None:
    """The databases swap their roles in a healthy cluster, and swap them back among faults."""
    lab.do(faults.demote, "a")
    lab.do(faults.promote, "b")
    _time(lab, "b", "switchover")
    _strike(lab, FAULTS, 1)
    lab.do(faults.demote, "b")
    lab.pause(lab.random.choice(PAUSES))
    lab.do(faults.promote, "a")
    _strike(lab, (*FAULTS, *COMMANDS), lab.random.randint(0, 2))


def stale_primary(lab: Lab) -> None:
    """A silent primary keeps its VIP. It is then replaced, and returns still as a primary."""
    lab.do(faults.silence, "a")
    lab.await_outcome()
    lab.do(faults.power_off, "a")
    lab.do(faults.abandon, "a")
    lab.do(faults.promote, "b")
    lab.await_outcome(STEADY)
    lab.start("a")
    _strike(lab, FAULTS, lab.random.randint(1, 2))


Story = Callable[[Lab], None]

# Seeds take these in turn, so that any 20 consecutive rounds play them all.
PROGRAMME: tuple[tuple[Cluster, Story], ...] = (
    (TRIO, one_failure),
    (FENCED, stuck_owner),
    (PAIR, one_failure),
    (FENCED, slow_change),
    (REPLICAS, stale_primary),
    (FIVE, partial_partition),
    (TRIO, random_steps),
    (FENCED, slow_handover),
    (PAIR, random_steps),
    (TRIO, changed_servers),
    (REPLICAS, switchover),
    (FENCED, slow_change),
    (FIVE, random_steps),
    (FENCED, changed_servers),
    (PAIR, lost_witness),
    (FENCED, random_steps),
    (TRIO, random_steps),
    (REPLICAS, random_steps),
    (FENCED, one_failure),
    (PAIR, random_steps),
)


def _strike(lab: Lab, steps: Sequence[Step], count: int) -> None:
    """Take up to `count` different steps, among those that are still possible."""
    unused = list(steps)
    for _ in range(count):
        lab.pause(lab.random.choice(PAUSES))
        hosts = [*lab.members(), *lab.owners()]  # the owner has twice the chance
        connected = {host for host in hosts if faults.neighbours(lab, host)}
        choices = [
            (step, host)
            for step, host in product(unused, hosts)
            if host in connected or step in WITHOUT_PEERS
        ]
        if not choices:
            return
        step, host = lab.random.choice(choices)
        unused.remove(step)
        lab.do(step, host)


def _time(lab: Lab, host: str, event: str) -> None:
    """Hold flip to the bound for the single event that has just happened."""
    lab.observers.begin(host, Verb.ONLY, event)
    lab.await_outcome()
    lab.observers.end(Verb.ONLY)


def _grow(lab: Lab) -> None:
    lab.do(commands.add_server, lab.cluster.spare)
    lab.await_outcome()


def _begin_slow_stop(lab: Lab, causes: Sequence[Step]) -> str:
    """Make the owner begin a slow stop, and return it."""
    (owner,) = lab.owners()
    lab.do(faults.slow_stop, owner)
    lab.do(lab.random.choice(causes), owner)
    lab.wait(lambda: lab.observers.state().hosts(Verb.STOPPING), "the slow stop to begin")
    return owner
