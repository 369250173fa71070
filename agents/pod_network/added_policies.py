"""The setting ``networkPolicies`` of pod networks whose real daemons enforce no policies."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from podwire.agents.pod_network.settings import Network

FIELD: Final = "networkPolicies"
DESCRIPTION: Final = (
    "Enforce NetworkPolicies, in the iptables chains `POD-POLICY…`. The default is `false` in the "
    "eras 2017 and 2018, and with `installNetwork: false`."
)


@dataclass(frozen=True)
class NetworkWithAddedPolicies(Network):
    """A network to whose nodes Podwire adds the controller of ``policy_controller.py``."""

    network_policies: bool = field(default=True, kw_only=True)


def without_added_policies(network: Network) -> Network:
    """Return the network with only the enforcement that its real daemons have."""
    if isinstance(network, NetworkWithAddedPolicies):
        return replace(network, network_policies=False)
    return network
