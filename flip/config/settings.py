"""Declarations of the top-level and server settings: name, default, schema and explanation.

Both the JSON schema and docs/reference/configuration.md are generated from these declarations.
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
from flip.config.sections.http import HTTP
from flip.config.system_settings import SYSTEM

PORT = 2200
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
        "Lists the addresses to ping (ICMP echo). A reply from any of them is sufficient. Requires"
        " a group in `net.ipv4.ping_group_range`, or CAP_NET_RAW; `flip check` reports missing"
        " privileges.",
    ),
    Setting(
        "interval",
        milliseconds(50),
        None,
        "Sets the interval between pings to each address.",
        "a third of `ping_timeout`, at least 50",
    ),
    Setting(
        "timeout",
        milliseconds(100),
        None,
        "Sets how long the witness counts as reachable after a ping that was answered. Must be at"
        " least twice `interval`, so that a single lost ping is tolerated.",
        "twice `ping_timeout`, at least twice `interval`",
    ),
)

TOP = (
    Setting(
        "id",
        ID,
        None,
        "Specifies which entry of `servers` is this node. `--id` and the `FLIP_ID` environment"
        " variable override it. Without any of these, the node is the server whose ID is the host"
        " name (with or without its domain) or whose `ip` is on this host. It refuses to start if"
        " no server or several match, or if the name and the address contradict each other.",
        "the server that matches this host",
    ),
    Setting(
        "quorum",
        whole(1, 65535),
        None,
        "Sets the number of failure votes needed to declare a node down. It is also the number of"
        " nodes, itself included, that a node must reach before it acquires any resource.",
        "`len(servers) // 2 + 1`",
    ),
    Setting(
        "gossip_interval",
        milliseconds(10),
        1000,
        "Sets the interval between the failure detector's rounds of probes.",
    ),
    Setting(
        "key",
        KEYS,
        REQUIRED,
        "Specifies the cluster key, which encrypts and authenticates the traffic between nodes: 32"
        " bytes in base64 (from `flip keygen`) or a passphrase. Use a list to rotate keys: the"
        " first key encrypts, and every key decrypts.",
        "**required** without `key_file`",
    ),
    Setting(
        "key_file",
        PATH,
        None,
        "Specifies a file to read the cluster key from, instead of `key`, so that the configuration"
        " contains no secret. The file has one key per line and is limited to 64 KiB. A relative"
        " path is resolved against the directory of the configuration file.",
        "none",
    ),
    Setting("ping_per_interval", whole(1, 1000), 3, "Sets the number of peers probed per round."),
    Setting(
        "ping_timeout",
        milliseconds(10),
        1500,
        "Sets the time that a peer has to answer a probe. An unanswered ping is repeated every"
        " sixth of this time; from the third ping on, it is also relayed through up to three other"
        " peers. If no reply arrives in time, this node casts a failure vote against the peer.",
    ),
    Setting("log_level", one_of(*LEVELS), "info", "Sets the minimum severity of logged messages."),
    Setting(
        "log_format",
        one_of("text", "json"),
        "text",
        "Sets the format of the log in a file or on standard output. `json` writes one JSON object"
        " per line.",
    ),
    Setting(
        "config_version",
        whole(0, 2**53),
        0,
        "Determines which configuration takes precedence while nodes run different files: only"
        " nodes with the highest version take over resources.",
    ),
    Setting(
        "max_packet",
        whole(512, 8192),
        1232,
        "Sets the maximum datagram size, in bytes. The default fits the IPv6 minimum MTU and most"
        " VPNs.",
    ),
    Setting(
        "bind",
        ADDRESS,
        None,
        "Specifies the local address to bind instead of the server's `ip`, for example behind NAT"
        " or in a container.",
        "the server's `ip`",
    ),
    Setting(
        "hook_dir",
        PATH,
        None,
        "Specifies a directory to search for hooks, after the directory of the configuration file.",
        "none",
    ),
    Setting(
        "notify",
        HOOK,
        None,
        "Specifies a program to run for every event that this node observes. Each node reads this"
        " setting from its own file. See [Hooks](../guides/hooks.md).",
        "none",
    ),
    Setting(
        "state_dir",
        PATH,
        None,
        "Specifies the directory of the node's state database. Each node must have its own.",
        "`/var/lib/flip/{id}` for root; otherwise `$XDG_STATE_HOME/flip/{id}`, where"
        " `XDG_STATE_HOME` defaults to `~/.local/state`",
    ),
    Setting(
        "control",
        PATH,
        None,
        "Specifies the path of the UNIX control socket, to which commands such as `flip status`"
        " connect. The path is limited to 100 bytes.",
        "`/run/flip/{id}.sock` for root; otherwise `$XDG_RUNTIME_DIR/flip/{id}.sock`, or"
        " `control.sock` in the state directory if `XDG_RUNTIME_DIR` is not set",
    ),
    Setting(
        "witness",
        structure('an object with "ping"', WITNESS),
        None,
        "Configures a tiebreaker outside the cluster that every node can ping, such as the gateway."
        " A reachable witness gives quorum to exactly half of the servers, so the survivor of a"
        " two-node cluster takes over, but a fully isolated node does not. Not allowed with"
        " exclusive systems. See the `witness` section below.",
        "none",
    ),
    Setting(
        "realtime",
        REALTIME,
        False,
        "Runs the node with real-time scheduling (`SCHED_RR` on Linux) at this priority; true means"
        " 10. Hooks and other child processes do not inherit it. Requires CAP_SYS_NICE or a"
        " sufficient RLIMIT_RTPRIO; otherwise the node raises an alarm and runs at normal priority."
        " See [Concepts](../start/concepts.md).",
    ),
    Setting(
        "watchdog_device",
        DEVICE,
        None,
        "Specifies the watchdog device that this node arms for systems with a `fence`. A change"
        " takes effect when the device is next armed.",
        "`$FLIP_WATCHDOG_DEVICE`, or `/dev/watchdog`",
    ),
    Setting(
        "http",
        structure("an object with the HTTP settings", HTTP),
        None,
        "Enables the read-only HTTP API, which serves the information of `flip status` as JSON."
        " `{}` enables it with the defaults. See the `http` section below.",
        "none",
    ),
    Setting(
        "servers",
        {},
        REQUIRED,
        "Defines the nodes of the cluster, by ID. See the `servers` section below.",
    ),
    Setting(
        "cluster",
        {},
        None,
        "Defines the systems and their resources. See the `cluster` section below. A node that"
        " joins with `flip join` can omit it and fetch the committed configuration from its peers.",
        "**required**, except to join",
    ),
)

SERVER = (
    Setting("ip", ADDRESS, REQUIRED, "Specifies the address at which peers reach the node."),
    Setting("port", whole(1, 65535), PORT, "Specifies the node's port, for both UDP and TCP."),
    Setting(
        "systems",
        SYSTEMS,
        (),
        "Lists the systems whose resources the node can hold. A node without systems is an arbiter,"
        " which only votes.",
        "`[]`",
    ),
    Setting("system", SYSTEMS, None, "An alias of `systems`.", "-"),
    Setting(
        "priority",
        {"type": "number", "minimum": -(2**53), "maximum": 2**53, "description": "a number"},
        None,
        "Sets the server's position in the placement order. Lower values come first, and ties are"
        " broken by ID.",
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
        "Sets the server's relative share of each `shard` system: a server with twice the weight"
        " gets twice as many data points.",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Specifies parameters for the hooks or the provider of every system on this server, such as"
        " its `interface`. They override `cluster.config` and the system's `config`, but not a data"
        " point's. See [Placement](../guides/placement.md).",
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
        "Specifies parameters for single systems on this server, by system name. They override the"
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
    top["properties"]["cluster"] = {
        "type": "object",
        "required": ["system"],
        "additionalProperties": False,
        "properties": {
            "config": OBJECT,
            "system": {
                "type": "object",
                "propertyNames": NAME,
                "additionalProperties": structure("an object with alive, down and data", SYSTEM),
                "description": "an object with the systems, by name",
            },
        },
        "description": "an object with the systems",
    }
    top["required"].remove("key")  # `key_file` can replace it: see `rules.key_given`
    return {"$schema": "https://json-schema.org/draft/2020-12/schema", **top}


def realtime(top: Mapping[str, Any]) -> int:
    """Return the configured real-time priority, or 0 if it is disabled."""
    given = top.get("realtime", False)
    return USUAL if given is True else int(given)
