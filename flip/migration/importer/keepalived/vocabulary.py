"""Lists the directives that are never converted, each with the reason or the alternative.

There is one `Vocabulary` for each kind of block: `TOP` for the file, `GLOBAL` for `global_defs`,
and so on. `Block.finish` looks up in it the directives that no reader has taken.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.migration.importer.model import Disposition

Vocabulary = Mapping[str, tuple[Disposition, str]]  # the outcome and its explanation, by keyword

# Keywords that decide where an address goes. As a surplus word or in the wrong block, they show
# that the file does not say what its author meant.
KEYWORDS = {
    "advert_int", "fall", "interface", "interval", "nopreempt", "notify", "notify_backup",
    "notify_fault", "notify_master", "notify_stop", "preempt_delay", "priority", "rise", "script",
    "state", "timeout", "track_interface", "track_process", "track_script", "unicast_peer",
    "unicast_src_ip", "virtual_ipaddress", "virtual_router_id", "vrrp_instance", "vrrp_script",
    "vrrp_sync_group",
}  # fmt: skip
# Keywords that open a block whose contents the import skips, or that may be empty.
BLOCKS = {
    "SSL", "authentication", "bfd_instance", "garp_group", "global_defs", "linkbeat_interfaces",
    "notification_email", "static_ipaddress", "static_routes", "static_rules", "track_bfd",
    "track_file", "track_group", "virtual_server", "virtual_server_group", "vrrp_track_file",
}  # fmt: skip


def _not_needed(keywords: str, reason: str) -> dict[str, tuple[Disposition, str]]:
    return dict.fromkeys(keywords.split(), (Disposition.NOT_NEEDED, reason))


def _unsupported(keywords: str, advice: str) -> dict[str, tuple[Disposition, str]]:
    return dict.fromkeys(keywords.split(), (Disposition.UNSUPPORTED, advice))


_PROTOCOL = "flip does not use VRRP"
_PROCESS = "concerns only keepalived's processes"
_KERNEL_EVENTS = "flip follows the kernel's link events"
_ANNOUNCING = 'flip paces its announcements itself; see "announce"'
_MAIL = "unused, or a sample value"  # `mail.add_alert` converts the directives that count
_EVENTS = "Use a \"notify\" program or 'flip events' instead; see docs/guides/hooks.md."
_LVS = (
    "flip does not manage LVS. Keep keepalived for that with only its virtual servers"
    " (keepalived --check), or use a load balancer such as HAProxy."
)
_BFD = 'flip has no BFD. For fast failure detection, lower "ping_timeout".'
_FILE = (
    "flip tracks no files. Add a \"check\" whose program tests the file, or use 'flip drain'"
    " for maintenance."
)


def _differences(keywords: str, topic: str, text: str) -> dict[str, tuple[str, str]]:
    return dict.fromkeys(keywords.split(), (topic, text))


_INSTANCE_ANNOUNCING = (
    "garp_master_repeat garp_lower_prio_delay garp_lower_prio_repeat garp_master_refresh_repeat"
    " garp_extra_if vmac_garp_intvl"
)
_GLOBAL_ANNOUNCING = " ".join(
    f"vrrp_{keyword}"
    for keyword in f"{_INSTANCE_ANNOUNCING} garp_interval gna_interval min_garp".split()
)

# The topic and text for directives that flip works without, but whose effect can be noticed.
DIFFERENCES = {
    **_differences(
        f"{_INSTANCE_ANNOUNCING} {_GLOBAL_ANNOUNCING} garp_group",
        "pace of announcements",
        'flip sends one gratuitous ARP at a time, and only when "announce" says so. If a switch'
        " needs more or fewer, change that setting.",
    ),
    **_differences(
        "linkbeat_use_polling linkbeat_interfaces",
        "polling of links",
        "flip does not poll. If a driver does not report the loss of its carrier to the kernel, add"
        ' a "check" that runs ethtool.',
    ),
    **_differences(
        "vrrp_priority vrrp_no_swap vrrp_cpu_affinity",
        "scheduling",
        "flip does not adopt these. Set Nice=, MemorySwapMax=0 or CPUAffinity= in 'systemctl edit"
        " flip'.",
    ),
    **_differences(
        "umask", "umask", "Scripts inherit flip's umask. Set UMask= in 'systemctl edit flip'."
    ),
}

TOP: Vocabulary = {
    **_not_needed("instance use_pid_dir child_wait_time namespace_with_ipsets", _PROCESS),
    **_not_needed("linkbeat_use_polling linkbeat_interfaces", _KERNEL_EVENTS),
    **_not_needed("garp_group", _ANNOUNCING),
    **_unsupported("virtual_server virtual_server_group SSL net_namespace_ipvs", _LVS),
    **_unsupported("bfd_instance", _BFD),
    **_unsupported("track_file vrrp_track_file", _FILE),
    **_unsupported(
        "net_namespace",
        "Start flip in that namespace, with NetworkNamespacePath= in 'systemctl edit flip'.",
    ),
    **_unsupported(
        "track_group",
        "flip does not watch the interfaces of static addresses, routes and rules. To fail over"
        ' with one, add a "link" check to the systems of this group.',
    ),
    **_unsupported(
        "static_ipaddress static_routes static_rules",
        "flip manages only what moves. Move these from keepalived's file to the host's network"
        " configuration before the cutover, because keepalived deletes them when it stops.",
    ),
}

GLOBAL: Vocabulary = {
    **_not_needed(
        "vrrp_owner_ignore_adverts vrrp_lower_prio_no_advert"
        " vrrp_higher_prio_send_advert vrrp_check_unicast_src vrrp_skip_check_adv_addr"
        " vrrp_rx_bufs_policy vrrp_rx_bufs_multiplier log_unknown_vrids disable_local_igmp"
        " nftables nftables_priority nftables_counters nftables_ifindex vrrp_iptables vrrp_ipsets"
        " vrrp_nftables v3_checksum_as_v2 vmac_addr_prefix",
        _PROTOCOL,
    ),
    **_not_needed(
        "tmp_config_directory config_save_dir process_names process_name vrrp_process_name"
        " checker_process_name lvs_process_name bfd_process_name max_auto_priority"
        " min_auto_priority_delay vrrp_priority checker_priority bfd_priority vrrp_no_swap"
        " checker_no_swap bfd_no_swap vrrp_cpu_affinity checker_cpu_affinity bfd_cpu_affinity"
        " checker_rt_priority bfd_rt_priority vrrp_rlimit_rttime checker_rlimit_rttime"
        " bfd_rlimit_rttime vrrp_rlimit_rtime vrrp_netlink_cmd_rcv_bufs"
        " vrrp_netlink_cmd_rcv_bufs_force vrrp_netlink_monitor_rcv_bufs"
        " vrrp_netlink_monitor_rcv_bufs_force lvs_netlink_cmd_rcv_bufs"
        " lvs_netlink_cmd_rcv_bufs_force lvs_netlink_monitor_rcv_bufs"
        " lvs_netlink_monitor_rcv_bufs_force process_monitor_rcv_bufs"
        " process_monitor_rcv_bufs_force umask random_seed reload_check_config include_check"
        " reload_file data_use_instance json_version lvs_id checker_rlimit_rtime bfd_rlimit_rtime"
        " json_dump_file state_dump_file stats_dump_file"
        " startup_script_timeout shutdown_script_timeout"
        " vrrp_notify_priority_changes fifo_write_vrrp_states_on_reload",
        _PROCESS,
    ),
    **_not_needed("dynamic_interfaces linkbeat_use_polling", _KERNEL_EVENTS),
    **_not_needed(_GLOBAL_ANNOUNCING, _ANNOUNCING),
    **_unsupported(
        "reload_time_file reload_repeat", "Run 'flip reload' from a systemd timer instead."
    ),
    **_unsupported(
        "iproute_etc_dir iproute_usr_dir",
        "flip looks table names up in /etc/iproute2 and /usr/share/iproute2. Use their numbers.",
    ),
    **_not_needed("use_symlink_paths", "flip runs a script by its configured path"),
    **_unsupported(
        "vrrp_startup_delay",
        "A node serves as soon as it has quorum. To start later, add ExecStartPre=sleep SECONDS in"
        " 'systemctl edit flip'.",
    ),
    **_not_needed(
        "notification_email notification_email_from smtp_server smtp_alert smtp_alert_vrrp", _MAIL
    ),
    **_not_needed("smtp_helo_name smtp_connect_timeout", "flip chooses this itself"),
    **_not_needed("no_email_faults no_checker_emails", "flip reports problems, not transitions"),
    **_unsupported("smtp_alert_checker", _LVS),
    **_unsupported(
        "lvs_sync_daemon lvs_timeouts lvs_flush lvs_flush_on_stop lvs_flush_onstop nftables_ipvs"
        " nftables_ipvs_priority nftables_ipvs_start_fwmark rs_init_notifies"
        " checker_log_all_failures lvs_notify_fifo lvs_notify_fifo_script",
        _LVS,
    ),
    **_unsupported(
        "notify_fifo notify_fifo_script vrrp_notify_fifo vrrp_notify_fifo_script",
        f"flip writes to no FIFO. {_EVENTS}",
    ),
    **_unsupported(
        "snmp_socket enable_snmp_vrrp enable_snmp_keepalived enable_snmp_checker enable_snmp_rfc"
        " enable_snmp_rfcv2 enable_snmp_rfcv3 enable_traps enable_dbus dbus_service_name"
        " dbus_no_interface_name snmp_rs_stats_update_interval snmp_vs_stats_update_interval",
        "flip has neither SNMP nor D-Bus. Use 'flip health' or the HTTP API and its metrics; see"
        " docs/operations/monitoring.md.",
    ),
    **_unsupported(
        "startup_script shutdown_script",
        "Run it with ExecStartPre=+ or ExecStopPost=+ in 'systemctl edit flip'.",
    ),
}

_TRACKING_AND_NOTIFYING: Vocabulary = {
    **_not_needed("notify_priority_changes", _PROCESS),
    **_not_needed("smtp_alert", _MAIL),
    **_unsupported("track_bfd", _BFD),
    **_unsupported("track_file", _FILE),
    **_unsupported(
        "notify_deleted notify_master_rx_lower_pri", f"flip has no such transition. {_EVENTS}"
    ),
}

GROUP: Vocabulary = _TRACKING_AND_NOTIFYING

INSTANCE: Vocabulary = {
    **_TRACKING_AND_NOTIFYING,
    **_not_needed(
        "native_ipv6 vmac_xmit_base check_unicast_src no_virtual_ipaddress owner_ignore_adverts"
        " unicast_ttl old_unicast_checksum v3_checksum_as_v2"
        " lower_prio_no_advert higher_prio_send_advert skip_check_adv_addr kernel_rx_buf_size",
        _PROTOCOL,
    ),
    **_not_needed(_INSTANCE_ANNOUNCING, _ANNOUNCING),
    **_not_needed("linkbeat_use_polling", _KERNEL_EVENTS),
    **_not_needed("debug", _PROCESS),
    **_not_needed("promote_secondaries", "flip protects the other addresses of a subnet itself"),
    **_unsupported("lvs_sync_daemon_interface", _LVS),
    **_unsupported(
        "track_src_ip",
        'flip does not watch this address. Unless it is the node\'s "ip", add a "check" for it.',
    ),
    **_not_needed(
        "timer_expired_backup thread_timer_expired", "a node that has stalled consults its peers"
    ),
    **_unsupported("vrf", "Start flip in that VRF, with 'ip vrf exec'."),
    **_unsupported(
        "use_ipvlan",
        'flip adds the addresses to the interface itself. To keep an ipvlan, set "interface" to'
        " one that the host's network configuration creates.",
    ),
}

PROCESS: Vocabulary = {
    **_unsupported(
        "quorum quorum_max",
        "The check passes with any number of processes. To count them, replace it with a script.",
    ),
}
