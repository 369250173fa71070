"""Where nodes reach the hub.  The addresses are the same on every machine, and local to each."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan

# A node's daemons offer this protocol in the TLS handshake (ALPN).  Without it, the hub passes the
# connection to the API server unchanged.
ALPN: Final = "podwire-hub"


def api_address(plan: ClusterPlan) -> tuple[str, int]:
    return f"127.{plan.loopback_range}.0.102", plan.api_port


def api_socket(plan: ClusterPlan) -> Path:
    """Where this user's processes reach the API half without TLS."""
    return plan.sockets / "hub"


def etcd_address(plan: ClusterPlan) -> tuple[str, int]:
    return f"127.{plan.loopback_range}.0.52", plan.etcd_port
