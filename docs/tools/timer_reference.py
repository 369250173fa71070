"""Generates the manual's tables of timers from the constants and defaults of the code.

The pages are written by hand, except between ``<!-- timers: NAME -->`` and ``<!-- end -->``.
"""

from __future__ import annotations

from typing import Final

from docs.tools import markdown_text as md
from podwire.agents.bird import bfd_sessions, session_notices
from podwire.agents.calico.confd.core import speaker
from podwire.agents.calico.network import Calico
from podwire.agents.flannel.node import assembly as flannel_assembly
from podwire.agents.flannel.node import daemon as flanneld
from podwire.agents.weave.core.mesh import sleeve
from podwire.agents.weave.node import heartbeats
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.cluster.spec.timings import DEFAULT_TIMINGS

HOUR_S: Final = 3600


def tables_by_page() -> dict[str, dict[str, str]]:
    """Return the tables of each page, by the names in their markers."""
    calico = load_spec("network: {type: calico, bfd: {}}").network
    assert isinstance(calico, Calico)
    return {
        "docs/flannel.md": {"flannel": _flannel()},
        "docs/calico.md": {"calico": _calico(calico)},
        "docs/faults.md": {"detection": _failure_detection()},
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


def _failure_detection() -> str:
    latest_s = DEFAULT_TIMINGS.not_ready_after_s
    earliest_s = latest_s - DEFAULT_TIMINGS.heartbeat_s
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
                f"Gossip: within seconds; Weave: after {_time(sleeve.SILENCE_S)}",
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
