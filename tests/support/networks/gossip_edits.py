"""Pairs of gossip's settings that differ so much that a capture on a busy host tells them apart."""

from __future__ import annotations

from typing import Any, Final

SLOW_PROTOCOL: Final[dict[str, Any]] = {
    "behavior": "podwire",
    "probeInterval": "20s",
    "probeTimeout": "10s",
    "indirectProbes": 0,
    "suspicionMultiplier": 32,
    "gossipInterval": "10s",
    "gossipFanout": 1,
    "retransmitMultiplier": 1,
    "pushPullInterval": "1h",
    "gossipToDeadTime": "0s",
    "lifeguard": {"localHealth": True, "dynamicSuspicion": True, "buddySystem": False},
}
FAST_PROTOCOL: Final[dict[str, Any]] = {
    "behavior": "memberlist",
    "probeInterval": "500ms",
    "probeTimeout": "100ms",
    "indirectProbes": 1,
    # With more, a suspicion among four nodes expects no confirmations, and is never dynamic.
    "suspicionMultiplier": 4,
    "gossipInterval": "100ms",
    "gossipFanout": 2,
    "retransmitMultiplier": 6,
    "pushPullInterval": "1s",
    "gossipToDeadTime": "1h",
    "lifeguard": {"localHealth": False, "dynamicSuspicion": False, "buddySystem": True},
}
EARLIER_ROUTING: Final[dict[str, Any]] = {
    "metric": "hops",
    "flapHoldDown": "0s",
    "rerouteNodeTraffic": True,
    "networkPolicies": False,
}
LATER_ROUTING: Final[dict[str, Any]] = {
    "metric": "latency",
    "flapHoldDown": "1h",
    "rerouteNodeTraffic": False,
    "networkPolicies": True,
}
FIELDS: Final = (
    *FAST_PROTOCOL,
    *(f"lifeguard.{name}" for name in FAST_PROTOCOL["lifeguard"]),
    *LATER_ROUTING,
)
