"""Runs the link watch and the second path while a VIP is on a different link than gossip.

`Networks` follows the configuration, the interfaces and the host's own addresses. On a host with
one network, it has no timer and sends nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from ipaddress import IPv4Interface, ip_interface

from flip.addresses.diagnosis.links import interfaces, is_unwatched
from flip.addresses.neighbours.conflicts import ConditionLog
from flip.addresses.networks.gossip_address import GossipAddress
from flip.addresses.networks.gossip_network import GossipNetwork, Partners, PathState
from flip.addresses.networks.link_evidence import LinkStage
from flip.addresses.networks.link_test import Surroundings, step_length
from flip.addresses.networks.link_verdicts import LinkVerdicts
from flip.addresses.networks.link_watch import LinkWatch
from flip.addresses.networks.vip_links import VipLink, watched_links
from flip.addresses.vips.view import AddressView, is_probed
from flip.base.timers import Timers
from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.second_path import Detour
from flip.config import System
from flip.kernel.interface import Address, Assigned, Link, can_probe
from flip.reconciler.candidacy.eligibility import Eligibility

SILENCE = 4.0  # seconds; within these, a peer would have reported that it reaches this host


class Networks:
    """A `flip.kernel.interface.AddressObserver` that owns the other parts of this package.

    The first `evaluate` starts it. It must observe the kernel before `LinkMonitor` does.

    :param recovered: see `LinkVerdicts`, also for `held_systems`.
    :param announce: see `LinkWatch`.
    :param changed: called when the impairments of this node have changed.
    :ivar is_restart: whether this run continues one that was eligible, and so awaits no link.
    """

    def __init__(
        self,
        surroundings: Surroundings,
        protocol: GossipProtocol,
        eligibility: Eligibility,
        *,
        partners: Partners,
        held_systems: Callable[[], Set[str]],
        recovered: Callable[[str], None],
        announce: Callable[[str], None],
        events: ConditionLog,
        changed: Callable[[], None],
    ) -> None:
        clock, self._kernel, _, self._view, roster, _ = surroundings
        self._clock = clock
        self._rounds_began = partners.rounds_began
        self.is_restart = False
        self.verdicts = LinkVerdicts(
            clock,
            self._view,
            eligibility,
            held_systems=held_systems,
            recovered=recovered,
            events=events,
            changed=changed,
        )
        self.watch = LinkWatch(surroundings, self.verdicts, announce)
        self.gossip = GossipNetwork(
            clock,
            self._kernel,
            self._view,
            roster,
            protocol,
            eligibility,
            partners=partners,
            held_systems=held_systems,
            events=events,
            changed=changed,
        )
        self.address = GossipAddress(clock, self._kernel, self._view, self.switch)
        self._timers = Timers(clock)
        self._loop = repeating(clock, self._step, "testing the links of VIPs")
        self._has_started = False
        self._config = self._view.current.config  # as of the last `evaluate`
        self._down: set[str] = set()  # the watched links without a carrier
        self._links: dict[str, VipLink] = {}  # the result of `watched_links`
        self._links_for: tuple[AddressView, str] | None = None  # its arguments

    def evaluate(self) -> None:
        """Follow the configuration and the host."""
        self._timers.cancel(self.evaluate)
        if self._timers.stopped:
            return
        config = self._view.current.config
        self.address.locate()
        links = self._kernel.links()
        # A missing interface keeps its findings until it is back.
        watched = {
            name: vips
            for name, vips in self._configured_links().items()
            if can_probe(links.get(name)) or (name not in links and name in self.watch.tests)
        }
        # A link that appears under the same configuration has been missing or unconfigured.
        awaits = config is self._config if self._has_started else not self.is_restart
        self._config = config
        self._has_started = True
        self.watch.watch(watched, awaits=awaits)
        were_down = self._down
        self._down = {name for name, test in self.watch.tests.items() if not test.is_up}
        for name in sorted(were_down - self._down):
            self.watch.carrier_returned(name)
        self._update_second_path()
        self.address.keep(is_needed=self.gossip.has_second_path)
        length = step_length(config)
        if not watched or length != self._loop.interval:
            self._loop.stop()
        if watched and not self._loop.running:
            self._loop.start(length, now=False)

    def switch(self) -> None:
        """Evaluate again if this has started, as for a new configuration."""
        if self._has_started:
            self.evaluate()

    def _configured_links(self) -> dict[str, VipLink]:
        if self.address.place is None:  # the network of gossip is unknown, as behind NAT
            return {}
        arguments = self._view.detected, self.address.place.interface
        if arguments != self._links_for:
            self._links_for = arguments
            self._links = watched_links(*arguments)
        return self._links

    def _update_second_path(self) -> None:
        """Offer each other link with an own address. IPv6 is not accepted on a different link."""
        gossip = self.address.place
        if gossip is None or gossip.version == 6:
            self.gossip.use("", "", ())
            return
        detours = []
        for name, test in self.watch.tests.items():
            own = next((address for address in test.own if address.version == 4), None)
            if own is not None and name != gossip.interface:
                number = self._kernel.links()[name].number
                detours.append(Detour(name, number, IPv4Interface((own.ip, own.prefix))))
        subnet = ip_interface((gossip.ip, gossip.prefix)).network
        network = f"the cluster's network ({subnet} on {gossip.interface})"
        self.gossip.use(gossip.interface, network, detours)

    def second_path(self, peer: str) -> PathState | None:
        """Return `GossipNetwork.state`, unless the link has gone silent since the last test."""
        state = self.gossip.state(peer)
        if state is None or state.is_needed:
            return state
        test = self.watch.tests[state.interface]
        is_silent = test.evidence.stage is LinkStage.SILENT and test.evidence.has_worked
        has_failed = is_silent and self._clock.seconds() - test.reached_at > SILENCE
        return state._replace(works=False) if has_failed or not test.is_up else state

    def cuts(self, system: System) -> list[str]:
        """Return why this host would be cut off from the clients of a future system.

        :param system: has its detected interfaces.
        """
        is_watched = is_probed(system) and not system.cloud
        names = sorted(interfaces(system) & self.watch.tests.keys()) if is_watched else ()
        tests = (self.watch.tests[name] for name in names if not is_unwatched(system, name))
        return [test.cut for test in tests if test.cut]

    def overheard(self, interface: str, ip: str, claimed: bool) -> None:
        """Handle a neighbour's claim or request; see `flip.kernel.interface.Kernel.overhear`."""
        test = self.watch.tests.get(interface)
        if not claimed and test is not None and test.vips.has_virtual_mac:
            self.address.requested(interface, ip)

    def _step(self) -> None:
        began = self._rounds_began()
        is_out_of_phase = began is not None and began != self._loop.starttime
        if is_out_of_phase and all(test.is_at_rest for test in self.watch.tests.values()):
            # A wake-up costs more than the step itself, so share those of the failure detector.
            self._loop.starttime = began
            return  # or the next turn would be too short for its reply
        self.watch.step()
        self.gossip.step()

    def stop(self) -> None:
        """Stop testing. Gossip keeps its second path, because the node has yet to say goodbye."""
        self._timers.stop()
        self._loop.stop()
        self.watch.stop()
        self.address.stop()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Follow the host's own addresses."""
        self.vanished(address)

    def vanished(self, address: Address) -> None:
        """Follow the host's own addresses."""
        if self._has_started and address.ip not in self._view.current.cluster_vips:
            self._timers.ensure(0, self.evaluate)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Follow the interfaces."""
        if self._has_started and name in self._links:
            self.evaluate()
