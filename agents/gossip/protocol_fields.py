"""The cluster file's fields that override the protocol settings of a gossip profile."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.settings import UNCONFIRMED_MULTIPLIER, GossipSettings
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import format_duration

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.spec.fields import Fields

# With shorter timers, a node would use a whole CPU.  The profile `fast` goes down to 50 ms.
MIN_TIMER_S: Final = 0.01
# Each push/pull opens a TCP connection and transfers the whole member list.
MIN_PUSH_PULL_S: Final = 1.0
# Serf forgets a failed member after this time, so a longer timer has no use.
MAX_DURATION_S: Final = 24 * 3600.0
# The limit of counts and multipliers.  Serf's profiles use at most 6.
MAX_COUNT: Final = 32

DESCRIPTIONS: Final[Mapping[str, str]] = {
    "probeInterval": "The time between two probes by one node; at least `10ms`.",
    "probeTimeout": (
        "How long a node waits for an ack before it probes indirectly; at least `10ms`, and "
        "shorter than `probeInterval`. If the profile's value is not, the default is half of "
        "`probeInterval`."
    ),
    "indirectProbes": "How many members a node asks to probe a member that did not respond.",
    "suspicionMultiplier": (
        "A suspected member has at least this many probe intervals to refute the suspicion, "
        "multiplied by log10 of the number of members if there are more than 10."
    ),
    "gossipInterval": "The time between two rounds of gossip; at least `10ms`.",
    "gossipFanout": "How many random members receive a node's pending updates in each round.",
    "retransmitMultiplier": (
        "A node sends each update this many times, multiplied by log10(members + 1), rounded up."
    ),
    "pushPullInterval": (
        "The time between two exchanges of the full state over TCP; at least `1s`. It grows in "
        "clusters of more than 32 members."
    ),
    "gossipToDeadTime": "How long a failed member still receives gossip, so that it can refute.",
    "lifeguard": "Lifeguard's three extensions of SWIM, which reduce false failures.",
    "lifeguard.localHealth": "A node that misses responses probes less often and waits longer.",
    "lifeguard.dynamicSuspicion": (
        "A suspicion starts with six times its shortest timeout, which it reaches after "
        "`suspicionMultiplier` - 2 confirmations. It needs a `suspicionMultiplier` of 3 or more."
    ),
    "lifeguard.buddySystem": "A probe of a suspected member notifies it of the suspicion.",
    "behavior": (
        "`podwire` forwards updates immediately and routes around broken links. `memberlist` "
        "behaves like HashiCorp's library, without these additions."
    ),
    "flapHoldDown": (
        "How long paths avoid a link that has failed repeatedly, after its last outage. With `0`, "
        "they use it whenever it works. It needs the behavior `podwire`."
    ),
    "metric": (
        "With `hops`, packets take the path with the fewest relays. With `latency`, they take the "
        "one with the shortest measured round trip, which needs the behavior `podwire`."
    ),
    "rerouteNodeTraffic": (
        "Packets for a node's own address take every detour that those for its pods take. With "
        "`false`, they take one only where `topology` lacks the link. A node that shares its "
        "address with the control plane or etcd is excluded. The behavior `memberlist` has no "
        "detours."
    ),
}


def read_settings(fields: Fields, profile: GossipSettings) -> GossipSettings:
    """Return the settings of ``profile``, overridden by the fields of ``network``."""
    interval_s = _duration(fields, "probeInterval", profile.probe_interval_s, MIN_TIMER_S)
    timeout_s = profile.probe_timeout_s
    if timeout_s >= interval_s:
        timeout_s = max(MIN_TIMER_S, interval_s / 2)
    settings = GossipSettings(
        probe_interval_s=interval_s,
        probe_timeout_s=_duration(fields, "probeTimeout", timeout_s, MIN_TIMER_S),
        indirect_probes=fields.number("indirectProbes", profile.indirect_probes, 0, MAX_COUNT),
        suspicion_multiplier=fields.number(
            "suspicionMultiplier", profile.suspicion_multiplier, 1, MAX_COUNT
        ),
        gossip_interval_s=_duration(
            fields, "gossipInterval", profile.gossip_interval_s, MIN_TIMER_S
        ),
        gossip_members=fields.number("gossipFanout", profile.gossip_members, 1, MAX_COUNT),
        transmit_multiplier=fields.number(
            "retransmitMultiplier", profile.transmit_multiplier, 1, MAX_COUNT
        ),
        sync_interval_s=_duration(
            fields, "pushPullInterval", profile.sync_interval_s, MIN_PUSH_PULL_S
        ),
        gossip_to_dead_s=_duration(fields, "gossipToDeadTime", profile.gossip_to_dead_s, 0.0),
        extensions=fields.choice("behavior", "podwire", ("podwire", "memberlist")) == "podwire",
        flap_hold_down_s=_duration(fields, "flapHoldDown", profile.flap_hold_down_s, 0.0),
        metric=fields.choice("metric", profile.metric, ("hops", "latency")),
        reroutes_node_traffic=fields.boolean("rerouteNodeTraffic", profile.reroutes_node_traffic),
    )
    _check_routing_fields(fields, settings, profile)
    _check_probe_timeout(fields, settings)
    return _with_lifeguard(fields.mapping("lifeguard"), settings)


def _check_routing_fields(
    fields: Fields, settings: GossipSettings, profile: GossipSettings
) -> None:
    """Raise UsageError for a setting of the routing if the behavior has no routing."""
    requested = {
        "flapHoldDown": settings.flap_hold_down_s != profile.flap_hold_down_s,
        "metric": settings.metric != profile.metric,
        "rerouteNodeTraffic": "rerouteNodeTraffic" in fields and settings.reroutes_node_traffic,
    }
    for name, is_requested in requested.items():
        if is_requested and not settings.extensions:
            raise UsageError(
                f"{fields.path(name)}: has no effect with the behavior memberlist, which "
                "does not route around links; remove one of the two fields"
            )


def _with_lifeguard(fields: Fields | None, settings: GossipSettings) -> GossipSettings:
    if fields is None:
        return settings
    settings = replace(
        settings,
        local_health=fields.boolean("localHealth", settings.local_health),
        dynamic_suspicion=fields.boolean("dynamicSuspicion", settings.dynamic_suspicion),
        buddy_system=fields.boolean("buddySystem", settings.buddy_system),
    )
    fields.refuse_unknown()
    if "dynamicSuspicion" in fields and settings.dynamic_suspicion:
        _check_confirmations(fields, settings)
    return settings


def _duration(fields: Fields, name: str, default_s: float, least_s: float) -> float:
    seconds = fields.seconds(name, default_s, least_s)
    if seconds > MAX_DURATION_S:
        raise UsageError(f"{fields.path(name)}: must be at most 24h")
    return seconds


def _check_probe_timeout(fields: Fields, settings: GossipSettings) -> None:
    """Raise UsageError unless a probe leaves time for its indirect probes."""
    if settings.probe_timeout_s < settings.probe_interval_s:
        return

    def described(name: str, seconds: float) -> str:
        origin = "" if name in fields else ", from the profile"
        return f"{name} ({format_duration(seconds)}{origin})"

    if "probeTimeout" not in fields:
        raise UsageError(
            f"{fields.path('probeInterval')}: must be longer than the shortest probeTimeout, "
            f"{format_duration(MIN_TIMER_S)}"
        )
    raise UsageError(
        f"{fields.path('probeTimeout')}: "
        f"{described('probeTimeout', settings.probe_timeout_s)} must be "
        f"shorter than {described('probeInterval', settings.probe_interval_s)}, which includes "
        "the indirect probes; set both fields"
    )


def _check_confirmations(fields: Fields, settings: GossipSettings) -> None:
    """Raise UsageError if dynamic suspicion would expect no confirmation, and so do nothing."""
    if settings.suspicion_multiplier <= UNCONFIRMED_MULTIPLIER:
        raise UsageError(
            f"{fields.path('dynamicSuspicion')}: has no effect with a suspicionMultiplier of "
            f"{settings.suspicion_multiplier}; raise that to {UNCONFIRMED_MULTIPLIER + 1} or "
            "more, or remove this field"
        )
