"""Generates the manual's tables of timers from the constants and defaults of the code.

The pages are written by hand, except between ``<!-- timers: NAME -->`` and ``<!-- end -->``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from docs.tools import markdown_text as md
from podwire.agents.bird import bfd_sessions, session_notices
from podwire.agents.calico.confd.core import speaker
from podwire.agents.calico.network import Calico
from podwire.agents.flannel.node import assembly as flannel_assembly
from podwire.agents.flannel.node import daemon as flanneld
from podwire.agents.gossip.core import members
from podwire.agents.gossip.core.links import policy
from podwire.agents.gossip.core.settings import PROFILES, SUSPICION_RANGE, SYNC_THRESHOLD
from podwire.agents.weave.core.mesh import connection
from podwire.agents.weave.node import heartbeats
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.timings import DEFAULT_TIMINGS
from podwire.emulator.base.delays import ENDPOINTS_UPDATE, POD_START

if TYPE_CHECKING:
    from collections.abc import Callable

HOUR_S: Final = 3600
# The attribute of GossipSettings for each field of the cluster file that a profile sets.
PROFILE_FIELDS: Final = {
    "probeInterval": "probe_interval_s",
    "probeTimeout": "probe_timeout_s",
    "indirectProbes": "indirect_probes",
    "suspicionMultiplier": "suspicion_multiplier",
    "gossipInterval": "gossip_interval_s",
    "gossipFanout": "gossip_members",
    "retransmitMultiplier": "transmit_multiplier",
    "pushPullInterval": "sync_interval_s",
    "gossipToDeadTime": "gossip_to_dead_s",
}
EXAMPLE_SIZES: Final = (10, 100)


def tables_by_page() -> dict[str, dict[str, str]]:
    """Return the tables of each page, by the names in their markers."""
    calico = load_spec("network: {type: calico, bfd: {}}").network
    assert isinstance(calico, Calico)
    return {
        "docs/flannel.md": {"flannel": _flannel()},
        "docs/calico.md": {"calico": _calico(calico)},
        "docs/gossip-members.md": {"profiles": _gossip_profiles(), "derived": _gossip_derived()},
        "docs/faults.md": {"detection": _failure_detection()},
        "docs/testing-reference.md": {"delays": _delays()},
        "docs/status.md": {"logged": _logged(calico)},
    }


def generate(page: str, tables: dict[str, str]) -> str:
    """Return the page with up-to-date tables; raises ValueError if it lacks one."""
    return md.between_markers(page, "timers", tables)


def _time(seconds: float) -> str:
    return f"{seconds / HOUR_S:g} h" if seconds >= HOUR_S else f"{seconds:g} s"


def _keepalive_s(calico: Calico) -> int:
    return calico.hold_s // 3


def _flannel() -> str:
    config = flanneld.FlannelConfig(etcd_endpoints=("unused",), node_ip="10.0.0.1", subnet_file="")
    lease = f"{_time(config.ttl_s)}, or [`leaseDuration`](cluster-file.md#flannel)"
    renewal = (
        f"{_time(config.renew_margin_s)} before it expires, and every "
        f"{_time(flanneld.RENEW_RETRY_S)} if that fails. A lease of under "
        f"{_time(2 * config.renew_margin_s)} is renewed halfway, with time for at least "
        f"{flanneld.MIN_RENEW_ATTEMPTS} attempts."
    )
    restart = f"After {_time(flannel_assembly.RESTART_S)}"
    return md.table(
        ("Timer", "Value"),
        [
            ("A lease expires after", lease),
            ("flanneld renews it", renewal),
            ("flanneld restarts after its lease was revoked", restart),
            ("flanneld restores its iptables rules", f"Every {_time(config.rules_resync_s)}"),
        ],
    )


def _calico(calico: Calico) -> str:
    assert calico.bfd is not None
    return md.table(
        ("Timer", "Value"),
        [
            ("Keepalive interval", f"{_time(_keepalive_s(calico))}, a third of the hold time"),
            (
                "Hold time, after which the session with a silent peer closes",
                f"{_time(calico.hold_s)}, or [`holdTime`](cluster-file.md#calico)",
            ),
            (
                "Graceful restart, during which a crashed peer's routes are kept",
                _time(speaker.RESTART_S),
            ),
            (
                "Detection of a silent peer with [`bfd: {}`](cluster-file.md#calico)",
                _time(calico.bfd.multiplier * calico.bfd.interval_s),
            ),
        ],
    )


def _gossip_profiles() -> str:
    def values(attribute: str) -> list[str]:
        as_text = _time if attribute.endswith("_s") else str
        return [as_text(getattr(profile, attribute)) for profile in PROFILES.values()]

    names = [md.code(name) + (" (default)" if name == "lan" else "") for name in PROFILES]
    rows = [(md.code(field), *values(attribute)) for field, attribute in PROFILE_FIELDS.items()]
    return md.table(("Field", *names), rows)


def _gossip_derived() -> str:
    lan = PROFILES["lan"]
    times = "\N{MULTIPLICATION SIGN}"
    rows: list[tuple[str, str, Callable[[int], str]]] = [
        (
            "Shortest suspicion",
            f"`suspicionMultiplier` {times} max(1, log₁₀ N) {times} `probeInterval`",
            lambda size: _time(lan.suspicion_s(size, expected=0, confirmations=0)),
        ),
        (
            "Longest suspicion",
            f"{SUSPICION_RANGE} {times} the shortest",
            lambda size: _time(lan.suspicion_s(size, expected=1, confirmations=0)),
        ),
        (
            "Transmissions of an update",
            f"`retransmitMultiplier` {times} ⌈log₁₀ (N + 1)⌉",
            lambda size: str(lan.transmit_limit(size)),
        ),
        (
            "Interval of push/pull",
            f"`pushPullInterval` {times} (1 + ⌈log₂ (N / {SYNC_THRESHOLD})⌉) "
            f"above {SYNC_THRESHOLD} members",
            lambda size: _time(lan.sync_every_s(size)),
        ),
        (
            "Timeout of a link",
            f"{policy.TIMEOUT_FACTOR:g} {times} `probeTimeout`, "
            f"at least {_time(policy.MIN_TIMEOUT_S)}",
            lambda size: _time(policy.LinkPolicy.of(lan).timeout_s),
        ),
        (
            "Interval of pings while a link is tested",
            f"The timeout / {policy.RETRIES:g}",
            lambda size: _time(policy.LinkPolicy.of(lan).retry_s),
        ),
        (
            "Start-up grace period, in which no preloaded member is suspected",
            f"{_time(members.START_S)} + {_time(members.START_EACH_S)} for each other node",
            lambda size: _time(members.START_S + members.START_EACH_S * (size - 1)),
        ),
    ]
    return md.table(
        ("Derived value", "Formula", *(f"`lan`, {size} nodes" for size in EXAMPLE_SIZES)),
        [(name, formula, *map(value, EXAMPLE_SIZES)) for name, formula, value in rows],
    )


def _failure_detection() -> str:
    latest_s = DEFAULT_TIMINGS.not_ready_after_s
    earliest_s = latest_s - DEFAULT_TIMINGS.heartbeat_s
    weave = f"{connection.SILENCE_S - connection.HEARTBEAT_S:g} to {_time(connection.SILENCE_S)}"
    eviction = f"{_time(DEFAULT_TIMINGS.evict_after_s)} later, or according to their tolerations"
    return md.table(
        ("Reaction", "After a crash", "After a partition, power-off or hang"),
        [
            (
                "A BGP session closes",
                "Immediately; the peer keeps the routes during a graceful restart",
                "After the [hold time](calico.md#timers), which is minutes",
            ),
            (
                "The Node becomes `NotReady`",
                f"After {earliest_s:g} to {_time(latest_s)}",
                "The same",
            ),
            ("The node's pods are evicted", eviction, "The same"),
            (
                "Gossip or Weave detects the failure",
                "[Within seconds](evaluation.md#pod-networks-under-failure)",
                f"Gossip: within seconds; Weave: after {weave}",
            ),
        ],
    )


def _delays() -> str:
    slos = "https://github.com/kubernetes/community/blob/master/sig-scalability/slos"
    return md.table(
        ("Delay", "Range", "Source"),
        [
            (
                "A workload's pod starts",
                f"{POD_START.min_s:g} to {POD_START.max_s:g} s",
                f"Kubernetes' [SLO]({slos}/pod_startup_latency.md) allows 5 s at the 99th "
                "percentile, without pulling images. A "
                "[scalability test](https://github.com/kubernetes/kubernetes/issues/42000) "
                "measured 2.1 s there, and a median of 1.1 s.",
            ),
            (
                "A node applies changed endpoints",
                f"{ENDPOINTS_UPDATE.min_s:g} to {ENDPOINTS_UPDATE.max_s:g} s",
                "kube-proxy holds a change for up to its `minSyncPeriod`, 1 s by default. The "
                "minimum is our estimate for an idle cluster, because the "
                f"[network programming SLI]({slos}/network_programming_latency.md) sets no target.",
            ),
        ],
    )


def _logged(calico: Calico) -> str:
    margin = session_notices.KEEPALIVE_MARGIN
    overdue = _time(margin * _keepalive_s(calico))
    return md.table(
        ("Timer", "Logged"),
        [
            ("BGP hold timer", f"After {margin:g} keepalive intervals, {overdue} by default"),
            ("BFD detection timer", f"After {bfd_sessions.OVERDUE_INTERVALS:g} intervals"),
            ("Weave heartbeat timeout", f"After {_time(heartbeats.OVERDUE_S)}"),
            ("Gossip's suspicion timer", "When a member becomes suspect"),
            (
                "Node grace period, flannel lease",
                "By the control plane, after half of `timings.notReadyAfter`",
            ),
            ("Toleration of a pod", "When its node is tainted as not ready or unreachable"),
        ],
    )
