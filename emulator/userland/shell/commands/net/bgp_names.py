"""tcpdump's names for the numbers in BGP messages."""

from __future__ import annotations

from typing import Final

MESSAGES: Final = {1: "Open", 2: "Update", 3: "Notification", 4: "Keepalive", 5: "Route Refresh"}
OPTIONS: Final = {1: "Authentication Information", 2: "Capabilities Advertisement"}
FAMILIES: Final = {1: "IPv4", 2: "IPv6"}
SUBFAMILIES: Final = {1: "Unicast", 2: "Multicast"}
DIRECTIONS: Final = {1: "Receive", 2: "Send", 3: "Both"}
ORIGINS: Final = {0: "IGP", 1: "EGP", 2: "Incomplete"}
ATTRIBUTE_FLAGS: Final = {0x80: "O", 0x40: "T", 0x20: "P", 0x10: "E"}
# Around a set, a sequence, and a confederation's sequence and set.
PATH_BRACKETS: Final = {1: ("{ ", "}"), 2: ("", ""), 3: ("( ", ")"), 4: ("({ ", "})")}
COMMUNITIES: Final = {
    0xFFFFFF01: "NO_EXPORT",
    0xFFFFFF02: "NO_ADVERTISE",
    0xFFFFFF03: "NO_EXPORT_SUBCONFED",
}
CAPABILITIES: Final = {
    1: "Multiprotocol Extensions",
    2: "Route Refresh",
    5: "Extended Next Hop Encoding",
    64: "Graceful Restart",
    65: "32-Bit AS Number",
    69: "Multiple Paths",
    70: "Enhanced Route Refresh",
    71: "Long-lived Graceful Restart",
}
ATTRIBUTES: Final = {
    1: "Origin",
    2: "AS Path",
    3: "Next Hop",
    4: "Multi Exit Discriminator",
    5: "Local Preference",
    6: "Atomic Aggregate",
    7: "Aggregator",
    8: "Community",
    9: "Originator ID",
    10: "Cluster List",
    14: "Multi-Protocol Reach NLRI",
    15: "Multi-Protocol Unreach NLRI",
    16: "Extended Community",
    17: "AS4 Path",
    18: "AS4 Aggregator",
    32: "Large Community",
}
ERRORS: Final = {
    1: "Message Header Error",
    2: "OPEN Message Error",
    3: "UPDATE Message Error",
    4: "Hold Timer Expired",
    5: "Finite State Machine Error",
    6: "Cease",
    7: "Capability Message Error",
}
SUBCODES: Final = {
    1: {1: "Connection Not Synchronized", 2: "Bad Message Length", 3: "Bad Message Type"},
    2: {
        1: "Unsupported Version Number",
        2: "Bad Peer AS",
        3: "Bad BGP Identifier",
        4: "Unsupported Optional Parameter",
        5: "Authentication Failure",
        6: "Unacceptable Hold Time",
        7: "Capability Message Error",
    },
    3: {
        1: "Malformed Attribute List",
        2: "Unrecognized Well-known Attribute",
        3: "Missing Well-known Attribute",
        4: "Attribute Flags Error",
        5: "Attribute Length Error",
        6: "Invalid ORIGIN Attribute",
        7: "AS Routing Loop",
        8: "Invalid NEXT_HOP Attribute",
        9: "Optional Attribute Error",
        10: "Invalid Network Field",
        11: "Malformed AS_PATH",
    },
    5: {
        0: "Unspecified Error",
        1: "In OpenSent State",
        2: "In OpenConfirm State",
        3: "In Established State",
    },
    6: {
        1: "Maximum Number of Prefixes Reached",
        2: "Administrative Shutdown",
        3: "Peer Unconfigured",
        4: "Administrative Reset",
        5: "Connection Rejected",
        6: "Other Configuration Change",
        7: "Connection Collision Resolution",
    },
    7: {
        1: "Invalid Action Value",
        2: "Invalid Capability Length",
        3: "Malformed Capability Value",
        4: "Unsupported Capability Code",
    },
}
