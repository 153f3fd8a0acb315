"""The faults that can strike a host, and their repair. Each is a `Step`."""

from __future__ import annotations

import signal
from collections.abc import Iterable
from itertools import permutations

from tests.labs.chaos import switch
from tests.labs.chaos.clusters import CLIENT, FENCED_LEASE, WITNESS
from tests.labs.chaos.expectations import are_connected
from tests.labs.chaos.lab import Lab
from tests.labs.chaos.timeline import Fact, Verb

Link = tuple[str, str]  # from one host to another

# Hosts and processes


def power_off(lab: Lab, host: str) -> None:
    lab.machines[host].power_off()


def kill(lab: Lab, host: str) -> None:
    lab.machines[host].signal_daemon(signal.SIGKILL)


def stall(lab: Lab, host: str) -> None:
    lab.machines[host].signal_daemon(signal.SIGSTOP)


def stop(lab: Lab, host: str) -> None:
    lab.machines[host].signal_daemon(signal.SIGTERM)


def freeze(lab: Lab, host: str) -> None:
    lab.machines[host].freeze()


def reboot(lab: Lab, host: str) -> None:
    power_off(lab, host)
    lab.pause(lab.random.uniform(1, 5))
    lab.start(host)


def crash(lab: Lab, host: str) -> None:
    """Kill the daemon, and start it again as a service manager does."""
    kill(lab, host)
    lab.pause(lab.random.uniform(0, 1))
    lab.start(host)


def stall_briefly(lab: Lab, host: str) -> None:
    stall(lab, host)
    lab.pause(lab.random.uniform(1, 5))
    lab.start(host)


# The network


def unplug(lab: Lab, host: str) -> None:
    _note(lab, _both_ways(host, lab.hosts), Verb.CUT)
    lab.switch.plug(lab.hosts[host], False)


def plug(lab: Lab, host: str) -> None:
    lab.observers.end(Verb.CUT, host=host)
    lab.observers.end(Verb.CUT, target=host)
    lab.switch.plug(lab.hosts[host], True)


def black_hole(lab: Lab, host: str) -> None:
    """Drop all of a host's frames, while its link stays up."""
    _filter(lab, _both_ways(host, lab.hosts), switch.FRAMES)


def isolate(lab: Lab, host: str) -> None:
    """Cut a host off from its peers, but not from the client or the witness."""
    match = lab.random.choice([switch.FRAMES, switch.IP, switch.UDP])
    _filter(lab, _both_ways(host, lab.machines), match)


def isolate_all(lab: Lab, host: str) -> None:
    """Cut every host off from its peers."""
    _filter(lab, list(permutations(lab.machines, 2)), switch.IP)


def isolate_with_voter(lab: Lab, host: str) -> None:
    """Cut a host and one voter off from the other peers."""
    side = {host, lab.random.choice(lab.cluster.voters.replace(host, ""))}
    links = [link for link in permutations(lab.machines, 2) if len(side.intersection(link)) == 1]
    _filter(lab, links, switch.IP)


def cut_link(lab: Lab, host: str) -> None:
    _filter(lab, _both_ways(host, [_neighbour(lab, host)]), switch.IP)


def cut_one_way(lab: Lab, host: str) -> None:
    _filter(lab, [(host, _neighbour(lab, host))], switch.IP)


def cut_all_but_one(lab: Lab, host: str) -> None:
    """Leave a host one peer, which relays its probes, so that it is not voted down."""
    relay = _neighbour(lab, host)
    _filter(lab, _both_ways(host, lab.cluster.hosts.replace(relay, "")), switch.IP)


def cut_witness(lab: Lab, host: str) -> None:
    _filter(lab, _both_ways(host, [WITNESS]), switch.IP)


def block_input(lab: Lab, host: str) -> None:
    _filter(lab, [(peer, host) for peer in lab.machines if peer != host], switch.IP)


def block_output(lab: Lab, host: str) -> None:
    _filter(lab, [(host, peer) for peer in lab.machines if peer != host], switch.IP)


def block_tcp(lab: Lab, host: str) -> None:
    _filter(lab, _both_ways(host, lab.machines), switch.TCP, Verb.NO_TCP)


