"""A host with a macvlan, and its kernel settings."""

from flip.kernel.interface import Macvlan

MACVLAN = Macvlan("eth0", bytes.fromhex("00005e000133"))


def host(settings):
    """Return a reader of settings such as "4.all.arp_ignore=2". The others are 0."""
    values = dict(one.split("=") for one in settings.split())

    def read(version, interface, name):
        value = values.get(
            f"{version}.{interface}.{name}", None if interface == MACVLAN.name else 0
        )
        return None if value in (None, "") else int(value)

    return read
