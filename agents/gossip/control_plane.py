"""Gossip in the control plane: only the permissions for ``network.networkPolicies``."""

from __future__ import annotations

from podwire.agents.networkpolicy.core.permissions import POLICY_RULES
from podwire.agents.pod_network import ControlPlaneNetwork


class PolicyControlPlane(ControlPlaneNetwork):
    """See ``ControlPlaneNetwork``."""

    enforces_policies = True
    rules = POLICY_RULES
