"""The base class of tests of VIPs that a simulated cloud routes."""

from hamcrest import assert_that, equal_to, less_than

from flip.cli.progress import POLL
from flip.cloud.peers import CloudPeers
from flip.monitoring.reports.status import status
from flip.simulation.cloud import STRANGER, CloudWatcher
from flip.simulation.observer import WorldObserver
from tests.simulated.scenarios.service_case import PROVIDER, VIP, described
from tests.unit.control.requests import ask
from tests.unit.monitoring.alerts.case import MAIL, AlertCase

NODES = frozenset({"n0", "n1", "n2"})
INTERVAL = 35  # seconds between reads, by default


def in_cloud(**settings):
    """Return three nodes with a VIP in a cloud; n0 is its default owner."""
    return described(**{**PROVIDER, "cloud": "hetzner", **settings}) | {"alert": {"mail": MAIL}}


def pair_in_cloud(**settings):
    file = in_cloud(**settings)
    del file["servers"]["n2"]
    return file | {"witness": {"ping": ["10.0.0.254"]}}


def has_address(machine, ip=VIP):
    return any(address.ip == ip for address in machine.stack.dump())


class CloudClient(WorldObserver, CloudWatcher):
    """Adds up the seconds for which the cloud routes the VIP to a host that does not have it.

    :ivar calls: those of all nodes.
    """

    def __init__(self, world):
        self.outage = 0.0
        self.calls = []
        self._world = world
        self._last = world.now
        self._was_served = True
        world.observe(self)
        world.cloud.watchers.append(self)

    def called(self, call):
        self.calls.append(call)

    @property
    def server(self):
        """The host that answers; None during an outage."""
        machine = self._world.machines.get(self._world.cloud.routes.get(VIP))
        return machine.id if machine is not None and has_address(machine) else None

    def stepped(self, now):
        if not self._was_served:
            self.outage += now - self._last
        self._last = now
        self._was_served = self.server is not None


class CloudCase(AlertCase):
    def routed(self, file=None, **settings):
        """Start a cluster, and wait until it is at rest, with the VIP on n0."""
        self.start(file or in_cloud(**settings))
        self.cloud = self.world.cloud
        self.client = CloudClient(self.world)
        self.expect_server("n0")

    def expect_server(self, id):
        assert_that(self.client.server, equal_to(id), "\n".join(self.world.history))

    def await_server(self, id, limit):
        return self.world.run_until(lambda: self.client.server == id, limit)

    def drift(self):
        self.cloud.route(VIP, STRANGER)

    def assigners(self):
        """Return the node of each assignment that was requested."""
        return [call.node for call in self.client.calls if call.verb == "assign"]

    def route(self, id):
        """Return what a node knows of the VIP."""
        (state,) = self.node(id).parts.cloud.states.values()
        return state.routes[VIP]

    def peers(self, id):
        parts = self.node(id).parts
        return CloudPeers(parts.membership, parts.reconciler.cluster_view)

    def problems(self, id):
        troubles = status(self.node(id).parts)["troubles"]
        return {problem["code"]: problem["severity"] for problem in troubles}

    def drain_progress(self, id="n0", waited=10):
        return ask(self.world, id, "drain-progress", waited=waited)

    def await_drain(self, limit):
        """Poll like `flip drain --wait`, and return the seconds until the drain is complete.

        `run_until` would never advance, because each request schedules an event.
        """
        began = self.world.now
        while self.drain_progress()["state"] != "served":
            assert_that(self.world.now - began, less_than(limit))
            self.world.run(POLL)
        return self.world.now - began

    def fail_api(self, *ids):
        """Make the calls of some nodes fail, by default of all."""
        self.world.cloud.failing.update(dict.fromkeys(ids or self.world.machines, 1.0))

    def lose_api(self, *ids):
        """Call `fail_api`, and wait until the nodes know."""
        self.fail_api(*ids)
        self.world.run(INTERVAL + 10)
