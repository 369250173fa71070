"""The annotations in which a Node shows its flannel lease; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from podwire.agents.flannel.core.lease import LeaseAttrs

_LEASE_KEYS: Final = tuple(
    f"flannel.alpha.coreos.com/{name}"
    for name in ("backend-data", "backend-type", "public-ip", "backend-v6-data", "public-ipv6")
)
# "true" if the node's subnets are those of its Node's spec.
KUBE_MANAGED: Final = "flannel.alpha.coreos.com/kube-subnet-manager"
KEYS: Final = (*_LEASE_KEYS, KUBE_MANAGED)


def lease_annotations(attrs: LeaseAttrs) -> dict[str, str]:
    """Return the annotations for the value of a lease."""
    values = [attrs.backend_data or "null", attrs.backend_type, format_ip(attrs.public_ip)]
    if attrs.public_ip6:
        values += [attrs.backend_data6 or "null", format_ip(attrs.public_ip6)]
    return dict(zip(_LEASE_KEYS, values, strict=False))
