"""The catalog of a node's Prometheus metrics.

The names are a public interface, and follow https://prometheus.io/docs/practices/naming/. A row in
docs/reference/http-api.md consists of a metric's help text and its ``#:`` comment, if it has one.
The manual is built without flip's libraries, so this module must not import prometheus_client.
"""

import enum

MOST_OWNERS = 500  # series of `flip_owner` in one scrape

GAUGE = "gauge"
COUNTER = "counter"
HISTOGRAM = "histogram"


class Metric(enum.Enum):
    """A family of series.

    :ivar family_name: the name under which it is exported.
    """

    def __init__(
        self, type: str, family_name: str, help: str, labels: tuple[str, ...] = ()
    ) -> None:
        self.type = type
        self.family_name = family_name
        self.help = help
        self.labels = labels

    # The verdict
    #: It is the verdict of this node.
    VERDICT = (
        GAUGE,
        "flip_verdict",
        "The exit status of 'flip health': 0 is OK, 1 is WARNING, 2 is CRITICAL.",
    )
    #: There is a series for each [alarm](alarms.md#alarms).
    ALARM = GAUGE, "flip_alarm", "1 while the alarm is active.", ("code", "severity", "subject")
    #: It counts the entries in `troubles` of the [status](status.md#node-fields).
    TROUBLES = GAUGE, "flip_troubles", "Current problems by severity.", ("severity",)
    #: It counts the entries in `alarms` of the [status](status.md#node-fields).
    ALARMS = GAUGE, "flip_alarms", "Active alarms raised by this node."

    # The cluster's data points
    #: The latter is so while its service fails or stops. A node that is down or cut off has no
    #: series.
    OWNER = (
        GAUGE,
        "flip_owner",
        "1 if the node serves the data point, 0 if it holds it without serving it.",
        ("system", "datum", "member"),
    )
    OWNERS_OMITTED = (
        GAUGE,
        "flip_owners_omitted",
        f"Series that flip_owner lacks because of its limit of {MOST_OWNERS}.",
    )
    #: The data points of a [disabled system](events.md#disabled-systems) count as neither unserved
    #: nor moving.
    DISABLED = GAUGE, "flip_disabled", "1 if the system is disabled, otherwise 0.", ("system",)
    #: It covers the whole cluster.
    DATA_POINTS = GAUGE, "flip_data_points", "Configured data points.", ("system",)
    #: It covers the whole cluster.
    UNSERVED = (
        GAUGE,
        "flip_unserved",
        "Data points without an owner, except in a planned move.",
        ("system",),
    )
    #: It covers the whole cluster.
    SERVED_TWICE = (
        GAUGE,
        "flip_served_twice",
        "Data points with more than one owner (split brain).",
        ("system",),
    )
    #: It covers the whole cluster.
    SERVICE_DOWN = (
        GAUGE,
        "flip_service_down",
        "Data points that have an owner, but whose service works on no node.",
        ("system",),
    )
    #: It covers the whole cluster.
    MOVING = (
        GAUGE,
        "flip_moving",
        "Data points that are not served because of a planned move that is on schedule.",
        ("system",),
    )
    #: The label gives the [reason](events.md#reasons-for-a-move). Every node counts all moves, so
    #: aggregate with `max`.
    MOVES = (
        COUNTER,
        "flip_moves_total",
        "Data points acquired by any node, as seen by this node.",
        ("system", "reason"),
    )
    #: An overdue planned move does count. Aggregate with `max`, as for the moves. The time
    #: comes from the events, so it omits outages without a move or
    #: [a figure](events.md#the-length-of-an-outage); for availability, use `flip_unserved` and
    #: `flip_service_down`.
    UNSERVED_SECONDS = (
        COUNTER,
        "flip_unserved_seconds_total",
        "Time that moved data points were unserved, summed over them; excludes planned moves.",
        ("system",),
    )

    # The members
    MEMBERS = GAUGE, "flip_members", "Nodes by membership state.", ("state",)
    QUORUM = GAUGE, "flip_quorum", "Failure votes required to mark a node down."
    MEMBER_VOTES = GAUGE, "flip_member_votes", "Failure votes against the node.", ("member",)
    #: Only the node itself reports a drain while it is also unhealthy, so aggregate with `max`.
    MEMBER_DRAINED = (
        GAUGE,
        "flip_member_drained",
        "1 if any system is drained on the node.",
        ("member",),
    )
    MEMBER_PAUSED = (
        GAUGE,
        "flip_member_paused",
        "1 if any system is paused on the node.",
        ("member",),
    )

    # This node's systems
    WANTED = (
        GAUGE,
        "flip_wanted",
        "Data points that the placement assigns to this node.",
        ("system",),
    )
    HELD = GAUGE, "flip_held", "Data points that this node holds.", ("system",)
    FAILED = GAUGE, "flip_failed", "Data points whose last hook failed on this node.", ("system",)
    #: A check without a result has no series. A role check is 0 on a standby, and also while it
    #: gets no answer.
    CHECK_PASSING = (
        GAUGE,
        "flip_check_passing",
        "1 if the health check passes on this node, 0 if it fails.",
        ("system", "check"),
    )
    PENALTY = (
        GAUGE,
        "flip_penalty",
        "Sum of the penalties of this node's failing health checks.",
        ("system",),
    )
    #: See [`flip pause`](../operations/maintenance.md#restart-a-service-by-hand).
    PAUSE_REMAINING_SECONDS = (
        GAUGE,
        "flip_pause_remaining_seconds",
        "Time until the operator's pause on this node ends; 0 without one.",
        ("system",),
    )
    #: `result` is `ok` or `failed`.
    HOOK_DURATION_SECONDS = (
        HISTOGRAM,
        "flip_hook_duration_seconds",
        "Duration of completed hook runs.",
        ("system", "event", "result"),
    )
    #: Only with `connection_draining`.
    DRAINING_VIPS = (
        GAUGE,
        "flip_draining_vips",
        "Released VIPs whose connections are finishing on this node.",
        ("system",),
    )
    #: They are unknown until they have been counted. Only with `connection_draining`.
    DRAINING_CONNECTIONS = (
        GAUGE,
        "flip_draining_connections",
        "Open connections to released VIPs; NaN if unknown.",
        ("system",),
    )
    #: Only with `connection_draining`.
    DRAINING_FORWARDED_VIPS = (
        GAUGE,
        "flip_draining_forwarded_vips",
        "VIPs whose earlier connections this node forwards.",
        ("system",),
    )
    #: It is an upper bound. Only with `connection_draining`.
    DRAINING_REMAINING_SECONDS = (
        GAUGE,
        "flip_draining_remaining_seconds",
        "Time until no such connection needs this node.",
        ("system",),
    )

    # This node
    INFO = GAUGE, "flip_info", "Version of the running node.", ("version",)
    UPTIME_SECONDS = GAUGE, "flip_uptime_seconds", "Time since the node started."
    IN_TOUCH = GAUGE, "flip_in_touch", "1 if the node has quorum, otherwise 0."
    SETTLED = GAUGE, "flip_settled", "1 if the node is ready, otherwise 0."
    REVISION = (
        GAUGE,
        "flip_revision",
        "Active configuration revision; 0 if the node runs from its file.",
    )
    #: It is `health` of the [status](status.md#node-fields).
    HEALTH = GAUGE, "flip_health", "Local health score, from 0 (healthy) to 3 (slow)."
    EVENT_LOOP_LAG_SECONDS = (
        HISTOGRAM,
        "flip_event_loop_lag_seconds",
        "Event loop lag, sampled at least twice a second.",
    )

    # Gossip traffic
    #: It shows the latency of peers.
    PROBE_ROUND_TRIP_SECONDS = (
        HISTOGRAM,
        "flip_probe_round_trip_seconds",
        "Round-trip time of direct probes.",
    )
    DATAGRAMS_SENT = COUNTER, "flip_datagrams_sent_total", "Datagrams sent to peers."
    DATAGRAMS_RECEIVED = COUNTER, "flip_datagrams_received_total", "Datagrams received from peers."
    SENT_BYTES = COUNTER, "flip_sent_bytes_total", "Bytes sent to peers in datagrams."
    DATAGRAMS_DROPPED = (
        COUNTER,
        "flip_datagrams_dropped_total",
        "Datagrams dropped, by reason.",
        ("reason",),
    )
