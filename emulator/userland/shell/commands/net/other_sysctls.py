"""Sysctls of Linux that are not emulated, to distinguish them from misspelled names."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Container

# Those that scripts read or confirm: Linux's defaults, or what the emulated stack does instead.
DEFAULTS: Final = {
    "kernel.shm_rmid_forced": "0",
    "net.core.rmem_default": "212992",
    "net.core.rmem_max": "212992",
    "net.ipv4.ip_no_pmtu_disc": "0",
    "net.ipv4.ip_nonlocal_bind": "0",
    "net.ipv4.tcp_abort_on_overflow": "0",
    "net.ipv4.tcp_congestion_control": "reno",
    "net.ipv4.tcp_dsack": "1",
    "net.ipv4.tcp_ecn": "0",
    "net.ipv4.tcp_frto": "2",
    "net.ipv4.tcp_max_syn_backlog": "1024",
    "net.ipv4.tcp_max_tw_buckets": "4096",
    "net.ipv4.tcp_orphan_retries": "0",
    "net.ipv4.tcp_recovery": "1",
    "net.ipv4.tcp_sack": "1",
    "net.ipv4.tcp_slow_start_after_idle": "1",
    "net.ipv4.tcp_timestamps": "0",
    "net.ipv4.tcp_window_scaling": "1",
    "vm.max_map_count": "65530",
    "vm.overcommit_memory": "0",
    "vm.swappiness": "60",
}
# Directories of which nothing is emulated.
_ABSENT: Final = (
    "abi.",
    "fs.",
    "kernel.",
    "user.",
    "vm.",
    "net.ipv4.vs.",
    "net.sctp.",
)
_NAMES: Final = {
    "net": "nf_conntrack_max",
    "net.bridge": "bridge-nf-call-arptables bridge-nf-call-ip6tables bridge-nf-call-iptables",
    "net.core": """
        bpf_jit_enable bpf_jit_harden bpf_jit_kallsyms bpf_jit_limit busy_poll busy_read
        default_qdisc dev_weight dev_weight_rx_bias dev_weight_tx_bias devconf_inherit_init_net
        fb_tunnels_only_for_init_net gro_normal_batch high_order_alloc_disable max_skb_frags
        mem_pcpu_rsv message_burst message_cost netdev_budget netdev_budget_usecs
        netdev_max_backlog netdev_rss_key netdev_tstamp_prequeue netdev_unregister_timeout_secs
        optmem_max qdisc_max_burst rmem_default rmem_max rps_default_mask rps_sock_flow_entries
        skb_defer_max tstamp_allow_data txq_reselection_ms txrehash warnings wmem_default wmem_max
        xfrm_acq_expires xfrm_aevent_etime xfrm_aevent_rseqth xfrm_larval_drop
    """,
    "net.ipv4": """
        cipso_cache_bucket_size cipso_cache_enable cipso_rbm_optfmt cipso_rbm_strictvalid
        fib_multipath_hash_fields fib_multipath_hash_seed fib_multipath_use_neigh
        fib_notify_on_flag_change fib_sync_mem fwmark_reflect icmp_echo_enable_probe
        icmp_errors_extension_mask icmp_errors_use_inbound_ifaddr icmp_ignore_bogus_error_responses
        icmp_msgs_burst icmp_msgs_per_sec icmp_ratelimit icmp_ratemask
        igmp_link_local_mcast_reports igmp_max_memberships igmp_max_msf igmp_qrv inet_peer_maxttl
        inet_peer_minttl inet_peer_threshold ip_autobind_reuse ip_dynaddr ip_early_demux
        ip_forward_update_priority ip_forward_use_pmtu ip_local_port_step_width ip_no_pmtu_disc
        ip_nonlocal_bind ipfrag_high_thresh ipfrag_low_thresh ipfrag_max_dist
        ipfrag_secret_interval ipfrag_time nexthop_compat_mode raw_l3mdev_accept
        tcp_abort_on_overflow tcp_adv_win_scale tcp_allowed_congestion_control tcp_app_win
        tcp_autocorking tcp_available_congestion_control tcp_available_ulp tcp_backlog_ack_defer
        tcp_base_mss tcp_challenge_ack_limit tcp_child_ehash_entries tcp_comp_sack_delay_ns
        tcp_comp_sack_nr tcp_comp_sack_rtt_percent tcp_comp_sack_slack_ns tcp_congestion_control
        tcp_dsack tcp_early_demux tcp_early_retrans tcp_ecn tcp_ecn_fallback tcp_ecn_option
        tcp_ecn_option_beacon tcp_ehash_entries tcp_fack tcp_fastopen
        tcp_fastopen_blackhole_timeout_sec tcp_fastopen_key tcp_frto tcp_fwmark_accept
        tcp_invalid_ratelimit tcp_l3mdev_accept tcp_limit_output_bytes tcp_low_latency
        tcp_max_orphans tcp_max_reordering tcp_max_syn_backlog tcp_max_tw_buckets tcp_mem
        tcp_migrate_req tcp_min_rtt_wlen tcp_min_snd_mss tcp_min_tso_segs tcp_moderate_rcvbuf
        tcp_mtu_probe_floor tcp_mtu_probing tcp_no_metrics_save tcp_no_ssthresh_metrics_save
        tcp_notsent_lowat tcp_orphan_retries tcp_pacing_ca_ratio tcp_pacing_ss_ratio
        tcp_pingpong_thresh tcp_plb_cong_thresh tcp_plb_enabled tcp_plb_idle_rehash_rounds
        tcp_plb_rehash_rounds tcp_plb_suspend_rto_sec tcp_probe_interval tcp_probe_threshold
        tcp_rcvbuf_low_rtt tcp_recovery tcp_reflect_tos tcp_reordering tcp_retrans_collapse
        tcp_retries1 tcp_rfc1337 tcp_rto_max_ms tcp_rto_min_us tcp_sack tcp_shrink_window
        tcp_slow_start_after_idle tcp_stdurg tcp_syn_linear_timeouts tcp_thin_linear_timeouts
        tcp_timestamps tcp_tso_rtt_log tcp_tso_win_divisor tcp_tw_reuse_delay tcp_window_scaling
        tcp_workaround_signed_windows udp_child_hash_entries udp_early_demux udp_hash_entries
        udp_l3mdev_accept udp_mem udp_rmem_min udp_wmem_min xfrm4_gc_thresh
    """,
    "net.ipv4.route": """
        error_burst error_cost flush gc_elasticity gc_interval gc_min_interval gc_min_interval_ms
        gc_thresh gc_timeout max_size min_adv_mss min_pmtu mtu_expires redirect_load
        redirect_number redirect_silence
    """,
    "net.ipv6": """
        anycast_src_echo_reply auto_flowlabels calipso_cache_bucket_size calipso_cache_enable
        fib_multipath_hash_fields fib_notify_on_flag_change flowlabel_consistency flowlabel_reflect
        flowlabel_state_ranges fwmark_reflect idgen_delay idgen_retries ioam6_id ioam6_id_wide
        ip6frag_high_thresh ip6frag_low_thresh ip6frag_secret_interval ip6frag_time
        ip_nonlocal_bind max_dst_opts_length max_dst_opts_number max_hbh_length max_hbh_opts_number
        mld_max_msf mld_qrv seg6_flowlabel xfrm6_gc_thresh
    """,
    "net.ipv6.icmp": """
        echo_ignore_anycast echo_ignore_multicast error_anycast_as_unicast errors_extension_mask
        ratelimit ratemask
    """,
    "net.ipv6.route": """
        flush gc_elasticity gc_interval gc_min_interval gc_min_interval_ms gc_thresh gc_timeout
        max_size min_adv_mss mtu_expires skip_notify_on_dev_down
    """,
    "net.netfilter": """
        nf_conntrack_acct nf_conntrack_buckets nf_conntrack_checksum nf_conntrack_count
        nf_conntrack_events nf_conntrack_expect_max nf_conntrack_frag6_high_thresh
        nf_conntrack_frag6_low_thresh nf_conntrack_frag6_timeout nf_conntrack_generic_timeout
        nf_conntrack_gre_timeout nf_conntrack_gre_timeout_stream nf_conntrack_icmp_timeout
        nf_conntrack_icmpv6_timeout nf_conntrack_log_invalid nf_conntrack_sctp_timeout_closed
        nf_conntrack_sctp_timeout_cookie_echoed nf_conntrack_sctp_timeout_cookie_wait
        nf_conntrack_sctp_timeout_established nf_conntrack_sctp_timeout_heartbeat_sent
        nf_conntrack_sctp_timeout_shutdown_ack_sent nf_conntrack_sctp_timeout_shutdown_recd
        nf_conntrack_sctp_timeout_shutdown_sent nf_conntrack_tcp_be_liberal
        nf_conntrack_tcp_ignore_invalid_rst nf_conntrack_tcp_loose nf_conntrack_tcp_max_retrans
        nf_conntrack_tcp_timeout_close nf_conntrack_tcp_timeout_close_wait
        nf_conntrack_tcp_timeout_established nf_conntrack_tcp_timeout_fin_wait
        nf_conntrack_tcp_timeout_last_ack nf_conntrack_tcp_timeout_max_retrans
        nf_conntrack_tcp_timeout_syn_recv nf_conntrack_tcp_timeout_syn_sent
        nf_conntrack_tcp_timeout_time_wait nf_conntrack_tcp_timeout_unacknowledged
        nf_conntrack_timestamp nf_conntrack_udp_timeout nf_conntrack_udp_timeout_stream
        nf_hooks_lwtunnel nf_log_all_netns
    """,
    "net.unix": """
        max_dgram_qlen
    """,
}
_OF_DEVICES: Final = {
    "net.ipv4.conf": """
        arp_evict_nocarrier bc_forwarding bootp_relay disable_policy disable_xfrm
        drop_gratuitous_arp drop_unicast_in_l2_multicast force_igmp_version
        igmpv2_unsolicited_report_interval igmpv3_unsolicited_report_interval
        ignore_routes_with_linkdown mc_forwarding promote_secondaries tag
    """,
    "net.ipv4.neigh": """
        anycast_delay app_solicit base_reachable_time interval_probe_time_ms locktime
        mcast_resolicit retrans_time gc_interval gc_thresh1 gc_thresh2 gc_thresh3
    """,
    "net.ipv6.conf": """
        accept_ra_defrtr accept_ra_from_local accept_ra_min_hop_limit accept_ra_min_lft
        accept_ra_mtu accept_ra_pinfo accept_ra_rt_info_max_plen accept_ra_rt_info_min_plen
        accept_ra_rtr_pref accept_redirects accept_source_route accept_untracked_na addr_gen_mode
        autoconf disable_policy drop_unicast_in_l2_multicast drop_unsolicited_na enhanced_dad
        force_forwarding force_mld_version force_tllao ignore_routes_with_linkdown ioam6_enabled
        ioam6_id ioam6_id_wide keep_addr_on_down max_addresses max_desync_factor
        mldv1_unsolicited_report_interval mldv2_unsolicited_report_interval mtu
        ndisc_evict_nocarrier ndisc_notify ndisc_tclass optimistic_dad ra_defrtr_metric
        ra_honor_pio_life ra_honor_pio_pflag regen_max_retry regen_min_advance
        router_probe_interval router_solicitation_delay router_solicitation_interval
        router_solicitation_max_interval router_solicitations rpl_seg_enabled seg6_enabled
        stable_secret suppress_frag_ndisc temp_prefered_lft temp_valid_lft use_oif_addrs_only
        use_optimistic use_tempaddr
    """,
    "net.ipv6.neigh": """
        anycast_delay app_solicit base_reachable_time base_reachable_time_ms delay_first_probe_time
        gc_interval gc_stale_time gc_thresh1 gc_thresh2 gc_thresh3 interval_probe_time_ms locktime
        mcast_resolicit mcast_solicit proxy_delay proxy_qlen retrans_time retrans_time_ms
        ucast_solicit unres_qlen unres_qlen_bytes
    """,
}


def exists(name: str, devices: Container[str]) -> bool:
    """Whether Linux has, or may have, a sysctl that the emulated kernel lacks."""
    directory, _, key = name.rpartition(".")
    for prefix, keys in _OF_DEVICES.items():
        if directory.startswith(f"{prefix}."):
            device = directory[len(prefix) + 1 :]
            return key in keys.split() and (device in ("all", "default") or device in devices)
    return name.startswith(_ABSENT) or key in _NAMES.get(directory, "").split()