def lose_packets(lab: Lab, host: str) -> None:
    _filter(lab, _both_ways(host, lab.machines), switch.TENTH, Verb.LOSSY)


def neighbours(lab: Lab, host: str) -> list[str]:
    """Return the peers to which a host still has a link that a fault could break."""
    state = lab.observers.state()
    return [peer for peer in lab.peers(host) if are_connected(state, host, peer)]


def _neighbour(lab: Lab, host: str) -> str:
    return lab.random.choice(neighbours(lab, host))


def _both_ways(host: str, peers: Iterable[str]) -> list[Link]:
    outgoing = [(host, peer) for peer in peers if peer != host]
    return outgoing + [(peer, host) for _, peer in outgoing]


def _filter(lab: Lab, links: list[Link], match: str, verb: Verb = Verb.CUT) -> None:
    state = lab.observers.state()

    def is_broken(link: Link) -> bool:
        return not are_connected(state, *link) or not state.hosts(Verb.OFF).isdisjoint(link)

    links = sorted(links, key=is_broken)  # the switch tests the first one
    _note(lab, links, verb)
    lab.switch.filter([(lab.hosts[source], lab.hosts[target]) for source, target in links], match)


def _note(lab: Lab, links: list[Link], verb: Verb) -> None:
    lab.observers.begin_together(Fact(source, verb, target) for source, target in links)


# Services


def slow_stop(lab: Lab, host: str) -> None:
    """Make the next stop of the cluster's first resource last for several leases."""
    _delay_stop(lab, host, lab.random.randint(35, 50))


def long_stop(lab: Lab, host: str) -> None:
    """Make that stop last for more than one lease."""
    _delay_stop(lab, host, FENCED_LEASE + lab.random.randint(3, 10))


def _delay_stop(lab: Lab, host: str, seconds: int) -> None:
    (lab.directory / f"{host}.slow-{lab.cluster.resources[0].name}").write_text(str(seconds))


def fail_check(lab: Lab, host: str) -> None:
    lab.observers.begin(host, Verb.UNHEALTHY)
    (lab.directory / f"{host}.unhealthy").touch()


def promote(lab: Lab, host: str) -> None:
    _set_role(lab, host, Verb.PRIMARY)


def demote(lab: Lab, host: str) -> None:
    _set_role(lab, host, Verb.STANDBY)


def abandon(lab: Lab, host: str) -> None:
    """Give up on a primary, whose database does not learn of that."""
    _set_role(lab, host, Verb.STALE)


def silence(lab: Lab, host: str) -> None:
    (lab.directory / f"{host}.role").write_text(Verb.SILENT)
    lab.observers.begin(host, Verb.SILENT)


def _set_role(lab: Lab, host: str, role: Verb) -> None:
    lab.observers.end(Verb.PRIMARY, Verb.STANDBY, Verb.STALE, Verb.SILENT, host=host)
    lab.observers.begin(host, role)
    (lab.directory / f"{host}.role").write_text(role)


def repair(lab: Lab) -> None:
    """End all faults. What the operator has changed stays."""
    state = lab.observers.state()
    for delay in lab.directory.glob("*.slow-*"):
        delay.unlink(missing_ok=True)
    for host in state.hosts(Verb.UNHEALTHY):
        (lab.directory / f"{host}.unhealthy").unlink()
        lab.observers.end(Verb.UNHEALTHY, host=host)
    for host in state.hosts(Verb.SILENT):
        promote(lab, host)
    for host in state.hosts(Verb.STALE):
        demote(lab, host)
    lab.observers.end(Verb.CUT, Verb.NO_TCP, Verb.LOSSY)
    lab.switch.heal()
    for host in state.hosts(Verb.CUT, CLIENT):
        lab.switch.plug(lab.hosts[host], True)
    leaving = [lab.machines[host] for host in state.hosts(Verb.LEAVING)]
    lab.wait(lambda: not any(machine.has_daemon for machine in leaving), "a daemon to stop")
    down = lab.observers.state().hosts(Verb.DOWN) | state.hosts(Verb.LEAVING)
    lab.start(*sorted(down))
