"""Names of kube-proxy's chains; pure (kubernetes, pkg/proxy/iptables/proxier.go)."""

from __future__ import annotations

import functools
import hashlib
from typing import Final

SERVICES: Final = "KUBE-SERVICES"
EXTERNAL_SERVICES: Final = "KUBE-EXTERNAL-SERVICES"
NODEPORTS: Final = "KUBE-NODEPORTS"
POSTROUTING: Final = "KUBE-POSTROUTING"
MARK_MASQ: Final = "KUBE-MARK-MASQ"
MARK_DROP: Final = "KUBE-MARK-DROP"
FORWARD: Final = "KUBE-FORWARD"
FIREWALL: Final = "KUBE-FIREWALL"
PROXY_FIREWALL: Final = "KUBE-PROXY-FIREWALL"
CANARY: Final = "KUBE-PROXY-CANARY"

# Names that were needed last, 250 bytes each: one sync needs those of its endpoints several times.
MAX_KNOWN: Final = 256

ENDPOINT_PREFIX: Final = "KUBE-SEP-"

_BASE32: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
SERVICE_PREFIXES: Final = (
    "KUBE-SVC-", "KUBE-SVL-", "KUBE-EXT-", "KUBE-FW-", ENDPOINT_PREFIX, "KUBE-XLB-",
)  # fmt: skip


@functools.lru_cache(maxsize=MAX_KNOWN)
def name_hash(text: str) -> str:
    """base32(sha256(text)), cut to 16 characters as chain names have at most 28."""
    # The module base64 looks each pair of characters up in a table of 50 KB.
    bits = int.from_bytes(hashlib.sha256(text.encode()).digest()[:10])
    return "".join([_BASE32[bits >> shift & 31] for shift in range(75, -1, -5)])


def service_chain(prefix: str, service_port: str, protocol: str) -> str:
    """``prefix`` is SVC, SVL, EXT, FW or XLB; ``service_port`` is ``ns/name:port``."""
    return f"KUBE-{prefix}-{name_hash(service_port + protocol)}"


def endpoint_chain(service_port: str, protocol: str, endpoint: str) -> str:
    """``endpoint`` is ``ip:port``."""
    return f"{ENDPOINT_PREFIX}{name_hash(service_port + protocol + endpoint)}"


def is_service_chain(name: str) -> bool:
    """True for a chain that belongs to one service or endpoint."""
    return name.startswith(SERVICE_PREFIXES)
