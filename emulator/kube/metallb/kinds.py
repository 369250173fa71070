"""The resources of the group metallb.io, which every cluster serves."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.resource import Resource

GROUP: Final = "metallb.io"
NAMESPACE: Final = "metallb-system"

POOLS: Final = Resource(GROUP, "v1beta1", "ipaddresspools", "IPAddressPool", True)
L2_ADVERTISEMENTS: Final = Resource(GROUP, "v1beta1", "l2advertisements", "L2Advertisement", True)
BGP_ADVERTISEMENTS: Final = Resource(
    GROUP, "v1beta1", "bgpadvertisements", "BGPAdvertisement", True
)
COMMUNITIES: Final = Resource(GROUP, "v1beta1", "communities", "Community", True)
BFD_PROFILES: Final = Resource(GROUP, "v1beta1", "bfdprofiles", "BFDProfile", True)
PEERS: Final = Resource(GROUP, "v1beta2", "bgppeers", "BGPPeer", True)
RESOURCES: Final = (POOLS, L2_ADVERTISEMENTS, BGP_ADVERTISEMENTS, COMMUNITIES, BFD_PROFILES, PEERS)


def webhook_name(kind: str) -> str:
    """Return the name of MetalLB's validating webhook for a kind."""
    prefix = "bgppeers" if kind == "BGPPeer" else kind.lower()
    return f"{prefix}validationwebhook.{GROUP}"


def is_webhook(name: str) -> bool:
    """Return whether a webhook is one of MetalLB's, whose work the control plane does."""
    return name.endswith(f"validationwebhook.{GROUP}")
