"""The configuration of two nodes with a witness, and with VIPs that have a kernel lease."""

OWNER = "a"
STANDBY = "b"
GATEWAY = "10.0.0.254"
FOUR = "192.0.2.10"
VIPS = {FOUR, "2001:db8::10"}


def described(config=None, **system):
    addresses = {
        "provider": "address",
        "type": "failover",
        "data": sorted(VIPS),
        "config": {"interface": "eth0", "kernel_lease": 3000, **(config or {})},
    }
    return {
        "key": "secret",
        "witness": {"ping": [GATEWAY]},
        "servers": {
            OWNER: {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]},
            STANDBY: {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]},
        },
        "cluster": {"system": {"ip": addresses | system}},
    }
