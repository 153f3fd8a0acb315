"""What happens to a settled cluster in a round.

Random faults rarely meet a narrow window, so most stories lead into one first. All stay within the
assumptions of docs/guarantees.md: for example, an exclusive service without a fence stops quickly.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import chain, cycle, product

from tests.labs.chaos import bounds, commands, faults
from tests.labs.chaos.clusters import (
    FENCED,
    FIFTY,
    FILES,
    FIVE,
    HOLDING,
    PAIR,
    PHONES,
    PROXIES,
    REPLICAS,
    TRIO,
    TUNNELS,
    Cluster,
    Kind,
)
from tests.labs.chaos.expectations import occupied
from tests.labs.chaos.lab import STEADY, Lab, Step
from tests.labs.chaos.timeline import Fact, Verb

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
    Kind.HOLD: (commands.move,),
    Kind.ROLE: (),
}
PAUSES = (0, 0.3, 1, 1.5, 2.5, 4)  # seconds between two steps
HELD_OUTAGE = 6.0  # seconds; without `hold`, an owner releases sooner


def one_failure(lab: Lab) -> None:
    """The owner fails, and the tightest bounds apply."""
    (owner,) = lab.owners()
    lab.do(lab.random.choice(FAILURES), owner)
    _time(lab, owner, "failure")


def harmless_faults(lab: Lab) -> None:
    """A link breaks. After its repair, as many standbys fail as the cluster can spare."""
    (owner,) = lab.owners()
    cuts = [faults.cut_link, faults.cut_one_way]
    lab.do(faults.cut_witness if lab.cluster.kind is Kind.PAIR else lab.random.choice(cuts), owner)
    lab.await_outcome()
    faults.repair(lab)
    lab.await_outcome(STEADY)
    standbys = lab.peers(owner)
    for standby in lab.random.sample(standbys, max(1, len(standbys) // 2)):
        lab.do(lab.random.choice([*FAILURES, faults.stop]), standby)


def planned_move(lab: Lab) -> None:
    """The operator drains or stops the owner, or moves its resource, in a healthy cluster."""
    (owner,) = lab.owners()
    step = lab.random.choice([commands.drain, commands.drain, faults.stop, commands.move])
    lab.do(step, owner)
    if lab.commands:
        commands.await_success(lab)
    if step is not commands.move:
        lab.observers.begin(owner, Verb.VACATING)
    lab.await_outcome(STEADY)
    lab.observers.end(Verb.VACATING)


def faults_while_draining(lab: Lab) -> None:
    """Faults and commands strike while the connections of a planned move drain."""
    (owner,) = lab.owners()
    lab.do(lab.random.choice([commands.drain, commands.move]), owner)
    lab.wait(lambda: lab.observers.state().hosts(Verb.FORWARDS), "forwarding to begin")
    lab.pause(lab.random.choice(PAUSES))
    lab.do(lab.random.choice(FAULTS), lab.random.choice([owner, *lab.owners()]))
    _strike(lab, (*FAULTS, *COMMANDS, commands.move), lab.random.randint(0, 2))


def minority(lab: Lab) -> None:
    """Two of five nodes are cut off together, and must not take over from each other."""
    (owner,) = lab.owners()
    lab.do(faults.isolate_with_voter, owner)
    lab.await_outcome()
    lab.do(lab.random.choice([commands.drain, faults.stop]), owner)


def held_outage(lab: Lab) -> None:
    """An outage costs the owner its quorum, but fits `hold`. Then the owner fails."""
    (owner,) = lab.owners()
    lab.do(lab.random.choice([faults.isolate, faults.isolate_all]), owner)
    lab.pause(HELD_OUTAGE)
    faults.repair(lab)
    lab.await_outcome()
    lab.do(lab.random.choice([*FAILURES, faults.isolate]), owner)


def removed_while_holding(lab: Lab) -> None:
    """The owner and a voter are cut off and renew the lease, while the majority removes them."""
    (owner,) = lab.owners()
    lab.do(faults.isolate_with_voter, owner)
    lab.await_outcome()
    majority = [peer for peer in lab.peers(owner) if peer not in faults.neighbours(lab, owner)]
    lab.do(commands.remove_unreachable, lab.random.choice(majority))
    lab.pause(2 * bounds.lease_wait(Kind.HOLD))
    faults.repair(lab)
    lab.observers.end(Verb.VOTERS, host=lab.cluster.voters)  # the new ones must now suffice
    held = Fact(owner, Verb.HOLDS, lab.cluster.resources[0].name)
    lab.wait(lambda: held not in lab.observers.state().facts, "the removed owner to release")


def former_owner_returns(lab: Lab) -> None:
    """The owner's cable is out for a while. With manual failback, its return moves nothing.

    TCP works again last, so that the peers hear the node before they can get its large record.
    """
    (owner,) = lab.owners()
    lab.do(faults.block_tcp, owner)
    lab.do(faults.unplug, owner)
    _time(lab, owner, "failure")
    lab.do(faults.plug, owner)


def failed_check(lab: Lab) -> None:
    """The shared check fails on the owner. It passes again, and then fails on the next owner."""
    for _ in range(2):
        owner = lab.owners()[0]
        lab.do(faults.fail_check, owner)
        _time(lab, owner, "check")
        faults.repair(lab)
        lab.await_outcome(2 * STEADY)


def relayed_crash(lab: Lab) -> None:
    """An owner that reaches only one peer crashes, and is back before it is voted down.

    The other peers are frozen meanwhile, so that this does not depend on how fast it starts.
    """
    (owner,) = lab.owners()
    lab.do(faults.cut_all_but_one, owner)
    distant = [peer for peer in lab.peers(owner) if peer not in faults.neighbours(lab, owner)]
    for peer in distant:
        lab.do(faults.stall, peer)
    lab.do(faults.crash, owner)
    lab.start(*distant)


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
    """A primary gives up its VIP while it is cut off, but keeps it while it is silent.

    It is then replaced, and returns still as a primary.
    """
    lab.do(faults.isolate, "a")
    lab.pause(bounds.isolation(len(lab.members())) + STEADY)
    faults.repair(lab)
    lab.await_outcome(STEADY)
    lab.do(faults.silence, "a")
    lab.await_outcome()
    lab.do(faults.power_off, "a")
    lab.do(faults.abandon, "a")
    lab.do(faults.promote, "b")
    lab.await_outcome(STEADY)
    lab.start("a")
    _strike(lab, FAULTS, lab.random.randint(1, 2))


def shutdown(lab: Lab) -> None:
    """All hosts power off while the fenced service needs longer than a lease to stop."""
    for host in lab.members():
        lab.do(faults.long_stop, host)
    _power_cycle(lab)


def shutdown_during_change(lab: Lab) -> None:
    """All hosts power off while a command is already stopping the fenced service."""
    change = lab.random.choice([commands.disable, commands.rename, commands.remove_server])
    if change is commands.remove_server:
        _grow(lab)
        lab.pause(STEADY)  # the lease with `hold` is longer than the fenced one
    _begin_slow_stop(lab, [change])
    _power_cycle(lab)
    if change is commands.disable:
        lab.do(commands.enable, lab.random.choice(lab.members()))


def maintenance(lab: Lab) -> None:
    """A system is disabled. It stays so through a change and a shutdown, until it is enabled."""
    change = lab.random.choice([commands.apply_older_file, commands.rename, commands.remove_server])
    if change is commands.remove_server and lab.cluster.spare:
        _grow(lab)
    (owner,) = lab.owners()
    if lab.cluster.kind is not Kind.HOLD:
        lab.do(faults.long_stop, owner)
    _disable(lab, lab.members())
    commands.await_success(lab)
    if change is commands.remove_server:
        lab.pause(bounds.lease_wait(Kind.HOLD))  # the voters can change one lease after a revision
    lab.do(change, owner)
    commands.await_success(lab)
    lab.await_outcome(STEADY)
    _power_cycle(lab)
    lab.do(commands.enable, lab.random.choice(lab.members()))


def outdated_standby(lab: Lab) -> None:
    """A standby misses `flip disable`, and cannot fetch the change when it returns among faults."""
    (owner,) = lab.owners()
    resource = lab.cluster.resources[0]
    standby = lab.random.choice(lab.peers(owner))
    lab.do(faults.block_tcp, standby)
    lab.do(faults.power_off, standby)
    lab.await_outcome(2 * STEADY)
    _disable(lab, lab.members())
    lab.wait(lambda: not occupied(lab.observers.state(), resource), "the disabled system to stop")
    lab.observers.begin(owner, Verb.DISABLED, resource.name)  # the lab knows what flip cannot
    lab.start(standby)
    _strike(lab, (*FAILURES, *INTERRUPTIONS), lab.random.randint(0, 2))
    lab.await_outcome()
    _repair_and_enable(lab)


def disabled_while_holding(lab: Lab) -> None:
    """The owner and a voter are cut off and renew the lease, so `flip disable` must not succeed."""
    (owner,) = lab.owners()
    lab.do(faults.isolate_with_voter, owner)
    lab.await_outcome()
    _disable(lab, [peer for peer in lab.peers(owner) if peer not in faults.neighbours(lab, owner)])
    _repair_and_enable(lab)


def isolated_while_stopping(lab: Lab) -> None:
    """The owner is cut off during a planned stop, and so must not keep its VIP until the end."""
    owner = _begin_slow_stop(lab, [commands.drain, commands.move, faults.stop])
    lab.pause(lab.random.choice(PAUSES))
    lab.do(faults.isolate, owner)


Story = Callable[[Lab], None]

# The rounds of `--services`.
SERVICE_PROGRAMME: tuple[tuple[Cluster, Story], ...] = (
    (FILES, maintenance),
    (FILES, shutdown),
    (PHONES, isolated_while_stopping),
    (TUNNELS, disabled_while_holding),
    (FILES, shutdown_during_change),
    (PHONES, outdated_standby),
    (TUNNELS, maintenance),
    (FENCED, shutdown),
    (FILES, random_steps),
    (PHONES, maintenance),
)
# Seeds take these in turn, so that any 42 consecutive rounds play them all.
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
    (PAIR, planned_move),
    (HOLDING, removed_while_holding),
    (FIFTY, former_owner_returns),
    (FIVE, relayed_crash),
    (TRIO, planned_move),
    (HOLDING, held_outage),
    (FIFTY, failed_check),
    (FIVE, harmless_faults),
    (FENCED, planned_move),
    (PAIR, harmless_faults),
    (FIVE, minority),
    (FENCED, harmless_faults),
    (HOLDING, random_steps),
    *SERVICE_PROGRAMME,
)
# With `--draining`, every second round aims at the short time for which connections drain.
_AIMED = cycle((cluster, faults_while_draining) for cluster in (PROXIES, PAIR, PROXIES))
_ELIGIBLE = [(cluster, story) for cluster, story in PROGRAMME if cluster.with_draining().drains]
DRAINING_PROGRAMME = tuple(chain.from_iterable(zip(_AIMED, _ELIGIBLE, strict=False)))
PROGRAMMES = {"": PROGRAMME, "draining": DRAINING_PROGRAMME, "services": SERVICE_PROGRAMME}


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
    lab.pause(STEADY)  # the voters may change one lease after the last revision of the join


def _disable(lab: Lab, hosts: Sequence[str]) -> None:
    """Run `flip disable` to its end on one of the hosts."""
    host = lab.random.choice(hosts)
    lab.do(commands.disable, host)
    commands.await_disable(lab, host)


def _repair_and_enable(lab: Lab) -> None:
    """End all faults, confirm that the system has stopped everywhere, and enable it."""
    faults.repair(lab)
    commands.await_all(lab)
    lab.await_outcome()
    _disable(lab, lab.members())
    commands.await_success(lab)
    lab.do(commands.enable, lab.random.choice(lab.members()))


def _power_cycle(lab: Lab) -> None:
    """Shut all hosts down, at once or in any order, and boot the members again.

    As under systemd, a host loses its power when its daemon has exited.
    """
    members = lab.members()
    gap = lab.random.choice([0, 0, 1, 4])
    lab.observers.begin(lab.cluster.hosts, Verb.HALTING)
    for host in lab.random.sample(lab.cluster.hosts, len(lab.cluster.hosts)):
        if lab.machines[host].has_daemon:
            lab.do(faults.stop, host)
            lab.pause(gap)
    leaving = lab.observers.state().hosts(Verb.LEAVING)
    lab.wait(lambda: leaving <= lab.observers.state().hosts(Verb.OFF), "all hosts to power off")
    lab.observers.end(Verb.HALTING)
    for host in lab.random.sample(members, len(members)):
        lab.pause(lab.random.choice(PAUSES))
        lab.start(host)
    lab.await_outcome()


def _begin_slow_stop(lab: Lab, causes: Sequence[Step]) -> str:
    """Make the owner begin a slow stop, and return it."""
    (owner,) = lab.owners()
    lab.do(faults.slow_stop, owner)
    lab.do(lab.random.choice(causes), owner)
    lab.wait(lambda: lab.observers.state().hosts(Verb.STOPPING), "the slow stop to begin")
    return owner
