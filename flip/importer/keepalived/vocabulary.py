"""The directives that are never converted, by block, each with the reason or the alternative."""

from __future__ import annotations

from collections.abc import Mapping

from flip.importer.model import Disposition

Vocabulary = Mapping[str, tuple[Disposition, str]]

# Keywords that decide where an address goes. As a surplus word or in the wrong block, they show
# that the file does not say what its author meant.
KEYWORDS = {
    "advert_int", "fall", "interface", "interval", "nopreempt", "notify", "notify_backup",
    "notify_fault", "notify_master", "notify_stop", "preempt_delay", "priority", "rise", "script",
    "state", "timeout", "track_interface", "track_process", "track_script", "unicast_peer",
    "unicast_src_ip", "virtual_ipaddress", "virtual_router_id", "vrrp_instance", "vrrp_script",
    "vrrp_sync_group",
}  # fmt: skip


def _not_needed(keywords: str, reason: str) -> dict[str, tuple[Disposition, str]]:
    return dict.fromkeys(keywords.split(), (Disposition.NOT_NEEDED, reason))


def _unsupported(keywords: str, advice: str) -> dict[str, tuple[Disposition, str]]:
    return dict.fromkeys(keywords.split(), (Disposition.UNSUPPORTED, advice))


_PROTOCOL = "flip does not use VRRP"
_PROCESS = "concerns only keepalived's processes"
_KERNEL_EVENTS = "flip follows the kernel's link events"
_ANNOUNCING = 'flip paces its announcements itself; see "announce"'
_MAIL = 'flip sends no mail. Set "notify" to a program that does; see docs/guides/hooks.md.'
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
        "static_ipaddress static_routes static_rules track_group",
        "flip manages only what moves. Put these into the host's network configuration before"
        " the cutover, because keepalived removes them when it stops.",
    ),
}

GLOBAL: Vocabulary = {
    **_not_needed(
        "vrrp_mcast_group4 vrrp_mcast_group6 vrrp_lower_prio_no_advert"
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
        " reload_time_file reload_repeat reload_file data_use_instance json_version lvs_id"
        " startup_script_timeout shutdown_script_timeout"
        " vrrp_notify_priority_changes fifo_write_vrrp_states_on_reload",
        _PROCESS,
    ),
    **_not_needed("dynamic_interfaces linkbeat_use_polling", _KERNEL_EVENTS),
    **_not_needed(
        "vrrp_garp_master_repeat vrrp_garp_lower_prio_delay vrrp_garp_lower_prio_repeat"
        " vrrp_garp_master_refresh_repeat vrrp_garp_interval vrrp_gna_interval vrrp_min_garp"
        " vrrp_garp_extra_if",
        _ANNOUNCING,
    ),
    **_unsupported(
        "vrrp_startup_delay",
        "A node serves as soon as it has quorum. To start later, add ExecStartPre=sleep SECONDS in"
        " 'systemctl edit flip'.",
    ),
    **_not_needed(
        "notification_email_from smtp_server smtp_helo_name smtp_connect_timeout no_email_faults"
        " no_checker_emails",
        "flip sends no mail",
    ),
    **_unsupported("notification_email smtp_alert smtp_alert_vrrp smtp_alert_checker", _MAIL),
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
        " enable_snmp_rfcv2 enable_snmp_rfcv3 enable_traps enable_dbus dbus_service_name",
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
    **_unsupported("smtp_alert", _MAIL),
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
        "native_ipv6 vmac_xmit_base mcast_dst_ip check_unicast_src"
        " unicast_ttl old_unicast_checksum v3_checksum_as_v2"
        " lower_prio_no_advert higher_prio_send_advert skip_check_adv_addr kernel_rx_buf_size",
        _PROTOCOL,
    ),
    **_not_needed(
        "garp_master_repeat garp_lower_prio_delay garp_lower_prio_repeat"
        " garp_master_refresh_repeat garp_extra_if",
        _ANNOUNCING,
    ),
    **_not_needed("linkbeat_use_polling", _KERNEL_EVENTS),
    **_not_needed("debug", _PROCESS),
    **_not_needed("promote_secondaries", "flip protects the other addresses of a subnet itself"),
    **_unsupported("lvs_sync_daemon_interface", _LVS),
    **_unsupported(
        "track_src_ip",
        'flip does not watch this address. Unless it is the node\'s "ip", add a "check" for it.',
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
        "fork_delay terminate_delay delay",
        'The check reacts to its first result. To delay it, raise its "rise" and "fall".',
    ),
    **_unsupported(
        "quorum quorum_max",
        "The check passes with any number of processes. To count them, replace it with a script.",
    ),
}
