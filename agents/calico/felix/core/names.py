"""felix's names of chains and IP sets, and the hashes of its rules; pure.

Source: projectcalico/calico felix/hashutils, felix/rules/rule_defs.go, felix/ipsets.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Final

MAX_CHAIN_NAME: Final = 28
MAX_SET_NAME: Final = 31

FORWARD, INPUT, OUTPUT = "cali-FORWARD", "cali-INPUT", "cali-OUTPUT"
PREROUTING, POSTROUTING = "cali-PREROUTING", "cali-POSTROUTING"
FROM_WORKLOAD, TO_WORKLOAD = "cali-from-wl-dispatch", "cali-to-wl-dispatch"
WORKLOAD_TO_HOST = "cali-wl-to-host"
FROM_HEP_FORWARD, TO_HEP_FORWARD = "cali-from-hep-forward", "cali-to-hep-forward"
FROM_HOST, TO_HOST = "cali-from-host-endpoint", "cali-to-host-endpoint"
CIDR_BLOCK = "cali-cidr-block"
NAT_OUTGOING, FIP_DNAT, FIP_SNAT = "cali-nat-outgoing", "cali-fip-dnat", "cali-fip-snat"
TO_ENDPOINT, FROM_ENDPOINT = "cali-tw-", "cali-fw-"
POLICY_IN, POLICY_OUT = "cali-pi-", "cali-po-"
PROFILE_IN, PROFILE_OUT = "cali-pri-", "cali-pro-"
OWN_PREFIX: Final = "cali-"
SET_PREFIXES: Final = {4: "cali40", 6: "cali60"}
COMMENT_PREFIX: Final = "cali:"


def limited(prefix: str, suffix: str, length: int = MAX_CHAIN_NAME) -> str:
    """``prefix + suffix`` if it is short enough, else the prefix, "_" and the suffix's hash."""
    plain = prefix + suffix
    # A name as long as a hashed one, and looking like one, could clash with it.
    looks_hashed = len(plain) == length and suffix.startswith("_")
    if len(plain) <= length and not looks_hashed:
        return plain
    digest = base64.urlsafe_b64encode(hashlib.sha256(suffix.encode()).digest()).decode()
    return f"{prefix}_{digest[: length - 1 - len(prefix)]}"


def set_name(identity: str, version: int = 4) -> str:
    """The name of the set with an ID such as ``all-hosts-net`` or ``s:…``."""
    return (SET_PREFIXES[version] + identity)[:MAX_SET_NAME]


def rule_hashes(chain: str, rendered: list[str]) -> list[str]:
    """The hash in each rule's comment; it covers the chain's name and all rules up to this one.

    ``rendered`` has each rule as ``-A CHAIN HASH …``.
    """
    value = hashlib.sha224(chain.encode()).digest()
    hashes = []
    for text in rendered:
        value = hashlib.sha224(value + text.encode()).digest()
        hashes.append(base64.urlsafe_b64encode(value).decode()[:16])
    return hashes
