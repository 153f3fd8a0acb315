"""A checked web server, and what a node learns from systemd when that is stopped."""

from flip.config.sections.checks import Port
from flip.reconciler.checks.prober import PortDeath

WEB = {"name": "web", "http": "http://127.0.0.1/"}
STOP = PortDeath(Port("127.0.0.1", 80), "nginx.service was stopped", is_stop=True)


def stop_service(world, death=STOP):
    """End the service of n0."""
    machine = world["n0"]
    machine.faults.checks.fails = {"ip"}
    world.fault("the service of n0 ends")
    machine.services.dead_port_observer(death)
