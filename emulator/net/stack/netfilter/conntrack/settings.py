"""The sysctls of connection tracking, with the defaults of Linux."""

from __future__ import annotations

from typing import Final

_PREFIX: Final[str] = "net.netfilter.nf_conntrack_"

# Set in the root namespace for all namespaces; each namespace may have MAX entries, 0 is no limit.
MAX: Final[str] = f"{_PREFIX}max"
BUCKETS: Final[str] = f"{_PREFIX}buckets"
# Whether LOG and TRACE work outside the root namespace; set there.
LOG_ALL_NETNS: Final[str] = "net.netfilter.nf_log_all_netns"
# Read-only.
COUNT: Final[str] = f"{_PREFIX}count"

TCP_BE_LIBERAL: Final[str] = f"{_PREFIX}tcp_be_liberal"
TCP_LOOSE: Final[str] = f"{_PREFIX}tcp_loose"

GENERIC_TIMEOUT: Final[str] = f"{_PREFIX}generic_timeout"
ICMP_TIMEOUT: Final[str] = f"{_PREFIX}icmp_timeout"
ICMPV6_TIMEOUT: Final[str] = f"{_PREFIX}icmpv6_timeout"
UDP_TIMEOUT: Final[str] = f"{_PREFIX}udp_timeout"
UDP_STREAM_TIMEOUT: Final[str] = f"{_PREFIX}udp_timeout_stream"
TCP_ESTABLISHED_TIMEOUT: Final[str] = f"{_PREFIX}tcp_timeout_established"
TCP_CLOSE_WAIT_TIMEOUT: Final[str] = f"{_PREFIX}tcp_timeout_close_wait"
# Of a connection picked up in the middle, until the other side is seen.
TCP_UNACKNOWLEDGED_TIMEOUT: Final[str] = f"{_PREFIX}tcp_timeout_unacknowledged"

# Seconds, by name.
TIMEOUTS: Final[dict[str, int]] = {
    GENERIC_TIMEOUT: 600,
    ICMP_TIMEOUT: 30,
    ICMPV6_TIMEOUT: 30,
    UDP_TIMEOUT: 30,
    UDP_STREAM_TIMEOUT: 120,
    f"{_PREFIX}tcp_timeout_syn_sent": 120,
    f"{_PREFIX}tcp_timeout_syn_recv": 60,
    TCP_ESTABLISHED_TIMEOUT: 432000,
    f"{_PREFIX}tcp_timeout_fin_wait": 120,
    TCP_CLOSE_WAIT_TIMEOUT: 60,
    f"{_PREFIX}tcp_timeout_last_ack": 30,
    f"{_PREFIX}tcp_timeout_time_wait": 120,
    f"{_PREFIX}tcp_timeout_close": 10,
    TCP_UNACKNOWLEDGED_TIMEOUT: 300,
}

# The name of the timeout, by TcpState; NONE and SYN_SENT2 have that of SYN_SENT.
TCP_TIMEOUTS: Final[tuple[str, ...]] = tuple(
    f"{_PREFIX}tcp_timeout_{state}"
    for state in (
        *("syn_sent", "syn_sent", "syn_recv", "established", "fin_wait"),
        *("close_wait", "last_ack", "time_wait", "close", "syn_sent"),
    )
)

# Linux takes 65536 of both on a machine of 1 to 4 GiB.  An entry costs about 1 kB here.
DEFAULT_MAX: Final[int] = 65536
DEFAULT_BUCKETS: Final[int] = 65536
