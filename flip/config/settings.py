"""Declarations of the top-level and server settings: name, default, schema and explanation.

Both the JSON schema and the tables of docs/reference/configuration.md are generated from these
declarations.

The arguments of a `Setting` are the name, the schema, the default, the text for the reference and,
optionally, the default as the reference shows it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from flip.config.declarations import (
    ADDRESS,
    HOOK,
    ID,
    KEYS,
    LEVELS,
    MAX_WEIGHT,
    NAME,
    OBJECT,
    PATH,
    REQUIRED,
    SYSTEMS,
    Setting,
    milliseconds,
    one_of,
    structure,
    value_of,
    whole,
)
from flip.config.sections.alert import ALERT
from flip.config.sections.http import HTTP
from flip.config.system_settings import SYSTEM, unsafe_kinds
from flip.config.unsafe import ACCEPTABLE_IN_CLUSTER

PORT = 2200
GOSSIP_INTERVAL = 1000  # milliseconds
PAIR_GOSSIP_INTERVAL = 250
LARGEST_PACKET = 8192  # bytes; the maximum of `max_packet`
USUAL = 10  # the priority for `true`: above ordinary processes, below real-time kernel threads
REALTIME: dict[str, Any] = {
    "anyOf": [{"type": "boolean"}, {"type": "integer", "minimum": 1, "maximum": 99}],
    "description": "true, false, or a priority from 1 to 99",
}
DEVICE: dict[str, Any] = {
    "type": "string",
    "pattern": r"^/[A-Za-z0-9_./:+-]+$",
    "not": {"pattern": r"\n"},
    "description": 'an absolute path, such as "/dev/watchdog1"',
}
MOST_WITNESSES = 8  # each address is pinged continuously

WITNESS = (
    Setting(
        "ping",
        {
            "type": "array",
            "items": ADDRESS,
            "uniqueItems": True,
            "minItems": 1,
            "maxItems": MOST_WITNESSES,
            "description": f"a list of 1 to {MOST_WITNESSES} unique IP addresses",
        },
        REQUIRED,
        "The addresses to ping, such as the gateway. A reply from any of them is sufficient."
        " Requires CAP_NET_RAW or `net.ipv4.ping_group_range`.",
    ),
    Setting(
        "interval",
        milliseconds(50),
        None,
        "The interval between pings to each address.",
        "a third of `ping_timeout`, at least 50",
    ),
    Setting(
        "timeout",
        milliseconds(100),
        None,
        "How long the witness counts as reachable after a reply; at least twice `interval`.",
        "twice `ping_timeout`, at least twice `interval`",
    ),
)

SCHEMA_LINK = Setting(
    "$schema",
    {"type": "string", "description": "a path or URL"},
    None,
    "Where an [editor](../operations/reconfiguration.md#editors) finds the output of"
    " `flip config --schema`. flip never opens it.",
    "none",
)

TOP = (
    Setting(
        "id",
        ID,
        None,
        "The entry of `servers` that this node runs as. `--id` and `FLIP_ID` override it. If"
        " none of the three is set, exactly one server must match this host: its ID is the host"
        " name, with or without the domain, or its `ip` is a local address.",
        "the server that matches this host",
    ),
    Setting(
        "quorum",
        whole(1, 65535),
        None,
        "How many nodes must vote against a node to mark it down. A node must also reach this"
        " many nodes, itself included, to acquire resources. The default is a majority.",
        "`len(servers) // 2 + 1`",
    ),
    Setting(
        "gossip_interval",
        milliseconds(10),
        None,
        "The time between rounds of probes, with which nodes test that their peers are alive.",
        f"`{PAIR_GOSSIP_INTERVAL}` with two servers, otherwise `{GOSSIP_INTERVAL}`",
    ),
    Setting(
        "key",
        KEYS,
        REQUIRED,
        "The shared secret that encrypts cluster traffic: the output of `flip keygen`, or a"
        " passphrase. With a list, a node sends with the first key and accepts all of them.",
        "**required** without `key_file`",
    ),
    Setting(
        "key_file",
        PATH,
        None,
        "A file to read the keys from, instead of `key`. It has one key per line, and at most"
        " 64 KiB.",
        "none",
    ),
    Setting("ping_per_interval", whole(1, 1000), 3, "The number of peers probed per round."),
    Setting(
        "ping_timeout",
        milliseconds(10),
        1500,
        "How long a peer has to answer before this node votes that it is down.",
    ),
    Setting("log_level", one_of(*LEVELS), "info", "The minimum severity of logged messages."),
    Setting(
        "log_format",
        one_of("text", "json"),
        "text",
        "The log format in a file or on standard output.",
    ),
    Setting(
        "config_version",
        # Up to 2**53, every JSON parser represents integers exactly.
        whole(0, 2**53),
        0,
        "Ranks the files while nodes run different ones: the nodes with the highest version"
        " decide the placement, and the others are"
        " [outdated](../operations/reconfiguration.md#outdated-nodes).",
    ),
    Setting(
        "max_packet",
        whole(512, LARGEST_PACKET),
        1232,
        "The maximum size of a UDP datagram between nodes, in bytes. Only the state of a node with"
        " very many systems exceeds it, in a separate datagram.",
    ),
    Setting(
        "bind",
        ADDRESS,
        None,
        "The local address for cluster traffic. Set it if the server's `ip` is not an address"
        " of this host, as behind NAT.",
        "the server's `ip`",
    ),
    Setting(
        "hook_dir",
        PATH,
        None,
        "A directory in which flip looks for programs: after this file's directory, and before"
        " `PATH`.",
        "none",
    ),
    Setting(
        "alert",
        structure('an object with destinations, such as {"mail": "ops@example.org"}', ALERT),
        None,
        "Where the cluster [reports its problems](#alert): mail, chats, pagers or a program.",
        "none",
    ),
    Setting(
        "notify",
        HOOK,
        None,
        "Runs for every [event](events.md) that this node observes.",
        "none",
    ),
    Setting(
        "state_dir",
        PATH,
        None,
        "The node's own [state directory](files.md#state-directory).",
        "`/var/lib/flip/{id}` for root; otherwise `$XDG_STATE_HOME/flip/{id}`, where"
        " `XDG_STATE_HOME` defaults to `~/.local/state`",
    ),
    Setting(
        "control",
        PATH,
        None,
        "The UNIX socket through which `flip` commands reach the node. Its path can have at"
        " most 100 bytes.",
        "`/run/flip/{id}.sock` for root; otherwise `$XDG_RUNTIME_DIR/flip/{id}.sock`, or"
        " `control.sock` in the state directory if `XDG_RUNTIME_DIR` is not set",
    ),
    Setting(
        "witness",
        structure('an object with "ping"', WITNESS),
        None,
        "Addresses outside the cluster that [break a tie](#witness), such as between two nodes."
        " Not allowed with exclusive systems.",
        "none",
    ),
    Setting(
        "realtime",
        REALTIME,
        False,
        "Enables [real-time scheduling](platforms.md#busy-hosts); true means priority 10.",
    ),
    Setting(
        "watchdog_device",
        DEVICE,
        None,
        "The watchdog device that resets this host for systems with `fence`. A change applies"
        " when flip next arms the device.",
        "`$FLIP_WATCHDOG_DEVICE`, or `/dev/watchdog`",
    ),
    Setting(
        "http",
        structure("an object with the HTTP settings", HTTP),
        None,
        "Enables the [HTTP API](#http). Write `{}` to use its defaults.",
        "none",
    ),
    Setting(
        "servers",
        {},  # `schema` fills this in
        REQUIRED,
        "The [nodes](#servers).",
    ),
    Setting(
        "cluster",
        {},  # `schema` fills this in
        None,
        "The [systems](#cluster): what the cluster keeps available. A file that is only used to"
        " join a running cluster omits it.",
        "**required**, except to join",
    ),
    SCHEMA_LINK,
)

CLUSTER = (
    Setting(
        "config",
        OBJECT,
        None,
        "Defaults for the `config` of every system, which overrides them key by key.",
        "`{}`",
    ),
    Setting(
        "system",
        {
            "type": "object",
            "propertyNames": NAME,
            "additionalProperties": structure("an object with alive, down and data", SYSTEM),
            "description": "an object with the systems, by name",
        },
        REQUIRED,
        "The [systems](#cluster). Each is a set of data points, such as VIPs, with rules for which"
        " node owns them.",
    ),
    Setting(
        "accept_unsafe",
        unsafe_kinds(ACCEPTABLE_IN_CLUSTER),
        None,
        "The [unsafe set-ups](unsafe-setups.md) that belong to no system, and are harmless in this"
        " cluster. flip neither refuses nor reports them.",
        "none",
    ),
)

SERVER = (
    Setting("ip", ADDRESS, REQUIRED, "The address at which peers reach the node."),
    Setting("port", whole(1, 65535), PORT, "The node's port, for both UDP and TCP."),
    Setting(
        "systems",
        SYSTEMS,
        (),
        "The systems that the node can serve. A server without any is an arbiter, which only"
        " votes.",
        "`[]`",
    ),
    Setting("system", SYSTEMS, None, "An alias of `systems`.", "-"),
    Setting(
        "priority",
        {"type": "number", "minimum": -(2**53), "maximum": 2**53, "description": "a number"},
        None,
        "The server's rank as an owner. **The lowest number comes first**, unlike in"
        " keepalived. Equal priorities are ordered by ID.",
        "last",
    ),
    Setting(
        "weight",
        {
            **whole(1, MAX_WEIGHT),
            "description": f"an integer from 1 to {MAX_WEIGHT} (to give a server no share of a"
            " system, remove the system from its list)",
        },
        1,
        "The server's relative share of the data points of each `shard` system. It is unrelated"
        " to keepalived's `weight`; see a check's `penalty` for that.",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Overrides keys of every system's `config` on this server, such as `interface`. A data"
        " point's own `config` still takes precedence.",
        "`{}`",
    ),
    Setting(
        "system_config",
        {
            "type": "object",
            "propertyNames": NAME,
            "additionalProperties": OBJECT,
            "description": "an object with one object of parameters per system name",
        },
        None,
        "Like `config`, but for single systems, by system name. It takes precedence over the"
        " server's `config`.",
        "`{}`",
    ),
)


def ping_timeout(top: Mapping[str, Any]) -> float:
    """Return `ping_timeout` or its default, in milliseconds; other defaults derive from it."""
    return float(value_of(TOP, top, "ping_timeout"))


def schema() -> dict[str, Any]:
    """Return the JSON schema (draft 2020-12) of a configuration file."""
    top = structure("an object with the settings", TOP)
    top["properties"]["servers"] = {
        "type": "object",
        "minProperties": 1,
        "propertyNames": ID,
        "additionalProperties": structure("an object with ip and port", SERVER),
        "description": "an object with at least one server, by ID",
    }
    top["properties"]["cluster"] = structure("an object with the systems", CLUSTER)
    top["required"].remove("key")  # `key_file` can replace it: see `rules.key_given`
    top["$schema"] = "https://json-schema.org/draft/2020-12/schema"
    return top


def gossip_interval(top: Mapping[str, Any], server_count: int) -> float:
    """Return the milliseconds between rounds of probes in a cluster of that many servers.

    A crash goes unnoticed until the next probe. Larger clusters stagger their rounds, but a pair
    has only one exchange per interval, so its default is shorter.
    """
    default = PAIR_GOSSIP_INTERVAL if server_count == 2 else GOSSIP_INTERVAL
    interval: float = top.get("gossip_interval", default)
    return interval


def realtime(top: Mapping[str, Any]) -> int:
    """Return the configured real-time priority, or 0 if it is disabled."""
    given = top.get("realtime", False)
    return USUAL if given is True else int(given)
