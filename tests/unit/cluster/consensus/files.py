"""The configuration file from which tests derive revisions."""

DATA = [f"d{n}" for n in range(12)]
SERVERS = {
    id: {"ip": f"10.0.0.{n}", "port": 2200, "systems": ["web"]} for n, id in enumerate("abcd", 1)
}
FILE = {
    "key": "secret",
    "servers": SERVERS,
    "cluster": {"system": {"web": {"type": "shard", "data": DATA}}},
}
